package api

import "github.com/syscollective/saltpeter/internal/model"

// Run is one execution of a job, on one or many machines.
type Run struct {
	ID string `json:"id"`
	// Num is the run's cluster-wide number. It is never reused.
	Num   uint64 `json:"num"`
	Job   string `json:"job"`
	Group string `json:"group"`
	State string `json:"state"`
	// Class is the category under which summaries count the run: "ok", "failed", "killed", "skipped", "running",
	// "retrying" or "empty-catch-up". A killed run is "failed" if it had failed before the kill, or was replaced.
	Class string `json:"class,omitempty"`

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
	// Exec has the details of a one-off command. It is omitted in lists of runs.
	Exec *ExecRequest `json:"exec,omitempty"`

	// Cause says why the run was started:
	//   - "tick": on schedule
	//   - "misfire": on schedule, but late
	//   - "manual" or "rerun": by a user
	//   - "retry": automatically, after a failure
	//   - "after": by the end of another job
	//   - "catch-up": late, for machines that a scheduled run did not reach
	//   - "exec": as a one-off command
	Cause string `json:"cause"`
	// Actor is the user who started the run, or "schedule". Origin is the node, socket or address that the start came
	// from.
	Actor  string `json:"actor"`
	Origin string `json:"origin"`
	Note   string `json:"note"`
	// Parent is the ID of the earlier run that this run repeats, makes up for, or was triggered by.
	Parent string `json:"parent,omitempty"`
	// Planned is when a user requested the run, if it comes from a [PlannedManualStart].
	Planned Time `json:"planned,omitempty"`
	// CatchUpStatus is set if machines missed this run, and may still run the job late or have done so. It is omitted
	// in lists of runs.
	CatchUpStatus *CatchUpStatus `json:"catch_up_status,omitempty"`
	// Retry links the run to its other attempts. It is omitted if no retry is involved.
	Retry *Attempt `json:"retry,omitempty"`
	Key   string   `json:"idempotency_key,omitempty"`
	// Subset names the machines that a manual run was limited to. Empty means all of the job's machines.
	Subset []string `json:"subset,omitempty"`

	// Counts maps each machine state to the number of machines in it. It has three more keys:
	//   - "total": all machines
	//   - "counted": the finished machines that decide the run's result
	//   - "ignored": the unreachable machines that don't count as failed
	Counts map[string]int `json:"counts"`
	// Text is set in two cases. If the run ended without machines, it says why. If the job needs only some machines to
	// succeed, it says how the result was decided.
	Text string `json:"text,omitempty"`
	// EndReason is "replaced", "canceled", "too-late", "job-changed", "restored", "already-failed" or
	// "rollout-stopped". It is omitted if the state needs no explanation.
	EndReason string `json:"end_reason,omitempty"`
	KilledBy  string `json:"killed_by,omitempty"`
	Killed    Time   `json:"killed"` // when the run was killed, or null
	// KilledAfterEnd is true if the kill stopped no command, and only canceled a pending retry or catch-up run.
	KilledAfterEnd bool `json:"killed_after_end,omitempty"`
	// ReconnectedMachines is the number of machines that were assumed lost but are still running the command.
	ReconnectedMachines int `json:"back,omitempty"`
	// Rebooting lists the started machines that are rebooting.
	Rebooting []Rebooting `json:"rebooting,omitempty"`

	// Digest identifies the version of the job definition that the run executes.
	Digest string `json:"digest"`
	Term   uint64 `json:"term"` // Raft term (leadership number) in which the run was created
	// JobChange is "edited" or "removed" if the job has changed since the run was created. It is set only while the run
	// is unfinished or has a retry scheduled. It is not set for a waiting run that will be dropped, or that will get
	// the new definition.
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
	s, ok := model.ParseRunState(r.State)
	return ok && s.Final()
}

// UsesOldDefinition reports whether the run is unfinished although its job has since been edited or removed. Such a run
// keeps the definition that it was created with.
func (r *Run) UsesOldDefinition() bool { return r.JobChange != "" && !r.Final() }

// JobChangeText explains how an edit or the removal of the job affects the run. It returns "" if the run is not
// affected.
func (r *Run) JobChangeText() string {
	switch {
	case r.WillBeDropped:
		return "the job was removed, so this run will be dropped when its turn comes"
	case r.UsesOldDefinition() && r.JobChange == JobRemoved:
		return "the job was removed, but the running commands continue"
	case r.UsesOldDefinition():
		return "the job was " + r.JobChange + ", but this run continues with the old definition"
	case r.JobChange == JobEdited:
		return "the job was edited; a retry uses the new definition"
	default:
		return ""
	}
}

// CountsAsFailed reports whether the run failed or was killed, and is not waiting for a retry. A skipped run doesn't
// count (see [Run.WasSkipped]). Neither does a late (catch-up) run whose machines were still unavailable.
func (r *Run) CountsAsFailed() bool {
	return r.Class == ClassFailed || r.Class == ClassKilled
}

// WasSkipped reports whether the run was skipped on all machines. That happens when the machines are busy or in
// maintenance, or when the run is canceled while it waits. r.Text has the reason.
func (r *Run) WasSkipped() bool { return r.Class == ClassSkipped }

// The values of [Run.Class] that summaries count.
const (
	ClassOK       = "ok"
	ClassFailed   = "failed"
	ClassKilled   = "killed"
	ClassSkipped  = "skipped"
	ClassRunning  = "running"
	ClassRetrying = "retrying" // the run has failed, and waits for its retry
)

// Killed is the response to a kill request.
type Killed struct {
	Run    string `json:"run"`
	Killed int    `json:"killed"` // number of machines that were marked to be killed
	// StartCanceled is true if Run was only planned for a later time. That planned start is now canceled.
	StartCanceled bool `json:"start_canceled,omitempty"`
	// NoLongerAwaited is the number of unreachable machines that, because of the kill, won't run the job late.
	NoLongerAwaited int `json:"no_longer_awaited,omitempty"`
	// StillRebooting lists the killed machines whose reboot had begun, and goes on.
	StillRebooting []string `json:"still_rebooting,omitempty"`
}

// StateUnsuccessful is an extra value for filtering runs by state. It selects the runs for which [Run.CountsAsFailed]
// is true.
const StateUnsuccessful = "unsuccessful"

// RunStateNames returns the names of all run states, as they appear in the API.
func RunStateNames() (names []string) {
	// RunClaimed is the first state, and RunNoTargets is the last.
	for s := model.RunClaimed; s <= model.RunNoTargets; s++ {
		names = append(names, s.String())
	}
	return names
}

// TargetStateNames returns the names of all states of a machine in a run, as they appear in the API.
func TargetStateNames() (names []string) {
	for _, s := range model.TargetStates() {
		names = append(names, s.String())
	}
	return names
}

// CauseNames returns all values of [Run.Cause].
func CauseNames() []string {
	return []string{
		model.CauseTick, model.CauseMisfire, model.CauseManual, model.CauseRerun, model.CauseRetry,
		model.CauseAfter, model.CauseExec, model.CauseCatchUp,
	}
}
