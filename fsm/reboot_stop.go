package fsm

import "github.com/syscollective/saltpeter"

// Maintenance of its job stops a run with "reboot", which is called a rollout. Whatever has a grant finishes, but no
// further command or reboot gets one. The run then fails, so that a rerun on the failed machines continues it.

// findStoppingWindow returns the maintenance that covers r's job. It returns nil unless r is a rollout.
func (a *applier) findStoppingWindow(r *run) *saltpeter.Window {
	if a.s.definitionOfRun(r).Reboot == nil || !a.s.stopsRolloutsForMaintenance() {
		return nil
	}
	j, _ := a.s.jobs.Get(r.Job)
	return a.s.windows.activeForJob(j.Name, j.Group, a.env.Millis)
}

// stopRollout cancels r's further batches because of w. It returns the reason in words.
func (a *applier) stopRollout(r *run, w *saltpeter.Window) string {
	r.EndReason = saltpeter.ReasonRolloutStopped
	r.Text = "stopped for the " + describeWindow(w)
	a.cancelTargetsNotLaunched(r, r.Text)
	return r.Text
}

// failedOnlyByStop reports whether maintenance has stopped r, and no command or reboot has failed.
func (r *run) failedOnlyByStop() bool {
	if r.EndReason != saltpeter.ReasonRolloutStopped {
		return false
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		wasStopped := t.endReason() == saltpeter.ReasonCanceled || t.endReason() == saltpeter.ReasonNotRebooted
		if t.isFailure() && t.Batch != noBatch && !wasStopped {
			return false
		}
	}
	return true
}
