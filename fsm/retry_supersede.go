package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// supersedingRun returns a newer run that makes retrying r unnecessary, or nil. Since the Rules3 upgrade, only the
// first attempt of a full run qualifies.
func (s *state) supersedingRun(j *job, r *run) *run {
	for _, num := range slices.Backward(j.Runs) {
		newer, ok := s.runs.Get(num)
		if !ok || num <= r.Num {
			return nil
		}
		if newer.Counts[saltpeter.Overlapping] > 0 && s.rulesActive(CodeRules5) {
			continue // the newer run skipped busy machines, which r may still have to retry
		}
		if !s.rulesActive(CodeRules3) || (s.isFullRunOfJob(newer) && newer.retryNumber() == 0) {
			return newer
		}
	}
	return nil
}

// cancelSupersededRetries cancels j's scheduled retries if the newer run makes them unnecessary.
//
// Since the Rules3 upgrade, only the first attempt of a full run has this effect. Before the upgrade, every new run
// does, so a job has at most one scheduled retry.
func (a *applier) cancelSupersededRetries(j *job, newer *run) {
	if a.s.rulesActive(CodeRules3) {
		if a.s.isFullRunOfJob(newer) && newer.retryNumber() == 0 {
			for _, num := range a.s.runsAwaitingRetry(j.Name) {
				if num < newer.Num {
					a.cancelRetry(a.s.mutableRun(num), supersededRetryMessage(newer))
				}
			}
		}
		return
	}
	if len(j.Runs) == 0 {
		return
	}
	last := j.Runs[len(j.Runs)-1]
	if r, ok := a.s.runs.Get(last); ok && r.awaitsRetry() {
		a.cancelRetry(a.s.mutableRun(last), supersededRetryMessage(newer))
	}
}

// manualRunMaySupersede reports whether a newer manual run may replace the retry of r, once it has its targets. That
// depends on how many of its machines turn out to be available. Before the Rules5 upgrade, the result is false.
func (s *state) manualRunMaySupersede(r *run) (found bool) {
	if !s.rulesActive(CodeRules5) {
		return false
	}
	s.eachActiveRun(r.Job, func(other *run) bool {
		isUnresolved := other.State == saltpeter.RunClaimed && len(other.Machines) > 0
		found = other.Num > r.Num && isUnresolved && other.retryNumber() == 0 && s.isRequestedAsFullRun(other)
		return !found
	})
	return found
}

// endSupersededRetries makes older retries give way to a newer full run on the given machines. It cancels only targets
// that have yet to start. A retry may have outdated parameters, so the newer run takes priority.
//
// It does nothing before the Rules5 upgrade.
func (a *applier) endSupersededRetries(newer *run, machines []string) {
	if !a.s.rulesActive(CodeRules5) || len(newer.Machines) > 0 || newer.retryNumber() > 0 {
		return
	}
	var retries []uint64
	a.s.eachActiveRun(newer.Job, func(r *run) bool {
		if r.Num < newer.Num && r.retryNumber() > 0 && r.State == saltpeter.RunRunning {
			retries = append(retries, r.Num)
		}
		return r.Num < newer.Num
	})
	for _, num := range retries {
		r := a.s.mutableRun(num)
		for _, machine := range machines {
			if r.isRetryWaitingToStartOn(machine) {
				i, _ := r.findMachine(machine)
				a.endTarget(r, i, notStartedResult(saltpeter.ReasonCanceled, supersededRetryMessage(newer)))
			}
		}
		a.finishRunIfDone(r)
	}
}

// isRetryWaitingToStartOn reports whether r is a retry that has yet to get permission to start on the given machine.
func (r *run) isRetryWaitingToStartOn(machine string) bool {
	i, ok := r.findMachine(machine)
	if !ok || r.retryNumber() <= 0 {
		return false
	}
	state := r.targetAt(i).State
	return state == saltpeter.Waiting || state == saltpeter.Launched
}

func supersededRetryMessage(r *run) string {
	if r.Tick != 0 {
		return "the next start came first: " + r.ID
	}
	return "another start came first: " + r.ID
}
