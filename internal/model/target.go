package model

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// A target is one machine in one run. It normally passes through these states:
//
//	Waiting -> Launched -> Granted -> Started -> OK or Failed
//
// The launch starts a wrapper, the program that runs the command on the machine. The wrapper then asks the leader for
// permission to start the command. This permission is called the grant, and only one wrapper per target gets it.

// TargetState is the state of one machine in one run. The states up to [Started] mean that the target is in progress.
// All later states are outcomes.
type TargetState uint8

// The states of a target. Their values are stored in snapshots and log entries, so add new states only at the end.
const (
	// Waiting means that the machine was selected, but its batch has not been launched.
	Waiting TargetState = iota
	// Launched means that the cluster has recorded its decision to start a wrapper on the machine. That wrapper may now
	// ask for permission to start the command.
	Launched
	// Granted means that one wrapper has permission to start the command, and may be starting it.
	Granted
	// Started means that the wrapper reported that the command is running.
	Started
	// OK means that the command succeeded.
	OK
	// Failed means that the command failed.
	Failed
	// TimedOut means that the command exceeded the job's timeout.
	TimedOut
	// Killed means that the target was killed, before or after its command started.
	Killed
	// Lost means that the machine went silent and its result is unknown. The command may still be running.
	Lost
	// NotStarted means that the command was not started on the machine.
	NotStarted
	// Unreachable means that the machine did not respond, so the command was not started.
	Unreachable
	// InMaintenance means that the machine was skipped because it is under maintenance.
	InMaintenance
	// Overlapping means that the machine was skipped because the job's previous run is still active there.
	Overlapping
	// Unmatched means that the machine was skipped because its own Salt data (grains or pillar) doesn't match the job's
	// targets.
	Unmatched
)

// targetStateTable describes each target state and lists the states that may follow it.
//
// Final states have no successors in the table. However, the leader may assume a final state for a machine that goes
// silent. The machine's real result may later replace that state, but only once.
var targetStateTable = [...]struct {
	name  string
	final bool // the state is an outcome
	code  int  // the exit code that stands for the state
	next  []TargetState
}{
	Waiting: {
		name: "waiting",
		next: []TargetState{Launched, Killed, NotStarted, Unreachable, Lost, InMaintenance},
	},
	Launched: {
		name: "launched",
		next: []TargetState{Granted, Killed, NotStarted, Unreachable, Lost, InMaintenance, Unmatched},
	},
	Granted: {
		name: "granted",
		next: []TargetState{Started, Killed, NotStarted, Lost, Unmatched},
	},
	Started: {
		name: "started",
		next: []TargetState{OK, Failed, TimedOut, Killed, Lost},
	},

	OK:            {name: "ok", final: true, code: 0},
	Failed:        {name: "failed", final: true, code: 1},
	TimedOut:      {name: "timeout", final: true, code: 124},
	Killed:        {name: "killed", final: true, code: 143},
	Lost:          {name: "lost", final: true, code: 253},
	NotStarted:    {name: "not-started", final: true, code: 254},
	Unreachable:   {name: "unreachable", final: true, code: 255},
	InMaintenance: {name: "maintenance", final: true, code: 0},
	Overlapping:   {name: "overlap", final: true, code: 0},
	Unmatched:     {name: "unmatched", final: true, code: 0},
}

// TargetStates returns all target states in numerical order.
func TargetStates() []TargetState {
	all := make([]TargetState, len(targetStateTable))
	for i := range all {
		all[i] = TargetState(i)
	}
	return all
}

