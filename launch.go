package saltpeter

import (
	"fmt"
	"strconv"
	"time"
)

// LaunchID identifies a launch. It is a time in Unix microseconds, which the state machine makes unique and increasing
// by using max(last+1, now). In Salt it appears as a 20-digit job ID (jid) of the form YYYYMMDDhhmmssµµµµµµ, in UTC.
type LaunchID int64

const jidLayout = "20060102150405"

// LaunchIDAt returns the launch ID that corresponds to t.
func LaunchIDAt(t time.Time) LaunchID { return LaunchID(t.UnixMicro()) }

// String formats the ID as a 20-digit Salt job ID.
func (l LaunchID) String() string {
	t := l.Time()
	return fmt.Sprintf("%s%06d", t.Format(jidLayout), t.Nanosecond()/1000)
}

// Time returns the time that the ID encodes, in UTC.
func (l LaunchID) Time() time.Time { return time.UnixMicro(int64(l)).UTC() }

// ParseLaunchID parses the output of [LaunchID.String].
func ParseLaunchID(s string) (LaunchID, error) {
	if len(s) != 20 {
		return 0, fmt.Errorf("parse launch id %q: want 20 digits", s)
	}

	secondsText, microsText := s[:len(jidLayout)], s[len(jidLayout):]
	t, err := time.ParseInLocation(jidLayout, secondsText, time.UTC)
	if err != nil {
		return 0, fmt.Errorf("parse launch id %q: %w", s, err)
	}
	micros, err := strconv.ParseUint(microsText, 10, 32)
	if err != nil {
		return 0, fmt.Errorf("parse launch id %q: %w", s, err)
	}
	return LaunchID(t.UnixMicro() + int64(micros)), nil
}

// Launch is a request to a launcher to start a run's job on one batch of machines.
type Launch struct {
	ID       LaunchID
	Run      uint64
	RunID    string
	Job      string
	Machines []string
	Targets  []uint32 // for each machine, its index among the run's targets
	// AllMatched reports whether the batch originally contained every machine that the job's target expression matched.
	// A launcher may then publish to the expression instead of a list of machines, even if the launch has since been
	// narrowed to fewer machines.
	AllMatched bool
	// Variables is the result of [Run.Variables]. It is needed for commands that run without the wrapper.
	Variables map[string]string
}

// LaunchKey records a switch to another cluster key. From is the ID of the first launch that uses the new key.
//
// A launch starts one batch of a run's machines. The launch's credentials are derived from the cluster key.
type LaunchKey struct {
	_    struct{} `cbor:",toarray"`
	From LaunchID
	Key  string // ID of the key; it does not reveal the key
}

// UnreachedError reports that a launch reached only some of its machines. It maps each unreached machine to the reason.
type UnreachedError map[string]string

func (u UnreachedError) Error() string {
	return fmt.Sprintf("%d machines could not be reached", len(u))
}

// UnstartedError reports that some machines of a launch can't start a wrapper. Retrying on those machines would not
// help.
type UnstartedError struct {
	// Why maps each machine that can't start a wrapper to the reason.
	Why map[string]string
	// Rest is the temporary error that prevented starts on other machines, or nil.
	Rest error
}

func (u *UnstartedError) Error() string {
	if u.Rest != nil {
		return u.Rest.Error()
	}
	return fmt.Sprintf("%d machines can't start a wrapper", len(u.Why))
}

// WrapperlessResult is a machine's result for a command that ran without the wrapper.
type WrapperlessResult struct {
	Machine string
	Output  []byte
	// LeftOut is the number of bytes that were cut from the end of the output because of the job's output limit.
	LeftOut  int
	Code     int // exit code, or -n for signal n
	TimedOut bool
	// Declined reports that the machine did not run the command and never will.
	Declined bool
	// Text explains why the command could not be run. It may be empty.
	Text string
	// Unmatched reports that the machine declined because its own grains or pillar don't match the job's targets.
	Unmatched bool
}

// ResolvedMachine is a machine that a launcher matched with a target expression.
type ResolvedMachine struct {
	Machine string
	Up      bool
}
