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
	// ClassSkipped means that the run did not start on any machine, and counts as a skipped start. Either its machines
	// were busy or under maintenance, or the run was canceled while it waited. [Run.Text] says which.
	ClassSkipped
	// ClassEmptyCatchUp is the class of a catch-up run whose machines were all still unavailable. A catch-up run is a
	// late run for machines that missed the scheduled one (see [Job.CatchUp]).
	//
	// Statistics omit such a run, because its machines were already counted in the scheduled run.
	ClassEmptyCatchUp
)

// Class returns the run's class.
func (r *Run) Class() RunClass {
	if !r.State.Final() {
		return ClassUnfinished
	}
	switch r.State {
	case RunOK:
		return ClassOK
	case RunKilled:
		return ClassKilled
	case RunNoTargets:
		return r.classWithoutTargets()
	default:
		return ClassFailed
	}
}

// classWithoutTargets returns the class of a run that had no machine to run on. The class depends on why it had none.
func (r *Run) classWithoutTargets() RunClass {
	switch {
	case r.Counts[InMaintenance] > 0:
		return ClassSkipped
	case r.Cause == CauseCatchUp:
		return ClassEmptyCatchUp
	case r.Counts[Overlapping] > 0 || r.EndReason == ReasonCanceled:
		return ClassSkipped
	default:
		return ClassFailed
	}
}

// IsUnsuccessful reports whether runs of this class failed or were killed.
func (c RunClass) IsUnsuccessful() bool { return c == ClassFailed || c == ClassKilled }

// DidNotRun reports whether runs of this class were skipped on all machines. It is false for a run that tried to start
// and failed.
func (c RunClass) DidNotRun() bool { return c == ClassSkipped || c == ClassEmptyCatchUp }
