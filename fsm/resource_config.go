package fsm

import "github.com/syscollective/saltpeter"

// Resources limit how many commands run at the same time (see resources.go). This file adapts the existing runs when a
// new configuration changes or removes resources.

// applyResourceChange recomputes the resource usage after the settings have changed, and makes the leader check all
// waiting runs again. old holds the previous settings.
func (a *applier) applyResourceChange(old *saltpeter.Settings) {
	if len(old.Resources) == 0 && len(a.s.revision.Settings.Resources) == 0 {
		return
	}
	// New settings can affect existing runs, for example by adding a limit for all jobs.
	a.s.rebuildResourceUsage()
	a.wakeAllWaitingRuns()
}

// wakeAllWaitingRuns makes the leader check again each run that still has machines to launch, or has no targets yet.
func (a *applier) wakeAllWaitingRuns() {
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, _ := a.s.runs.Get(num)
		if r.Counts[saltpeter.Waiting] > 0 || r.State == saltpeter.RunClaimed {
			a.markRunChanged(num)
		}
		return true
	})
}

// endRunsOfRemovedResources cancels the waiting targets of a run if both its job and one of its resources were removed
// from the configuration. Nothing would limit such a run any more. Call it after applyResourceChange.
func (a *applier) endRunsOfRemovedResources() {
	// Clusters that haven't activated Rules5 let these runs continue.
	if !a.s.rulesActive(CodeRules5) {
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

		for _, resource := range a.s.definitionByDigest(r.Digest).job.Uses {
			if _, exists := a.s.revision.Settings.Resources[resource]; !exists {
				a.cancelWaitingTargets(a.s.mutableRun(num), "the job and its resource "+resource+" were removed")
				break
			}
		}
	}
}

// cancelWaitingTargets ends the targets of r that have not been launched, or the whole run if it has no targets yet.
// Launched targets are not affected.
func (a *applier) cancelWaitingTargets(r *run, reason string) {
	if r.State == saltpeter.RunClaimed {
		r.Text = reason
		r.EndReason = saltpeter.ReasonCanceled
		a.finishRun(r, saltpeter.RunNoTargets)
		return
	}
	for i := range r.numTargets() {
		if r.targetAt(i).State == saltpeter.Waiting {
			a.endTarget(r, i, notStartedResult(saltpeter.ReasonCanceled, reason))
		}
	}
	a.finishRunIfDone(r)
}
