package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// partitionMachinesForRetry returns the machines on which to retry r, in target order. It also returns the result
// counts of all other machines, including machines from earlier attempts.
func (s *state) partitionMachinesForRetry(r *run, retryLost bool) (machines []string, others saltpeter.Counts) {
	others = r.Attempt.Before
	if r.State == saltpeter.RunLaunchFailed { // the run never got any targets
		return s.machinesToRetryAfterFailedLaunch(r), others
	}
	for i := range r.numTargets() {
		if t := r.targetAt(i); t.isRetryable(retryLost) && s.ownsUnresolvedFailure(r, t) {
			machines = append(machines, t.machine.Value())
		} else {
			others[s.effectiveTargetState(r, t)]++
		}
	}
	return machines, others
}

// machinesToRetryAfterFailedLaunch returns the machines for a retry of r, a run whose launch failed entirely. Normally
// these are the machines that r was created with.
//
// If the job sets catch_up, newer runs may have handled some of the machines in the meantime. Those machines are left
// out.
func (s *state) machinesToRetryAfterFailedLaunch(r *run) []string {
	if len(r.Machines) == 0 || s.definitionByDigest(r.Digest).job.CatchUp == 0 {
		return r.requestedMachines()
	}
	return slices.DeleteFunc(slices.Clone(r.Machines), func(machine string) bool {
		failure, _ := s.openFailures.Get(openFailure{Job: r.Job, Machine: machine})
		return failure.LastRun != r.Num
	})
}

// hasRetryableTargets reports whether the finished run r has anything to retry.
//
//   - anyRetryable is true if some target failed in a way that allows a retry.
//   - anyOpen is true if one of those failures still needs the retry. Newer runs may have fixed or taken over the rest.
func (s *state) hasRetryableTargets(r *run, retryLost bool) (anyRetryable, anyOpen bool) {
	for i := uint32(0); i < r.numTargets() && !anyOpen; i++ {
		t := r.targetAt(i)
		if !t.isRetryable(retryLost) {
			continue
		}
		if t.isFailure() || !s.rulesActive(CodeRules5) {
			anyRetryable = true
		}
		anyOpen = s.ownsUnresolvedFailure(r, t)
	}
	return anyRetryable, anyOpen
}

// isRetryable reports whether the target has failed and is safe to retry.
//
// A lost target may still be running its command, so a retry could run the command twice. Set retryLost to accept that
// risk. A lost target that has reconnected is never retryable.
func (t *target) isRetryable(retryLost bool) bool {
	switch t.State {
	case saltpeter.Failed, saltpeter.TimedOut, saltpeter.NotStarted, saltpeter.Unreachable, saltpeter.Lost:
		return !t.hasFlag(flagReconnected) && (retryLost || !t.hasFlag(flagAssumed))
	default:
		return false
	}
}
