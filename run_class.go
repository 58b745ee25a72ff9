package saltpeter

// RunClass is the category under which reports, counts and charts show a run. It is derived from the run, never stored.
type RunClass uint8

// The classes of a run.
const (
	// ClassUnfinished means that the run has not ended.
	ClassUnfinished RunClass = iota
	// ClassOK means that the run succeeded.
	ClassOK
	// ClassFailed means that the run failed, could not be launched, or found no machine to run on.
	ClassFailed
	// ClassKilled means that the run was killed.
	ClassKilled
	// ClassInMaintenance means that the run started nowhere, because its machines were under maintenance, or
	// because it was dropped while it waited for a resource. [Run.Text] says which. It counts as a skipped start.
	ClassInMaintenance
	// ClassEmptyCatchUp means that the machines of a catch-up run were unavailable again. The run is not counted,
	// because the scheduled run has already counted them.
	ClassEmptyCatchUp
)

// ClassifyRun returns the class of a run with the given state, cause and number of machines under maintenance.
func ClassifyRun(state RunState, cause string, inMaintenance int) RunClass {
	switch {
	case !state.Final():
		return ClassUnfinished
	case state == RunOK:
		return ClassOK
	case state == RunKilled:
		return ClassKilled
	case state == RunNoTargets && inMaintenance > 0:
		return ClassInMaintenance
	case state == RunNoTargets && cause == CauseCatchUp:
		return ClassEmptyCatchUp
	default:
		return ClassFailed
	}
}

// Class returns the run's class.
func (r *Run) Class() RunClass { return ClassifyRun(r.State, r.Cause, int(r.Counts[InMaintenance])) }

// IsUnsuccessful reports whether runs of this class failed or were killed.
func (c RunClass) IsUnsuccessful() bool { return c == ClassFailed || c == ClassKilled }

// DidNotRun reports whether runs of this class started on no machine, for a reason that is not a failure.
func (c RunClass) DidNotRun() bool { return c == ClassInMaintenance || c == ClassEmptyCatchUp }
