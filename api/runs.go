package api

import "github.com/syscollective/saltpeter"

// Run is one execution of a job.
type Run struct {
	ID string `json:"id"`
	// Num is the run's cluster-wide number. It is never reused.
	Num   uint64 `json:"num"`
	Job   string `json:"job"`
	Group string `json:"group"`
	State string `json:"state"`
	// Scheduled is the scheduled time. It is null for a manual run.
	Scheduled Time `json:"scheduled"`
	// Claimed is when the run was created.
	Claimed Time `json:"claimed"`
	// Started is when the first machine was launched, or null if none was.
	Started    Time              `json:"started"`
	Ended      Time              `json:"ended"`
	Parameters map[string]string `json:"parameters,omitempty"`
	// Command is the beginning of the command. It is set only for runs of spctl exec.
	Command string `json:"command,omitempty"`
	// Exec has the details of a one-off command. Lists omit it.
	Exec *ExecRequest `json:"exec,omitempty"`
	// Cause is "tick" (on schedule), "misfire" (started late), "manual", "rerun", "retry", "after" (triggered by
	// another job), "catch-up" (for machines that a scheduled run did not reach) or "exec".
	Cause string `json:"cause"`
	// Actor is the user who started the run, or "schedule". Origin is the node, socket or address that the start came
	// from.
	Actor  string `json:"actor"`
	Origin string `json:"origin"`
	Note   string `json:"note"`
	// Parent is the run that this run repeats, catches up on or was triggered by.
	Parent string `json:"parent,omitempty"`
	// Planned is when a user requested the run, if it comes from a [PlannedManualStart].
	Planned Time `json:"planned,omitempty"`
	// CatchUpStatus is set if machines are awaited for this run or have caught up on it. Lists omit it.
	CatchUpStatus *CatchUpStatus `json:"catch_up_status,omitempty"`
	// Retry links the run to its other attempts. It is omitted if no retry is involved.
	Retry *Attempt `json:"retry,omitempty"`
	Key   string   `json:"idempotency_key,omitempty"`
	// Subset names the machines that a manual run was limited to. Empty means all of the job's machines.
	Subset []string `json:"subset,omitempty"`
	// Counts maps each state to the number of machines in it. It also has the keys "total", "counted" (finished
	// machines that decide the result) and "ignored" (unreachable machines that don't).
	Counts map[string]int `json:"counts"`
	// Text explains why the run ended without machines. For a job that needs only some machines to succeed, it explains
	// how the result was decided.
	Text string `json:"text,omitempty"`
	// EndReason is "replaced", "canceled", "too-late", "job-changed" or "restored". It is omitted if the state needs no
	// explanation.
	EndReason string `json:"end_reason,omitempty"`
	KilledBy  string `json:"killed_by,omitempty"`
	Killed    Time   `json:"killed"`
	// KilledAfterEnd reports whether the kill stopped no command, and only canceled a retry or catching up.
	KilledAfterEnd bool `json:"killed_after_end,omitempty"`
	// Back is the number of machines that were assumed lost but are still running the command.
	Back int `json:"back,omitempty"`
	// Digest identifies the version of the job definition that the run executes.
	Digest string `json:"digest"`
	Term   uint64 `json:"term"`
	// JobChange is "edited" or "removed" if the job has changed since the run was created. It is set only while the run
	// is unfinished or has a retry scheduled, and not for a waiting run that will be dropped or updated.
	JobChange string `json:"job_change,omitempty"`
	// WillBeDropped reports whether the run is still waiting to start, but won't start because its job was removed.
	WillBeDropped bool `json:"will_be_dropped,omitempty"`
	// OutputDropped reports whether the run's output is no longer stored. The output was either deleted to free space
	// or, if OutputNotRestored is true, missing from a backup.
	OutputDropped bool `json:"output_dropped,omitempty"`
	// OutputNotRestored reports whether the run was restored from a backup that lacked its output.
	OutputNotRestored bool `json:"output_not_restored,omitempty"`
	// Machine is the result on a single machine. It is set only in lists that are filtered by exactly one machine.
	Machine *Machine `json:"machine,omitempty"`
}

