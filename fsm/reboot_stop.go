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

// failedOnlyByStop reports whether maintenance has stopped r, and nothing else has failed.
func (r *run) failedOnlyByStop() bool {
	if r.EndReason != saltpeter.ReasonRolloutStopped {
		return false
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		wasStopped := t.endReason() == saltpeter.ReasonCanceled || t.endReason() == saltpeter.ReasonRolloutStopped
		if t.isFailure() && !wasStopped {
			return false
		}
	}
	return true
}

// uncoverFailedReboot dates p before the maintenance that has stopped r, if r has lost m's machine or has not brought
// it back. That maintenance may last for days, and is no reason to leave a machine down.
func (a *applier) uncoverFailedReboot(p *problem, r *run, m *machineResult) {
	w := a.findStoppingWindow(r)
	if w == nil || m.Machine == noMachine || m.Ref.Run != r.Num {
		return
	}
	isLeftDown := m.State == saltpeter.Lost || r.targetAt(m.Ref.Target).endReason() == saltpeter.ReasonRebootFailed
	if isLeftDown && a.s.windows.activeForMachine(m.Machine, a.env.Millis) == nil {
		p.Millis = min(p.Millis, w.FromMillis-1)
	}
}
