package model

// RunClass is the category under which reports, counts and charts show a run. It is derived from the run, never stored.
type RunClass uint8

// The classes of a run.
const (
	// ClassUnfinished means that the run has not ended.
	ClassUnfinished RunClass = iota
	// ClassOK means that the run succeeded.
	ClassOK
	// ClassFailed means that the run counts against its job (see [Run.FailsJob]), or found no machine to run on.
	ClassFailed
	// ClassKilled means that a user killed the run before it had failed.
	ClassKilled
	// ClassSkipped means that the run did not start on any machine, and counts as a skipped start. Either its machines
	// were busy or under maintenance, or the run was canceled while it waited. [Run.Text] says which.
	ClassSkipped
	// ClassEmptyCatchUp is the class of a catch-up run whose machines were all still unavailable. A catch-up run is a
	// late run for machines that missed the scheduled one (see [Job.CatchUp]).
	//
	// Statistics omit such a run, because its machines were already counted in the scheduled run.
	ClassEmptyCatchUp
)

var runClassNames = [...]string{
	ClassUnfinished:   "running",
	ClassOK:           "ok",
	ClassFailed:       "failed",
	ClassKilled:       "killed",
	ClassSkipped:      "skipped",
	ClassEmptyCatchUp: "empty-catch-up",
}

// String returns the class's name as used in the API.
func (c RunClass) String() string { return runClassNames[c] }

// Class returns the run's class.
//
// The state machine uses it while it applies commands, so a change of its results needs new rules (see package fsm).
func (r *Run) Class() RunClass {
	switch {
	case !r.State.Final():
		return ClassUnfinished
	case r.State == RunOK:
		return ClassOK
	case r.State == RunNoTargets && r.Cause == CauseCatchUp && r.Counts[InMaintenance] == 0:
		return ClassEmptyCatchUp
	case r.FailsJob() || r.MatchedNoMachine():
		return ClassFailed
	case r.State == RunKilled:
		return ClassKilled
	default:
		return ClassSkipped
	}
}

// IsUnsuccessful reports whether runs of this class failed or were killed.
func (c RunClass) IsUnsuccessful() bool { return c == ClassFailed || c == ClassKilled }

// DidNotRun reports whether runs of this class were skipped on all machines. It is false for a run that tried to start
// and failed.
func (c RunClass) DidNotRun() bool { return c == ClassSkipped || c == ClassEmptyCatchUp }
