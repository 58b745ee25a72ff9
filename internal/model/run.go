package model

import (
	"fmt"
	"maps"
	"math"
	"time"
)

// Run is one execution of a job, on one or more machines. Within a run, each machine is called a [Target].
type Run struct {
	// The CBOR keys are part of the snapshot format. Package fsm stores more fields of a run under other key numbers,
	// so a new key must not collide with those.

	Num   uint64 `cbor:"1,keyasint"` // cluster-wide run number; never reused
	ID    string `cbor:"2,keyasint"` // unique; has the form "<job>_<unix seconds>"
	Job   string `cbor:"3,keyasint"`
	Group string `cbor:"4,keyasint,omitempty"`
	// Digest identifies the job definition that the run executes. Later configuration changes don't affect the run.
	Digest Digest   `cbor:"5,keyasint"`
	State  RunState `cbor:"6,keyasint,omitempty"`

	// Tick is the run's scheduled time in Unix seconds, or 0 for a manual run.
	Tick int64 `cbor:"7,keyasint,omitempty"`
	// IdempotencyKey, Note and Machines come from the request for a manual run. They are its idempotency key, the
	// user's note, and the machines to run on. If Machines is empty, the run uses all machines that the job matches.
	IdempotencyKey string   `cbor:"8,keyasint,omitempty"`
	Note           string   `cbor:"9,keyasint,omitempty"`
	Machines       []string `cbor:"10,keyasint,omitempty"`
	// Actor is the user who started the run, or "schedule".
	Actor string `cbor:"11,keyasint,omitempty"`
	// Origin is the node, socket or address from which the run was started.
	Origin string `cbor:"12,keyasint,omitempty"`
	// Parent is the ID of the earlier run that led to this run, if any. This run repeats that run, or was triggered by
	// it.
	Parent string `cbor:"13,keyasint,omitempty"`
	// Cause is one of the Cause constants, such as [CauseTick].
	Cause string `cbor:"14,keyasint,omitempty"`
	// SuccessPropagated reports whether this run's success has been passed on to the jobs that depend on this job (see
	// [Job.After]). It is true even if there are no such jobs, except in runs from before fsm.Rules3.
	SuccessPropagated bool `cbor:"38,keyasint,omitempty"`
	// Parameters holds the parameter values of a manual run. Retries use the same values.
	Parameters map[string]string `cbor:"40,keyasint,omitempty"`
	// Command is the beginning of the command, for a run of spctl exec. The command of a regular job is in the job's
	// definition.
	Command string `cbor:"43,keyasint,omitempty"`
	// OutputDropped reports that the run's output is gone, either deleted to free space or missing from a backup (see
	// [Run.OutputNotRestored]). A machine that was assumed lost may have sent more output since then.
	OutputDropped bool `cbor:"44,keyasint,omitempty"`
	// OutputNotRestored reports that the run was restored from a backup that lacked its output. Versions before
	// fsm.Rules5 don't record this.
	OutputNotRestored bool `cbor:"51,keyasint,omitempty"`
	// OriginalTrigger is set on a retry or rerun whose original run was triggered by another job. It holds the ID of
	// that job's run. Use [Run.TriggeringRunID] to read it.
	OriginalTrigger string `cbor:"48,keyasint,omitempty"`
	// PlannedMillis and PlannedFor are set if the run comes from a [PlannedStart]. PlannedMillis is when the user made
	// the request. PlannedFor is the requested start time, in Unix seconds.
	PlannedMillis int64 `cbor:"52,keyasint,omitempty"`
	PlannedFor    int64 `cbor:"53,keyasint,omitempty"`
	// Splay tracks the progress of an unfinished run whose machines start at different times. See [Job.Splay].
	Splay *SplayProgress `cbor:"49,keyasint,omitempty"`
	// Reboots has an entry for each machine whose turn it is, if the job has [Job.Reboot]. It is sorted by target.
	Reboots []*RebootProgress `cbor:"56,keyasint,omitempty"`
	// Attempt links the run to its retries and earlier attempts. It is nil if there are none and will be none.
	Attempt *Attempt `cbor:"36,keyasint,omitempty"`

	// HeartbeatMillis and LostAfterMillis copy the heartbeat and lost_after settings from when the run was created. The
	// run's wrappers keep their heartbeat interval if the settings change, so the run must keep the matching timeout.
	HeartbeatMillis int64 `cbor:"33,keyasint,omitempty"`
	LostAfterMillis int64 `cbor:"34,keyasint,omitempty"`

	// ClaimedMillis is the time when the run was created.
	ClaimedMillis int64 `cbor:"15,keyasint,omitempty"`
	// StartedMillis is the time when the first target was launched, or 0 if none has been.
	StartedMillis int64      `cbor:"16,keyasint,omitempty"`
	EndedMillis   int64      `cbor:"17,keyasint,omitempty"`
	Term          uint64     `cbor:"18,keyasint,omitempty"` // the Raft term in which the run was created
	Counts        Counts     `cbor:"-"`
	Batches       []RunBatch `cbor:"19,keyasint,omitempty"`
	// IgnoredUnreachable is the number of unreachable machines that don't count as failed because of
	// [Job.MaxUnreachable]. It is set when the run finishes.
	IgnoredUnreachable int `cbor:"35,keyasint,omitempty"`
	// Text explains why the run ended without targets. If the job tolerates failed machines, Text explains the run's
	// outcome.
	Text string `cbor:"20,keyasint,omitempty"`
	// EndReason explains why the run was killed or ended without targets, if its state alone is ambiguous.
	EndReason    EndReason `cbor:"41,keyasint,omitempty"`
	KilledBy     string    `cbor:"21,keyasint,omitempty"` // empty if the run was not killed
	KilledMillis int64     `cbor:"22,keyasint,omitempty"`
	// ReconnectedTargets counts the machines that were assumed lost, but reconnected and are still running the command.
	// While it is positive, overlap checks treat the run as active.
	ReconnectedTargets int `cbor:"23,keyasint,omitempty"`
}

