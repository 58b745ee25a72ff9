package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A machine that was assumed lost can still report its real result, even after its run has been retried on other
// machines. A retry's outcome includes the results of the earlier attempts, which it counts in Attempt.EarlierCounts.
// So a late result must also be passed on to the retries.

// propagateLateResultToRetries is called when a machine reports its result for run r late. It corrects the machine
// counts and the outcome of each retry of r. i is the machine's index in r, and oldState is the machine's state before
// the report.
func (a *applier) propagateLateResultToRetries(r *run, i uint32, oldState model.TargetState) {
	machine := r.targetAt(i).machineName()
	newState := r.targetAt(i).State

	for retry := a.s.mutableRetryOf(r); retry != nil; retry = a.s.mutableRetryOf(retry) {
		// Stop at the first retry that doesn't count the old result. A retry for this machine has a result of its own.
		if retry.Attempt.EarlierCounts[oldState] == 0 || slices.Contains(retry.requestedMachines(), machine) {
			return
		}
		// If another run has succeeded on the machine, that is already counted.
		if a.s.failuresOf(retry).isFixed(machine) && retry.State != model.RunOK {
			return
		}
		if newState == model.OK && !a.s.usesStarts() {
			a.s.clearInheritedFailure(retry, machine)
		}

		attempt := retry.mutableAttempt()
		attempt.EarlierCounts[oldState]--
		attempt.EarlierCounts[newState]++
		a.markRunChanged(retry.Num)
		if retry.State.Final() && retry.State != model.RunLaunchFailed {
			a.recomputeOutcome(retry)
		}
	}
}

// mutableRetryOf returns the run that retried r, for modification. It returns nil if there is none.
func (s *state) mutableRetryOf(r *run) *run {
	if r.Attempt == nil || r.Attempt.Next == "" {
		return nil
	}
	retry := s.mutableRun(s.runs.runNumByID(r.Attempt.Next))
	if retry == nil || retry.Attempt == nil {
		return nil
	}
	return retry
}
