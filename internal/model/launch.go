package model

import (
	"fmt"
	"strconv"
	"time"
)

// LaunchID identifies a [Launch]. It is the time of the launch in Unix microseconds, increased if necessary so that it
// exceeds all earlier IDs. Salt sees it as a job ID; see [LaunchID.String].
type LaunchID int64

// jidLayout is the time layout of a Salt job ID (jid), without its last six digits, which are microseconds.
const jidLayout = "20060102150405"

// LaunchIDAt returns the launch ID that corresponds to t.
func LaunchIDAt(t time.Time) LaunchID { return LaunchID(t.UnixMicro()) }

// String formats the ID as a 20-digit Salt job ID: YYYYMMDDhhmmss in UTC, followed by the microseconds.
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

// Launch is a request to start a run's job on one batch of machines. A launcher carries it out, usually through Salt.
type Launch struct {
	ID       LaunchID
	Run      uint64 // the run's number
	RunID    string
	Job      string
	Machines []string
	Targets  []uint32 // for each machine, its index among the run's targets
	// AllMatched reports whether the batch was created with every machine that the job's target expression matched. The
	// launcher may then send to that expression instead of listing the machines. This holds even if some machines have
	// since been removed from the Machines field.
	AllMatched bool
	// Variables is the result of [Run.Variables]. It is needed for commands that run without the wrapper.
	Variables map[string]string
	// IsFollowUp asks for further wrappers on machines that have run this launch. They needn't match the job any more.
	IsFollowUp bool
	// IsFirstAttempt is true if these machines have not been sent the launch yet, although others may have.
	IsFirstAttempt bool
	// SilenceCutoff is for commands without the wrapper. They wait only for minions that have fallen silent after it.
	SilenceCutoff time.Time
}

// LaunchKey records that the cluster switched to a new secret key. The credentials of each [Launch] are derived from
// the key that was in use at the time.
type LaunchKey struct {
	_    struct{} `cbor:",toarray"`
	From LaunchID // the first launch that uses the new key
	Key  string   // ID of the key; it does not reveal the key
}

// UnreachedError reports that a launch reached only some of its machines. It maps each unreached machine to the reason.
type UnreachedError map[string]string

func (u UnreachedError) Error() string {
	return fmt.Sprintf("%d machines could not be reached", len(u))
}

// UnstartedError reports that a launch failed permanently on some machines, because they can't start a wrapper.
// Retrying on those machines would not help.
type UnstartedError struct {
	// Reasons maps each machine that can't start a wrapper to the reason.
	Reasons map[string]string
	// TemporaryErr is the temporary error that prevented starts on other machines, or nil.
	TemporaryErr error
}

func (u *UnstartedError) Error() string {
	if u.TemporaryErr != nil {
		return u.TemporaryErr.Error()
	}
	return fmt.Sprintf("%d machines can't start a wrapper", len(u.Reasons))
}

// WrapperlessResult is a machine's result for a command that ran without the wrapper.
type WrapperlessResult struct {
	Machine string
	Output  []byte
	// LeftOutBytes is the number of bytes that were cut from the end of the output because of the job's output limit.
	LeftOutBytes int
	Code         int // exit code, or -n for signal n
	TimedOut     bool
	// Declined reports that the machine did not run the command and never will.
	Declined bool
	// Text explains why the command could not be run. It may be empty.
	Text string
	// Unmatched reports that the machine declined because its own Salt data (grains or pillar) doesn't match the job's
	// targets.
	Unmatched bool
}

// ResolvedMachine is a machine that matches a job's target expression, as found by a launcher.
type ResolvedMachine struct {
	Machine string
	Up      bool
}