// KilledByNextStart is the prefix of [Run.KilledBy] for a run that was killed so that the job's next run could start.
// The ID of the next run follows the prefix.
const KilledByNextStart = "the next start, "

// HeartbeatInterval returns the interval at which the run's wrappers send heartbeats.
func (r *Run) HeartbeatInterval() time.Duration {
	return time.Duration(r.HeartbeatMillis) * time.Millisecond
}

// LostAfter returns the run's silence timeout. The leader waits at least this long before it assumes that a silent
// machine is lost.
func (r *Run) LostAfter() time.Duration { return time.Duration(r.LostAfterMillis) * time.Millisecond }

// ActiveUntilMillis returns the time when r ended. It returns math.MaxInt64 if r is unfinished, or if a retry is
// pending.
func (r *Run) ActiveUntilMillis() int64 {
	if !r.State.Final() || r.AwaitsRetry() {
		return math.MaxInt64
	}
	return max(r.EndedMillis, r.ClaimedMillis) // never before the run was created
}

// TriggeringRunID returns the ID of the run that triggered r through a job dependency, or "" if there is none. A retry
// or rerun returns the same ID as the original run.
func (r *Run) TriggeringRunID() string {
	if r.Cause == CauseAfter {
		return r.Parent
	}
	return r.OriginalTrigger
}

// Variables returns the environment variables that are specific to this run. These are the run's parameters, plus
// SP_AFTER if another job triggered the run.
func (r *Run) Variables() map[string]string {
	triggerID := r.TriggeringRunID()
	wasTriggered := triggerID != "" || r.Cause == CauseAfter
	if !wasTriggered {
		return r.Parameters
	}

	// SP_AFTER is set but empty if the trigger was the other job's missed start, which has no run.
	variables := make(map[string]string)
	maps.Copy(variables, r.Parameters)
	variables["SP_AFTER"] = triggerID
	return variables
}

// RunBatch records one batch of a run: a group of the run's targets that were launched together.
type RunBatch struct {
	_       struct{} `cbor:",toarray"`
	Launch  LaunchID
	Millis  int64
	Targets []uint32 // indexes into the run's targets; may be empty once the run has finished
}

// RunState is the state of a run.
type RunState uint8

// The states of a run. Their values are stored in snapshots and log entries, so add new states only at the end.
const (
	// RunClaimed means that the run was created, but its targets are not known yet.
	RunClaimed RunState = iota
	// RunRunning means that the targets are known, and some have no outcome yet.
	RunRunning
	// RunOK means that enough of the run's machines succeeded. By default, all that were not skipped must succeed. See
	// [Job.MinSuccess].
	RunOK
	// RunFailed means that too few of the run's machines succeeded.
	RunFailed
	// RunKilled means that the run was killed, by a user or by a newer run that replaced it.
	RunKilled
	// RunLaunchFailed means that the run ended before its machines were known, usually because the attempt to look
	// them up failed.
	RunLaunchFailed
	// RunNoTargets means that no machine matched, or that every machine was skipped, for example because of
	// maintenance. Run.Text has the reason.
	RunNoTargets
)

