package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// This file decides on which machines a failed run is retried. A machine must meet two conditions:
//
//   - Its result allows a retry (isRetryable).
//   - No newer start has run there, or is doing so when the retry is due (see start_order.go).

// runFailures reports what has become of one run's failures.
type runFailures interface {
	// isUnresolved reports whether the run has failed on the machine, and no newer run has a result there.
	isUnresolved(machine string) bool
	// isTakenOver reports whether the retry is due, and a newer run is in progress on the machine.
	isTakenOver(machine string) bool
	// isFixed reports whether a newer run has made up for a failure on the machine.
	isFixed(machine string) bool
}

func (s *state) failuresOf(r *run) runFailures {
	if !s.usesStarts() {
		return legacyFailures{s, r}
	}
	return s.startsAfter(r)
}

func needsRetry(failures runFailures, machine string) bool {
	return failures.isUnresolved(machine) && !failures.isTakenOver(machine)
}

func (r *run) hasUnresolvedFailure(failures runFailures) bool {
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.isFailure() && failures.isUnresolved(t.machineName()) {
			return true
		}
	}
	return false
}

// partitionMachinesForRetry splits a run's machines into those to retry and the rest. Machines in the Lost state are
// retried only if retryLost is true.
//
// It returns the names of the machines to retry, in their original order. For the rest, it returns a count per outcome.
// The counts include machines from earlier attempts.
func (s *state) partitionMachinesForRetry(r *run, retryLost bool) (machines []string, others model.Counts) {
	// Start with the machines that earlier attempts did not pass on to r.
	others = r.Attempt.EarlierCounts
	if r.State == model.RunLaunchFailed { // the run never got any targets
		return s.machinesToRetryAfterFailedLaunch(r), others
	}

	failures := s.failuresOf(r)
	for i := range r.numTargets() {
		switch t := r.targetAt(i); {
		case t.isRetryable(retryLost) && needsRetry(failures, t.machineName()):
			machines = append(machines, t.machineName())
		case t.isFailure() && failures.isFixed(t.machineName()):
			others[model.OK]++
		default:
			others[t.State]++
		}
	}
	return machines, others
}

// machinesToRetryAfterFailedLaunch returns the machines on which to retry r, a run that could not be launched at all.
func (s *state) machinesToRetryAfterFailedLaunch(r *run) []string {
	// A retry on all machines leaves out the covered ones once it knows its targets.
	isForAllMachines := len(r.Machines) == 0
	ignoresNewerRuns := !s.usesStarts() && s.definitionOfRun(r).CatchUp == 0
	if isForAllMachines || ignoresNewerRuns {
		return r.requestedMachines()
	}

	failures := s.failuresOf(r)
	isCovered := func(machine string) bool {
		return !needsRetry(failures, machine) || !s.rulesActive(tracksFailuresByMachine)
	}
	return slices.DeleteFunc(slices.Clone(r.Machines), isCovered)
}

// hasRetryableTargets reports whether a finished run has anything to retry.
//
// anyRetryable is true if a target failed in a way that allows a retry. anyLeftToRetry is true if a retryable target
// still needs one: no other run has fixed the failure or taken it over. The search stops as soon as anyLeftToRetry is
// true.
func (s *state) hasRetryableTargets(r *run, retryLost bool) (anyRetryable, anyLeftToRetry bool) {
	failures := s.failuresOf(r)
	for i := range r.numTargets() {
		t := r.targetAt(i)
		if !t.isRetryable(retryLost) {
			continue
		}
		// A retryable target is no failure if a user requested a machine that the job doesn't match. The rules version
		// Rules5 introduced this exception, so it applies only once the cluster has activated that version.
		countsAsFailure := t.isFailure() || !s.rulesActive(ignoresUnmatchedInRetries)
		if countsAsFailure {
			anyRetryable = true
		}
		if needsRetry(failures, t.machineName()) {
			return anyRetryable, true
		}
	}
	return anyRetryable, false
}

// isRetryable reports whether the target has failed and is safe to retry. A machine that stopped responding may still
// be running the command, so it is retried only if retryLost is true.
func (t *target) isRetryable(retryLost bool) bool {
	switch t.State {
	case model.Failed, model.TimedOut, model.NotStarted, model.Unreachable, model.Lost:
		if t.hasFlag(flagReconnected) {
			return false // the machine is back, and the command is still running
		}
		mayBeRunning := t.hasFlag(flagAssumed) // the machine reported no result, so the leader inferred one
		return retryLost || !mayBeRunning
	default:
		return false
	}
}

// stateForSkippedTarget returns the state to record when the run r skips a machine. This is normally the skipState
// argument. However, skipping a machine that r was supposed to retry counts as a failure, so the result is then
// NotStarted.
func (s *state) stateForSkippedTarget(r *run, machine string, skipState model.TargetState) model.TargetState {
	// A retry must not clear a failure merely by skipping the failed machine, or a machine that was to replace it.
	// Clusters that haven't activated Rules5 allow that.
	if s.rulesActive(failsSkippedRetries) && (r.mayRetryOnOtherMachines() || s.isRetryForFailureOn(r, machine)) {
		return model.NotStarted
	}
	return skipState
}

// isRetryForFailureOn reports whether r is the retry that is meant to fix the job's failure on the given machine.
func (s *state) isRetryForFailureOn(r *run, machine string) bool {
	if r.retryNumber() == 0 || len(r.requestedMachines()) == 0 {
		return false
	}
	if !s.usesStarts() {
		return s.isRetryForFailureOnLegacy(r, machine)
	}
	j, _ := s.jobs.Get(r.Job)
	st := j.startOf(r.Num)
	return st != nil && st.resultOn(machine) != nil && !j.isRepaired(st, machine)
}