// String returns the state's name as used in messages, the API and the manual.
func (s TargetState) String() string {
	if int(s) < len(targetStateTable) {
		return targetStateTable[s].name
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// ParseTargetState returns the target state with the given name, and whether there is such a state.
func ParseTargetState(name string) (TargetState, bool) {
	for i := range targetStateTable {
		if targetStateTable[i].name == name {
			return TargetState(i), true
		}
	}
	return 0, false
}

// Valid reports whether s is a defined state.
func (s TargetState) Valid() bool { return int(s) < len(targetStateTable) }

// Final reports whether a target in this state has an outcome, and is no longer in progress.
func (s TargetState) Final() bool { return s.Valid() && targetStateTable[s].final }

// IsSkipped reports whether s means that the machine was skipped. A skipped machine does not count toward the run's
// outcome.
func (s TargetState) IsSkipped() bool {
	return s == InMaintenance || s == Overlapping || s == Unmatched
}

// Code returns the exit code that stands for the state, such as 124 for [TimedOut]. For [Failed] it returns 1. The real
// exit code of a failed command is in [Target.Code].
func (s TargetState) Code() int {
	if !s.Valid() {
		return 0
	}
	return targetStateTable[s].code
}

// CanBecome reports whether a target may move from this state to the given state.
func (s TargetState) CanBecome(next TargetState) bool {
	return s.Valid() && slices.Contains(targetStateTable[s].next, next)
}

// Successors returns the states that a target may move to from s.
func (s TargetState) Successors() []TargetState {
	if !s.Valid() {
		return nil
	}
	return slices.Clone(targetStateTable[s].next)
}

// Nonce identifies the wrapper that got permission to start a command. The wrapper generates a random secret, and the
// nonce is the SHA-256 hash of that secret. The wrapper later proves its identity by presenting the secret.
type Nonce [32]byte

// wrapperlessNoncePrefix is the start of every nonce that [WrapperlessNonce] returns. Real nonces are hashes, so in
// practice none of them starts with this text.
const wrapperlessNoncePrefix = "granted by its launch "

// WrapperlessNonce returns a placeholder nonce for a launch that runs the command without a wrapper. No wrapper can use
// the placeholder to send reports, because it is not the hash of any known secret.
func WrapperlessNonce(launch LaunchID) Nonce {
	var n Nonce
	copy(n[:], wrapperlessNoncePrefix)
	binary.BigEndian.PutUint64(n[len(n)-8:], uint64(launch)) //nolint:gosec // only the bits matter, not the sign
	return n
}

// IsWrapperless reports whether n was returned by [WrapperlessNonce].
func (n Nonce) IsWrapperless() bool {
	return string(n[:len(wrapperlessNoncePrefix)]) == wrapperlessNoncePrefix
}

// TargetRef identifies a target within the cluster by its run's number and its index in that run.
type TargetRef struct {
	_      struct{} `cbor:",toarray"`
	Run    uint64
	Target uint32
}

// Target is one machine in one run.
type Target struct {
	Ref     TargetRef
	Machine string // Salt minion ID
	State   TargetState
	// Code is the exit code. It is valid once State is final. Windows codes can be negative.
	Code int
	// Signal is the signal that ended the command, or 0.
	Signal int
	// Assumed reports that the result is only assumed, because the machine went silent after it got permission to
	// start. The command may have run, or may still be running.
	Assumed bool
	// AssumptionReplaced reports that the machine's real result replaced a result that the leader had assumed.
	AssumptionReplaced bool
	// Reconnected reports that the wrapper reconnected after the leader had assumed its result, and that its command is
	// still running.
	Reconnected bool
	// HasDuplicateHost reports that two hosts seem to share this machine's name, because its wrappers sent different
	// boot IDs.
	HasDuplicateHost bool
	// HasWrapperResult reports that the wrapper's final result is in the replicated state.
	HasWrapperResult bool
	// HasGrantHolder reports that a wrapper holds the permission to start (the grant) and has not sent its final result
	// yet. The Nonce field identifies that wrapper.
	HasGrantHolder bool
	// Killing reports that a kill is committed, but the machine has not responded to it yet.
	Killing bool

	Launch         LaunchID // 0 until the target is launched
	LaunchedMillis int64
	GrantedMillis  int64
	StartedMillis  int64
	EndedMillis    int64
	Nonce          Nonce
	BootID         string
	Host           string
	WrapperVersion string

	// NextSeq is the sequence number that the next output or result update must have. It starts at 1.
	NextSeq uint64
	// StoredBytes is the number of output bytes in the replicated state.
	StoredBytes uint64
	// LeftOutBytes is the number of output bytes that the wrapper omitted because of output_limit.
	LeftOutBytes uint64
	// Text explains the state, for example with a launcher error, the reason for a rejection, or a wrapper's warning.
	Text string
	// EndReason explains why the target ended, if its state alone is ambiguous.
	EndReason EndReason
	// Reboot is set from the success of the job's command until the end of the machine's turn (see [Job.Reboot]).
	Reboot *RebootProgress
}

// WasRequestedButUnmatched reports whether a user asked for this machine by name, but the job did not match it. The
// name may be a typo, so the machine may not exist.
func (t *Target) WasRequestedButUnmatched() bool {
	return t.State == NotStarted && t.EndReason == ReasonNotMatched
}

// TargetEnd is an outcome that the leader assigns to a machine that has not reported a result. The leader does so if
// the machine has been silent for too long, or if the command certainly did not start.
type TargetEnd struct {
	Target uint32 `cbor:"1,keyasint"` // the machine's index in the run
	// From is the state that the target is expected to be in. The state machine rejects the outcome if the target is in
	// another state.
	From TargetState `cbor:"2,keyasint"`
	// State is the new state, such as [NotStarted], [Unreachable], [Unmatched] or [Lost]. It is [Failed] if the machine
	// rebooted.
	State TargetState `cbor:"3,keyasint"`
	Text  string      `cbor:"4,keyasint,omitempty"`
	// Step is the step of a reboot that the target is expected to be in.
	Step RebootStep `cbor:"5,keyasint,omitempty"`
}
