package fsm

import "github.com/syscollective/saltpeter/internal/model"

// Resources limit how many commands run at the same time (see resources.go). This file adapts the existing runs when a
// new configuration changes or removes resources.

// applyResourceChange recomputes the resource usage after the settings have changed, and makes the leader check all
// waiting runs again. old holds the previous settings.
func (a *applier) applyResourceChange(old *model.Settings) {
	if len(old.Resources) == 0 && len(a.s.revision.Settings.Resources) == 0 {
		return
	}
	// New settings can affect existing runs, for example by adding a limit for all jobs.
	a.s.rebuildResourceUsage()
	a.wakeAllWaitingRuns()
}

// wakeAllWaitingRuns makes the leader reexamine all waiting runs. A run is waiting if it still has targets to launch,
// or if its targets have not been chosen yet (RunClaimed).
func (a *applier) wakeAllWaitingRuns() {
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, _ := a.s.runs.Get(num)
		if r.Counts[model.Waiting] > 0 || r.State == model.RunClaimed {
			a.markRunChanged(num)
		}
		return true
	})
}

// endRunsOfRemovedResources cancels a run's waiting targets if both the run's job and one of its resources have been
// removed from the configuration. Without the resource, nothing would limit how many of those targets start at once.
// Call this method after applyResourceChange.
func (a *applier) endRunsOfRemovedResources() {
	// Clusters that haven't activated Rules5 let these runs continue.
	if !a.s.rulesActive(followsResourceChanges) {
		return
	}

	for _, num := range a.s.unfinishedRunNumbers() {
		r, _ := a.s.runs.Get(num)
		if r.State.Final() {
			continue // the run has ended as a result of an earlier iteration
		}
		if j, ok := a.s.jobs.Get(r.Job); ok && j.Active {
			continue // the job is still in the configuration
		}

		for _, resource := range a.s.definitionOfRun(r).Uses {
			if _, exists := a.s.revision.Settings.Resources[resource]; !exists {
				a.cancelWaitingTargets(a.s.mutableRun(num), "the job and its resource "+resource+" were removed")
				break
			}
		}
	}
}

// cancelWaitingTargets cancels the run's targets that have not been launched yet. If the run has no targets yet, it
// cancels the whole run.
func (a *applier) cancelWaitingTargets(r *run, reason string) {
	if r.State == model.RunClaimed {
		r.Text = reason
		r.EndReason = model.ReasonCanceled
		a.finishRun(r, model.RunNoTargets)
		return
	}
	for i := range r.numTargets() {
		if r.targetAt(i).State == model.Waiting {
			a.endTarget(r, i, notStartedResult(model.ReasonCanceled, reason))
		}
	}
	a.finishRunIfDone(r)
}
