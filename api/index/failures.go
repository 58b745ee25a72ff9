package index

import "github.com/syscollective/saltpeter"

// IsFailure reports whether a machine's outcome counts as a failure.
func IsFailure(s saltpeter.TargetState) bool {
	return s.Final() && s != saltpeter.OK && s != saltpeter.Killed && !s.IsSkipped()
}

// IsFailureInRun reports whether a machine with state s counts as a failure in run r. It differs from [IsFailure] in
// two cases:
//
//   - An unreachable machine is no failure if r ignores its unreachable machines.
//   - A killed machine is a failure if r failed. Killing only some machines makes a run fail.
func IsFailureInRun(r *saltpeter.Run, s saltpeter.TargetState) bool {
	if s == saltpeter.Killed {
		return r.State == saltpeter.RunFailed
	}
	if s == saltpeter.Unreachable && r.Ignored != 0 {
		return false
	}
	return IsFailure(s)
}

// IsRunFailure reports whether the run state s always means failure. It returns false for RunNoTargets, which is only
// sometimes a failure. Use [IsJobFailure] to cover that case.
func IsRunFailure(s saltpeter.RunState) bool {
	return s == saltpeter.RunFailed || s == saltpeter.RunLaunchFailed
}

// IsJobFailure reports whether r counts as a failure of its job. Failed runs count, and so do runs whose target
// expression matched no machine. These runs don't count:
//   - killed or canceled runs
//   - runs skipped because their machines were busy or under maintenance
func IsJobFailure(r *saltpeter.Run) bool {
	if r.State != saltpeter.RunNoTargets {
		return IsRunFailure(r.State)
	}

	noneMatched := int(r.Counts[saltpeter.Unmatched]) == r.Counts.Total()
	isForAllMachines := len(r.Machines) == 0
	return noneMatched && isForAllMachines && r.EndReason != saltpeter.ReasonCanceled
}
