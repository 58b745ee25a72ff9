package saltpeter

import (
	"fmt"
	"strconv"
	"time"
)

// LaunchID is a launch's identity: microseconds since 1970, made unique and increasing by the state machine
// (max(last + 1, now)). Salt sees it as a jid of 20 digits, YYYYMMDDhhmmssµµµµµµ in UTC.
type LaunchID int64

const jidLayout = "20060102150405"

// LaunchIDAt gives the launch id that lies at t.
func LaunchIDAt(t time.Time) LaunchID { return LaunchID(t.UnixMicro()) }

// String gives the 20 digits.
func (l LaunchID) String() string {
	t := time.UnixMicro(int64(l)).UTC()
	return fmt.Sprintf("%s%06d", t.Format(jidLayout), t.Nanosecond()/1000)
}

// Time gives the instant of the id.
func (l LaunchID) Time() time.Time { return time.UnixMicro(int64(l)).UTC() }

// ParseLaunchID is the inverse of String.
func ParseLaunchID(s string) (LaunchID, error) {
	if len(s) != 20 {
		return 0, fmt.Errorf("parse launch id %q: want 20 digits", s)
	}
	t, err := time.ParseInLocation(jidLayout, s[:14], time.UTC)
	if err != nil {
		return 0, fmt.Errorf("parse launch id %q: %w", s, err)
	}
	micros, err := strconv.ParseUint(s[14:], 10, 32)
	if err != nil {
		return 0, fmt.Errorf("parse launch id %q: %w", s, err)
	}
	return LaunchID(t.UnixMicro() + int64(micros)), nil
}

// Launch is one launch of a run's batch as a launcher needs it.
type Launch struct {
	ID       LaunchID
	Run      uint64
	RunID    string
	Job      string
	Machines []string
	Targets  []uint32 // positions of Machines in the run
	// AllMatched says that the batch is all that the job's expression matched, so that a launcher may publish to the
	// expression instead of to a list, also where only some of it are left.
	AllMatched bool
	// Variables is Run.Variables, for commands that run without the wrapper.
	Variables map[string]string
}

// Unreached is the error of a publish that got through to some machines: why not to the others, by machine.
type Unreached map[string]string

func (u Unreached) Error() string { return fmt.Sprintf("%d machines are not reached", len(u)) }

// Unstarted is the error of a publish that says of some machines why no wrapper can be started there: to try again would help nobody.
type Unstarted struct {
	Why  map[string]string // by machine
	Rest error             // why others were not started for now; nil if there are none
}

func (u *Unstarted) Error() string {
	if u.Rest != nil {
		return u.Rest.Error()
	}
	return fmt.Sprintf("%d machines can't start a wrapper", len(u.Why))
}

// Returned is what a machine brought back of a command that no wrapper executed.
type Returned struct {
	Machine  string
	Output   []byte
	LeftOut  int // bytes that came after Output and beyond the job's limit
	Code     int // exit code, -n for signal n
	TimedOut bool
	Declined bool   // the machine has not executed it, and won't
	Text     string // why it could not be executed; may be empty
	// Unmatched says why it was declined: by the machine's own data it is none of the job's targets.
	Unmatched bool
}

// Resolved is one machine of a launcher's answer to a target expression.
type Resolved struct {
	Machine string
	Up      bool
}