// These are the values of [Run.JobChange].
const (
	JobEdited  = "edited"
	JobRemoved = "removed"
)

// Final reports whether the run is finished.
func (r *Run) Final() bool {
	s, ok := saltpeter.ParseRunState(r.State)
	return ok && s.Final()
}

// UsesOldDefinition reports whether the run is unfinished, and its job was edited or removed after it was created.
func (r *Run) UsesOldDefinition() bool { return r.JobChange != "" && !r.Final() }

// JobChangeText explains what happens to the run now that its job has been edited or removed. It returns "" if the run
// is not affected.
func (r *Run) JobChangeText() string {
	switch {
	case r.WillBeDropped:
		return "the job was removed, so this run will be dropped when its turn comes"
	case r.UsesOldDefinition():
		return "the job was " + r.JobChange + ", but this run continues with the old definition"
	case r.JobChange == JobEdited:
		return "the job was edited; a retry uses the new definition"
	default:
		return ""
	}
}

// CountsAsFailed reports whether the run has ended without success and should be treated as a failure. It returns false
// for these unsuccessful runs:
//
//   - a run that is waiting to be retried
//   - a catch-up run (a late run for machines that missed a scheduled one) whose machines were unavailable again
//   - a run that was skipped (see [Run.WasSkipped])
func (r *Run) CountsAsFailed() bool { return r.class().IsUnsuccessful() && !r.AwaitsRetry() }

// WasSkipped reports whether the run ended without starting on any machine, for one of these reasons:
//   - Its machines were busy or under maintenance.
//   - It was canceled while waiting.
//
// r.Text has the reason.
func (r *Run) WasSkipped() bool { return r.class() == saltpeter.ClassSkipped }

func (r *Run) class() saltpeter.RunClass {
	run := saltpeter.Run{Cause: r.Cause}
	run.State, _ = saltpeter.ParseRunState(r.State) // an unknown state counts as unfinished
	for _, state := range []saltpeter.TargetState{saltpeter.InMaintenance, saltpeter.Overlapping} {
		run.Counts[state] = uint32(r.Counts[state.String()])
	}
	if r.EndReason == saltpeter.ReasonCanceled.String() {
		run.EndReason = saltpeter.ReasonCanceled
	}
	return run.Class()
}

// Killed is the response to a kill request.
type Killed struct {
	Run    string `json:"run"`
	Killed int    `json:"killed"` // number of machines that were marked to be killed
	// StartCanceled reports whether Run named a planned start, which is now canceled.
	StartCanceled bool `json:"start_canceled,omitempty"`
	// NoLongerAwaited is the number of machines that won't catch up because of the kill.
	NoLongerAwaited int `json:"no_longer_awaited,omitempty"`
}

// StateUnsuccessful is a value of the state filter. It selects the runs for which [Run.CountsAsFailed] is true.
const StateUnsuccessful = "unsuccessful"

// RunWords returns the names of all run states, as they appear in the API.
func RunWords() (names []string) {
	for s := saltpeter.RunClaimed; s <= saltpeter.RunNoTargets; s++ {
		names = append(names, s.String())
	}
	return names
}

// MachineWords returns the names of all states of a machine in a run, as they appear in the API.
func MachineWords() (names []string) {
	for _, s := range saltpeter.TargetStates() {
		names = append(names, s.String())
	}
	return names
}

// CauseWords returns all values of [Run.Cause].
func CauseWords() []string {
	return []string{
		saltpeter.CauseTick, saltpeter.CauseMisfire, saltpeter.CauseManual, saltpeter.CauseRerun, saltpeter.CauseRetry,
		saltpeter.CauseAfter, saltpeter.CauseExec, saltpeter.CauseCatchUp,
	}
}