var runStateNames = [...]string{
	RunClaimed:      "claimed",
	RunRunning:      "running",
	RunOK:           "ok",
	RunFailed:       "failed",
	RunKilled:       "killed",
	RunLaunchFailed: "launch-failed",
	RunNoTargets:    "no-targets",
}

// String returns the state's name as used in messages, the API and the manual.
func (s RunState) String() string {
	if int(s) < len(runStateNames) {
		return runStateNames[s]
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// ParseRunState returns the run state with the given name, and whether there is such a state.
func ParseRunState(name string) (RunState, bool) {
	for i, stateName := range runStateNames {
		if stateName == name {
			return RunState(i), true
		}
	}
	return 0, false
}

// Final reports whether the run is finished. That is the case in RunOK and all the states that are declared after it.
func (s RunState) Final() bool { return s >= RunOK }

// Counts holds the number of a run's targets in each state. It is indexed by [TargetState], whose highest value is
// [Unmatched].
type Counts [Unmatched + 1]uint32

// Total returns the number of targets in all states.
func (c *Counts) Total() int {
	var total uint32
	for _, count := range c {
		total += count
	}
	return int(total)
}

// Unfinished returns the number of targets that have no outcome yet.
func (c *Counts) Unfinished() int { return int(c[Waiting] + c[Launched] + c[Granted] + c[Started]) }

// Skipped returns the number of skipped targets, which took no part in the run.
func (c *Counts) Skipped() int { return int(c[InMaintenance] + c[Overlapping] + c[Unmatched]) }

// Counted returns the number of targets that determine whether the run succeeds. These are the targets that have an
// outcome and were not skipped.
func (c *Counts) Counted() int { return c.Total() - c.Unfinished() - c.Skipped() }

// HasUnsuccessful reports whether any target has ended without success. Skipped targets are ignored.
func (c *Counts) HasUnsuccessful() bool { return c.Counted() > int(c[OK]) }

// Retry is a job's policy for automatically retrying failed runs. The zero value disables retries.
type Retry struct {
	Times int `json:"times,omitempty"` // maximum number of retries
	// Delay is the time between the end of a failed run and its retry.
	Delay time.Duration `json:"delay,omitempty"`
	// IncludesLost also retries machines that went silent, so that their failure is only assumed. The command may then
	// run twice on those machines.
	IncludesLost bool `json:"lost,omitempty"`
}

// Attempt describes a run's position in a chain of retries. A failed run may be followed by a retry on the machines
// where it failed. The last attempt determines the overall outcome.
type Attempt struct {
	Number int    `cbor:"1,keyasint,omitempty"` // 0 for the original run, 1 for the first retry
	First  string `cbor:"2,keyasint,omitempty"` // ID of the original run
	// OriginalCoveredAll reports whether the original run was for all machines that the job matches.
	OriginalCoveredAll bool `cbor:"3,keyasint,omitempty"`
	// EarlierCounts counts the machines that this attempt does not retry. Each is counted under its outcome in an
	// earlier attempt.
	EarlierCounts Counts `cbor:"4,keyasint,omitzero"`
	// RetryMillis is the time when the failed machines will be retried, or 0 if no retry is pending.
	RetryMillis int64 `cbor:"5,keyasint,omitempty"`
	// Next is the ID of the run that retried the failed machines.
	Next string `cbor:"6,keyasint,omitempty"`
	// DropReason is the reason why the failed machines were not retried.
	DropReason string `cbor:"7,keyasint,omitempty"`
	// ReplacedMachines lists the failed machines of a job with number_of_targets. Such a job picks its machines again
	// for each attempt, and the newly picked machines stand in for these.
	ReplacedMachines []string `cbor:"8,keyasint,omitempty"`
}

// AwaitsRetry reports whether the run has failed, and its retry has not started yet.
func (r *Run) AwaitsRetry() bool { return r.Attempt != nil && r.Attempt.RetryMillis != 0 }

// HasRetry reports whether the run has been or will be retried. If so, a later run determines the final outcome.
func (r *Run) HasRetry() bool {
	return r.Attempt != nil && (r.Attempt.RetryMillis != 0 || r.Attempt.Next != "")
}

// CumulativeCounts returns the number of targets in each state, across this run and its earlier attempts. A retry runs
// only on some of the machines; the others are counted with their outcome from an earlier attempt.
func (r *Run) CumulativeCounts() Counts {
	counts := r.Counts
	if r.Attempt != nil {
		for state, n := range r.Attempt.EarlierCounts {
			counts[state] += n
		}
	}
	return counts
}
