package fsm

import "github.com/syscollective/saltpeter"

// applyResourceChange recomputes the resource usage after the settings have changed. New settings can affect existing
// runs, by adding a limit for all jobs or per machine. It also makes the leader check all waiting runs again.
func (a *applier) applyResourceChange(old *saltpeter.Settings) {
	if len(old.Resources) == 0 && len(a.s.revision.Settings.Resources) == 0 {
		return
	}
	a.s.rebuildResourceUsage()
	a.wakeAllWaitingRuns()
}

// wakeAllWaitingRuns makes the leader check every waiting run again. A run is waiting if it has targets that are not
// launched, or no targets yet.
func (a *applier) wakeAllWaitingRuns() {
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		r, _ := a.s.runs.Get(num)
		if r.Counts[saltpeter.Waiting] > 0 || r.State == saltpeter.RunClaimed {
			a.markRunChanged(num)
		}
		return true
	})
}

// endRunsOfRemovedResources handles runs whose job and resource were both removed from the configuration. Nothing would
// limit these runs any more, so it cancels their waiting targets.
//
// It must be called after applyResourceChange. It does nothing before the Rules5 upgrade.
func (a *applier) endRunsOfRemovedResources() {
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
