package api

// JobSummary describes a job's state and recent results.
type JobSummary struct {
	Name  string `json:"name"`
	Group string `json:"group"`
	// Description is the first line of the job's description, truncated if it is long.
	Description string `json:"description,omitempty"`

	// State is the state of the run in Last. If Last is null but the newest run is waiting for its retry, State is that
	// run's state. Otherwise it is empty.
	State string `json:"state"`
	// Last is the last finished run. While the job is failing, it is the last failed run.
	Last *RunSummary `json:"last"`
	// Running is the job's newest run if that is unfinished, and otherwise null.
	Running *RunSummary `json:"running"`
	// InARow is the length of the current streak of failed or successful runs. It is capped at 100.
	InARow int `json:"in_a_row"`
	// UsualMillis is the job's usual duration, or 0 if unknown.
	UsualMillis int64 `json:"usual_ms"`
	// SlowerThan is "week" or "month" if the job has become clearly slower; see [Trend.SlowerThan]. It is set only in
	// job lists, where it may be a few minutes old.
	SlowerThan string `json:"slower_than,omitempty"`
	// Recent lists the last 20 starts, oldest first, including skipped ones.
	Recent []Start `json:"recent"`

	// Next is the next start that won't be skipped, or null if none is known.
	Next          Time   `json:"next"`
	ScheduleWords string `json:"words"`    // the schedule in English
	Timezone      string `json:"timezone"` // the schedule's time zone
	Expr          string `json:"expr"`     // the schedule expression, or the first of several
	// NextPlanned is like Next, but for manual starts that users requested for a later time.
	NextPlanned Time `json:"next_planned,omitempty"`

	// Targets is the number of machines in the last finished run. Runs on only some of the job's machines don't count.
	Targets int     `json:"targets"`
	Paused  *Window `json:"paused"` // the active pause, or null
	// Maintenance is the active maintenance window that covers the job, or null.
	Maintenance *Window `json:"maintenance"`
	// Known is set if a user has marked all of the job's problems as known.
	Known *Known `json:"known"`
	// Failing is true if the job has an open problem of any kind. Every list and count of failing jobs agrees with it.
	Failing bool `json:"failing"`
	// HoldsBack names the jobs that have not started because this job has failed. HeldBackBy is the reverse: it names
	// the failing job that this job follows, directly or through others.
	HoldsBack  []string `json:"holds_back,omitempty"`
	HeldBackBy string   `json:"held_back_by,omitempty"`
	// FailsOn names up to 200 machines on which the job has failed and not succeeded since.
	FailsOn []string `json:"fails_on,omitempty"`
	// Problems lists what is wrong with the job, the worst first.
	Problems []JobProblem `json:"problems,omitempty"`
	// FailuresEnded is true if the job has no open problem, although its last finished run failed.
	FailuresEnded bool `json:"failures_ended,omitempty"`
}

// Known records that a user marked a job's problems as known. The mark covers the problems that were open when it was
// set, each until it ends.
type Known struct {
	By     string `json:"by"`
	Remark string `json:"remark"`
	Since  Time   `json:"since"`
	Until  Time   `json:"until,omitempty"` // when the mark expires, if it does
}

// KnownJob is the API response when a user marks or unmarks a job's failure as a known problem.
type KnownJob struct {
	Job   string `json:"job"`
	Known *Known `json:"known"` // null if the failure is not marked as known
}

// Start is a brief record of one start of a job. The start either became a run or was skipped.
type Start struct {
	At     Time   `json:"at"`
	State  string `json:"state"`           // the run's state, or "skipped"
	Class  string `json:"class,omitempty"` // see [Run.Class]
	Run    string `json:"run,omitempty"`
	Millis int64  `json:"ms,omitempty"` // the run's duration, once it is finished
	// DidNotRun has the same meaning as [RunSummary.DidNotRun].
	DidNotRun bool `json:"did_not_run,omitempty"`
}

// RunSummary describes a run's progress and result in brief.
type RunSummary struct {
	ID    string `json:"id"`
	Job   string `json:"job"`
	Group string `json:"group"`
	State string `json:"state"`
	Class string `json:"class,omitempty"` // see [Run.Class]
	// Started is the scheduled time. For a run that was not scheduled, it is when the run was created.
	Started Time   `json:"started"`
	Ended   Time   `json:"ended"`
	Cause   string `json:"cause"`
	Actor   string `json:"actor"`
	Note    string `json:"note,omitempty"`

	Machines int `json:"machines"`
	Finished int `json:"finished"` // number of machines that have a result
	Failed   int `json:"failed"`   // number of machines that count as failed
	// NotStarted is how many of the failed machines never started the command, for example because stop_after_failures
	// ended the run early.
	NotStarted int `json:"not_started,omitempty"`
	// Killed is how many of the failed machines were killed.
	Killed int `json:"killed,omitempty"`
	// Ignored is the number of unreachable machines that don't count as failed.
	Ignored int `json:"ignored,omitempty"`
	// Skipped is the number of machines that took no part in the run, for example because of maintenance.
	Skipped int `json:"skipped,omitempty"`
	// DidNotRun is true if the run has the state "no-targets", but is not a failure. Either it was skipped (see
	// [Run.WasSkipped]), or it is a late (catch-up) run whose machines were still unavailable.
	DidNotRun bool `json:"did_not_run,omitempty"`

	// UsualMillis is the job's usual duration, or 0 if unknown.
	UsualMillis int64         `json:"usual_ms"`
	First       *FirstFailure `json:"first,omitempty"`
	// Retry links the run to its other attempts. It is omitted if no retry is involved.
	Retry *Attempt `json:"retry,omitempty"`

	// WaitsFor describes what the run's machines are waiting for: another run, or shared resources. It is empty if
	// nothing blocks them.
	WaitsFor string `json:"waits_for,omitempty"`
	// BlockingRun is the ID of the other run, if WaitsFor describes a run.
	BlockingRun string `json:"blocking_run,omitempty"`
	// Waiting is the number of machines that are blocked as described in WaitsFor.
	Waiting int `json:"waiting,omitempty"`
	// Rebooting is the number of machines that are rebooting.
	Rebooting int `json:"rebooting,omitempty"`

	// Command is the beginning of the command. It is set only for runs of spctl exec.
	Command string `json:"command,omitempty"`
	// CommandScope says where and as whom Command ran, such as "on web-* (2 machines) as nobody in /tmp".
	CommandScope string `json:"command_scope,omitempty"`
	// Partial reports whether the run was limited to some of the job's machines.
	Partial bool `json:"partial,omitempty"`
}

// FirstFailure describes the first machine on which a run failed. Machine is empty if the run failed as a whole.
type FirstFailure struct {
	Machine string `json:"machine"`
	State   string `json:"state"`
	Code    int    `json:"code"`
	// Line is the line of the machine's output that explains the failure, or else the recorded reason.
	Line string `json:"line"`
}
