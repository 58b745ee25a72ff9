package index

import "github.com/syscollective/saltpeter"

// IsFailure reports whether a machine's state in a run counts as a failure. Unfinished, skipped and killed machines
// don't count.
func IsFailure(s saltpeter.TargetState) bool {
	return s.Final() && s != saltpeter.OK && s != saltpeter.Killed && !s.IsSkipped()
}

// IsFailureInRun reports whether a machine with state s counts as a failure in run r. Unlike [IsFailure], it takes into
// account how the run treats killed and unreachable machines.
func IsFailureInRun(r *saltpeter.Run, s saltpeter.TargetState) bool {
	if s == saltpeter.Killed {
		// Killing only some machines makes a run fail, and the killed machines are then its failures.
		return r.State == saltpeter.RunFailed
	}
	if s == saltpeter.Unreachable && r.Ignored != 0 {
		return false // the run ignores its unreachable machines
	}
	return IsFailure(s)
}

// IsRunFailure reports whether s is the state of a failed run, including a failed launch. It returns false for
// RunNoTargets, although such a run can be a failure. Use [IsJobFailure] to cover that case too.
func IsRunFailure(s saltpeter.RunState) bool {
	return s == saltpeter.RunFailed || s == saltpeter.RunLaunchFailed
}

// IsJobFailure reports whether r counts as a failure of its job: either r failed, or the job's targets matched no
// machine. Killed, canceled and skipped runs don't count.
func IsJobFailure(r *saltpeter.Run) bool {
	if r.State != saltpeter.RunNoTargets {
		return IsRunFailure(r.State)
	}

	// The run started on no machine. That is no failure if the machines were only busy or in maintenance.
	noneMatched := int(r.Counts[saltpeter.Unmatched]) == r.Counts.Total()
	isForAllMachines := len(r.Machines) == 0
	return noneMatched && isForAllMachines && r.EndReason != saltpeter.ReasonCanceled
}
