package model

// This file answers three questions for the whole program: did a machine end without success, does that count against
// its run, and does the run count against its job?

// IsUnsuccessful reports whether a machine in this state took part in its run, and ended without success. That includes
// a kill.
func (s TargetState) IsUnsuccessful() bool { return s.Final() && s != OK && !s.IsSkipped() }

// CountsAsFailure reports whether a machine in the given state counts against r. It doesn't if the run ignores its
// unreachable machines, or if a user stopped it by killing the whole run. Killing a retry excuses nothing, because its
// machines have failed before.
func (r *Run) CountsAsFailure(state TargetState) bool {
	switch state {
	case Unreachable:
		return r.IgnoredUnreachable == 0
	case Killed:
		return r.KilledBy == "" || r.EndReason == ReasonReplaced || r.Cause == CauseRetry
	default:
		return state.IsUnsuccessful()
	}
}

// FailsJob reports whether r counts against its job, unless a retry follows. A killed run does if the next start has
// replaced it, or if it had failed before the kill.
//
// The state machine uses it while it applies commands, so a change of its results needs new rules (see package fsm).
func (r *Run) FailsJob() bool {
	switch r.State {
	case RunFailed, RunLaunchFailed:
		return true
	case RunKilled:
		return r.EndReason == ReasonReplaced || r.EndReason == ReasonAlreadyFailed
	default:
		return r.MatchedNoMachine() && len(r.Machines) == 0 // a user's wrong names are not the job's fault
	}
}

// MatchedNoMachine reports whether r has ended because it had no machines, or because each one found that it doesn't
// match the job's targets.
func (r *Run) MatchedNoMachine() bool {
	return r.State == RunNoTargets && int(r.Counts[Unmatched]) == r.Counts.Total() && r.EndReason != ReasonCanceled
}

// OpenFailure is a machine on which a job has failed, and has not succeeded since.
type OpenFailure struct {
	// Machine is empty if the job failed as a whole.
	Machine string
	// Run is the number of the run with the machine's result. It may have left the history.
	Run uint64
	// State is that result, and Streak the number of starts in a row that failed there. Both are zero before
	// fsm.Rules6.
	State  TargetState
	Streak int
}
