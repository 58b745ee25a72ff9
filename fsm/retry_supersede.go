package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A newer run that does all of a job's work supersedes the retries of older runs: it makes them unnecessary. Depending
// on how far a retry has got, one of these functions handles that:
//
//   - The retry is about to be scheduled: supersedingRun looks for such a run.
//   - It is scheduled: cancelSupersededRetries cancels it when such a run appears.
//   - It is due: manualRunMaySupersedeRetry tells whether to wait, because a manual run may turn out to be such a run.
//   - It is running: preemptOlderRetries cancels it on the machines where it has yet to start.
//
// Rules3 and Rules5 are versions of the state machine's rules. Until a cluster activates one, it keeps the older
// behavior, so that old and new nodes reach the same state.

// supersedesRetries reports whether the run r makes it unnecessary to retry older runs of the same job. That is the
// case if r does all of the job's work and is not itself a retry.
func (s *state) supersedesRetries(r *run) bool {
	// In clusters that haven't activated Rules3, every run does. A job then has at most one scheduled retry.
	if !s.rulesActive(keepsRetriesPerRun) {
		return true
	}
	return s.isFullRunOfJob(r) && r.retryNumber() == 0
}

// supersedingRun returns a newer run of j that makes a retry of r unnecessary, or nil.
func (s *state) supersedingRun(j *job, r *run) *run {
	for _, num := range slices.Backward(j.Runs) { // newest first
		newer, ok := s.runs.Get(num)
		if !ok || num <= r.Num {
			return nil
		}
		// If the newer run skipped busy machines, r may still have to retry those. Clusters that haven't activated
		// Rules5 don't check this.
		skippedBusyMachines := newer.Counts[model.Overlapping] > 0
		if skippedBusyMachines && s.rulesActive(findsFullRunsByTargets) {
			continue
		}
		if s.supersedesRetries(newer) {
			return newer
		}
	}
	return nil
}

// cancelSupersededRetries cancels the scheduled retries of j's older runs, if the newer run makes them unnecessary.
func (a *applier) cancelSupersededRetries(j *job, newer *run) {
	if !a.s.rulesActive(keepsRetriesPerRun) {
		a.cancelRetryOfLastRunLegacy(j, newer)
		return
	}
	if !a.s.supersedesRetries(newer) {
		return
	}
	for _, num := range a.s.runsAwaitingRetry(j.Name) {
		if num < newer.Num {
			a.cancelRetry(a.s.mutableRun(num), supersededRetryMessage(newer))
		}
	}
}

// manualRunMaySupersedeRetry reports whether a newer manual run might make it unnecessary to retry r. It considers only
// manual runs whose machines have not been selected yet.
func (s *state) manualRunMaySupersedeRetry(r *run) (found bool) {
	// Clusters that haven't activated Rules5 decide this as soon as the manual run is created.
	if !s.rulesActive(findsFullRunsByTargets) {
		return false
	}

	// A run on named machines does all of the job's work only if enough of them are available. That is unknown until
	// the run has its targets.
	s.eachActiveRun(r.Job, func(other *run) bool {
		isNewerFirstAttempt := other.Num > r.Num && other.retryNumber() == 0
		namesMachines := len(other.Machines) > 0
		awaitsTargets := other.State == model.RunClaimed
		found = isNewerFirstAttempt && namesMachines && awaitsTargets && s.isRequestedAsFullRun(other)
		return !found
	})
	return found
}

// preemptOlderRetries cancels a job's older retries on the given machines, so that a newer run can take their place.
// The newer run has priority because a retry may have outdated parameters. A retry continues on any machine where it
// has already started.
func (a *applier) preemptOlderRetries(newer *run, machines []string) {
	// Clusters that haven't activated Rules5 let these targets start.
	if !a.s.rulesActive(prefersNewerRunsToRetries) {
		return
	}
	if len(newer.Machines) > 0 || newer.retryNumber() > 0 {
		return // a run on named machines has no priority, and neither has another retry
	}

	var olderRetries []uint64
	a.s.eachActiveRun(newer.Job, func(r *run) bool {
		if r.Num >= newer.Num {
			return false
		}
		if r.retryNumber() > 0 && r.State == model.RunRunning {
			olderRetries = append(olderRetries, r.Num)
		}
		return true
	})

	for _, num := range olderRetries {
		retry := a.s.mutableRun(num)
		for _, machine := range machines {
			if retry.isRetryWaitingToStartOn(machine) {
				i, _ := retry.findMachine(machine)
				a.endTarget(retry, i, notStartedResult(model.ReasonCanceled, supersededRetryMessage(newer)))
			}
		}
		a.finishRunIfDone(retry)
	}
}

// isRetryWaitingToStartOn reports whether r is a retry that is still waiting for permission to start on the given
// machine.
func (r *run) isRetryWaitingToStartOn(machine string) bool {
	i, ok := r.findMachine(machine)
	if !ok || r.retryNumber() <= 0 {
		return false
	}
	state := r.targetAt(i).State
	return state == model.Waiting || state == model.Launched
}

// supersededRetryMessage returns the text that tells users which newer run made a retry unnecessary.
func supersededRetryMessage(newer *run) string {
	isScheduled := newer.Tick != 0
	if isScheduled {
		return "the next start came first: " + newer.ID
	}
	return "another start came first: " + newer.ID
}

// cancelRetryOfLastRunLegacy cancels the pending retry of the job's last run. It is used only until the cluster is
// upgraded to Rules3. After that, cancelSupersededRetries is used instead.
func (a *applier) cancelRetryOfLastRunLegacy(j *job, newer *run) {
	if len(j.Runs) == 0 {
		return
	}
	// Before Rules3, every new run cancels the pending retry, so no earlier run can still have one.
	lastNum := j.Runs[len(j.Runs)-1] // newer has not been added to j.Runs yet
	if last, ok := a.s.runs.Get(lastNum); ok && last.awaitsRetry() {
		a.cancelRetry(a.s.mutableRun(lastNum), supersededRetryMessage(newer))
	}
}
