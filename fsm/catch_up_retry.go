package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// One scheduled run can be followed by two kinds of run. A retry repeats the job on the machines that failed. A
// catch-up run starts it late on the machines that were unreachable (see catch_up.go). This file calls such runs
// siblings, and handles the cases in which they affect each other.

// catchUpBlocksRetry reports whether a retry of r would collide with an unfinished catch-up run on a machine where r
// failed. A catch-up run is a late run on machines that missed the scheduled one.
func (s *state) catchUpBlocksRetry(r *run) (found bool) {
	// Clusters that haven't activated Rules5 have no catch-up runs.
	if !s.rulesActive(CodeRules5) {
		return false
	}

	lastFailedInRun := func(machine string) bool {
		failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		return failure.LastRun == r.Num
	}
	s.eachActiveRun(r.Job, func(other *run) bool {
		found = other.Cause == saltpeter.CauseCatchUp && !other.State.Final() &&
			slices.ContainsFunc(other.Machines, lastFailedInRun)
		return !found
	})
	return found
}

// hasFailedSiblingCatchUp reports whether the job has an unresolved failure from a catch-up run, on a machine that is
// not part of the retry r. A catch-up run executes the job late on machines that missed the original run.
func (s *state) hasFailedSiblingCatchUp(r *run) (found bool) {
	if r.retryNumber() == 0 {
		return false
	}
	s.eachOpenFailure(r.Job, func(failure openFailure) bool {
		found = failure.ConfirmedRun != 0 && s.failedInSiblingCatchUp(failure, r)
		return !found
	})
	return found
}

// failedInSiblingCatchUp reports whether r is a retry of a scheduled run, and the failure happened in a catch-up for
// that same scheduled run. A catch-up runs the job late on machines that were unreachable.
//
// Such a failure stays unresolved even if r succeeds, because the retry leaves those machines out.
func (s *state) failedInSiblingCatchUp(failure openFailure, r *run) bool {
	failedRun, ok := s.runs.Get(failure.LastRun)
	if !ok || r.retryNumber() == 0 {
		return false
	}
	first := s.firstAttemptOf(failedRun)
	isSibling := first.Cause == saltpeter.CauseCatchUp && first.Parent == r.Attempt.First
	if !isSibling {
		return false
	}

	// Any failure in a retry of the catch-up run counts.
	if failedRun.retryNumber() > 0 {
		return true
	}
	// In the catch-up run itself, a machine that was just unreachable again doesn't count.
	i, isTarget := failedRun.findMachine(failure.Machine)
	return isTarget && failedRun.targetAt(i).State != saltpeter.Unreachable
}
