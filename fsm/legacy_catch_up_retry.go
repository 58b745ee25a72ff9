package fsm

import "github.com/syscollective/saltpeter/internal/model"

// One scheduled run can be followed by two kinds of run. A retry repeats the job on the machines that failed. A
// catch-up run starts it late on the machines that were unreachable (see catch_up.go). This file calls such runs
// siblings, and handles the cases in which they affect each other in Rules5.

// hasFailedSiblingCatchUp reports whether a catch-up run for the same scheduled time as r has an unresolved failure. A
// catch-up run starts the job late on machines that were unreachable.
//
// The method considers only failures that count against the job. It returns false if r is not a retry.
func (s *state) hasFailedSiblingCatchUp(r *run) (found bool) {
	if r.retryNumber() == 0 {
		return false
	}
	s.eachOpenFailure(r.Job, func(failure openFailure) bool {
		countsAgainstJob := failure.ConfirmedRun != 0
		found = countsAgainstJob && s.failedInSiblingCatchUp(failure, r)
		return !found
	})
	return found
}

// failedInSiblingCatchUp reports whether the failure comes from a sibling of the retry r. A sibling is a catch-up run
// for the same scheduled run, or a retry of that catch-up run. The result is false if r is not a retry.
//
// Even if r succeeds, it doesn't fix such a failure, because r doesn't run on that machine.
func (s *state) failedInSiblingCatchUp(failure openFailure, r *run) bool {
	failedRun, ok := s.runs.Get(failure.LastRun)
	if !ok || r.retryNumber() == 0 {
		return false
	}

	// A retry refers to the scheduled run in Attempt.First, and a catch-up run refers to it in Parent.
	scheduledRunID := r.Attempt.First
	original := s.firstAttemptOf(failedRun)
	isSibling := original.Cause == model.CauseCatchUp && original.Parent == scheduledRunID
	if !isSibling {
		return false
	}

	// Any failure in a retry of the catch-up run counts.
	if failedRun.retryNumber() > 0 {
		return true
	}
	// In the catch-up run itself, a machine that was just unreachable again doesn't count.
	i, isTarget := failedRun.findMachine(failure.Machine)
	return isTarget && failedRun.targetAt(i).State != model.Unreachable
}
