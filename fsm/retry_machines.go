package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// This file decides on which machines a failed run is retried. A machine must meet two conditions:
//
//   - Its result allows a retry (isRetryable).
//   - The run is still responsible for the failure there (isResponsibleForFailure). It no longer is once a newer run
//     has succeeded on the machine, has failed there too, or has taken the failure over (see open_failures.go).

// partitionMachinesForRetry splits a run's machines into those to retry and the rest. Machines in the Lost state are
// retried only if retryLost is true.
//
// It returns the names of the machines to retry, in their original order. For the rest, it returns a count per outcome.
// The counts include machines from earlier attempts.
func (s *state) partitionMachinesForRetry(r *run, retryLost bool) (machines []string, others saltpeter.Counts) {
	// Start with the machines that earlier attempts did not pass on to r.
	others = r.Attempt.Before
	if r.State == saltpeter.RunLaunchFailed { // the run never got any targets
		return s.machinesToRetryAfterFailedLaunch(r), others
	}

	for i := range r.numTargets() {
		t := r.targetAt(i)
		if t.isRetryable(retryLost) && s.isResponsibleForFailure(r, t) {
			machines = append(machines, t.machine.Value())
		} else {
			others[s.effectiveTargetState(r, t)]++
		}
	}
	return machines, others
}

// machinesToRetryAfterFailedLaunch returns the machines on which to retry r, a run that could not be launched at all.
func (s *state) machinesToRetryAfterFailedLaunch(r *run) []string {
	isForAllMachines := len(r.Machines) == 0
	if isForAllMachines || s.definitionByDigest(r.Digest).job.CatchUp == 0 {
		return r.requestedMachines()
	}

	// With the catch_up setting, newer runs may have handled some of the machines in the meantime.
	isHandledByOtherRun := func(machine string) bool {
		failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		return failure.LastRun != r.Num // LastRun is the run that is responsible, or 0 if no failure is open
	}
	return slices.DeleteFunc(slices.Clone(r.Machines), isHandledByOtherRun)
}

// hasRetryableTargets reports whether a finished run has anything to retry.
//
// anyRetryable is true if a target failed in a way that allows a retry. anyLeftToRetry is true if a retryable target
// still needs one: no other run has fixed the failure or taken it over. The search stops as soon as anyLeftToRetry is
// true.
func (s *state) hasRetryableTargets(r *run, retryLost bool) (anyRetryable, anyLeftToRetry bool) {
	for i := range r.numTargets() {
		t := r.targetAt(i)
		if !t.isRetryable(retryLost) {
			continue
		}
		// A retryable target is no failure if a user requested a machine that the job doesn't match. The rules version
		// Rules5 introduced this exception, so it applies only once the cluster has activated that version.
		countsAsFailure := t.isFailure() || !s.rulesActive(CodeRules5)
		if countsAsFailure {
			anyRetryable = true
		}
		if s.isResponsibleForFailure(r, t) {
			return anyRetryable, true
		}
	}
	return anyRetryable, false
}

// isRetryable reports whether the target has failed and is safe to retry. A machine that stopped responding may still
// be running the command, so it is retried only if retryLost is true.
func (t *target) isRetryable(retryLost bool) bool {
	switch t.State {
	case saltpeter.Failed, saltpeter.TimedOut, saltpeter.NotStarted, saltpeter.Unreachable, saltpeter.Lost:
		if t.hasFlag(flagReconnected) {
			return false // the machine is back, and the command is still running
		}
		mayBeRunning := t.hasFlag(flagAssumed) // the machine reported no result, so the leader inferred one
		return retryLost || !mayBeRunning
	default:
		return false
	}
}
