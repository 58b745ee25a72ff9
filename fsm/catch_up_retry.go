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

// hasFailedSiblingCatchUp reports whether the job is still failing on a machine that the retry r leaves out. This
// happens when a machine misses the original run, and then fails in a separate run that makes up for it (a catch-up
// run).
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

// failedInSiblingCatchUp reports whether the failure happened in a sibling of r, which is a retry of a scheduled run. A
// sibling is a late run for the machines that missed the same scheduled run.
//
// Such a failure remains open even if r succeeds. For example, web-1 is unreachable at the scheduled time, and then
// fails in the late run. The retry leaves web-1 out, so its success says nothing about web-1.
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
