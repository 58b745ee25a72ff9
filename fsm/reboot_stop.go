package fsm

import "github.com/syscollective/saltpeter/internal/model"

// Maintenance of its job stops a run with "reboot", which is called a rollout. Whatever has a grant finishes, but no
// further command or reboot gets one. The run then fails, so that a rerun on the failed machines continues it.

// findStoppingWindow returns the maintenance that covers r's job. It returns nil unless r is a rollout.
func (s *state) findStoppingWindow(r *run, nowMillis int64) *model.Window {
	if s.definitionOfRun(r).Reboot == nil || !s.stopsRolloutsForMaintenance() {
		return nil
	}
	j, _ := s.jobs.Get(r.Job)
	return s.windows.activeForJob(j.Name, j.Group, nowMillis)
}

// stopRollout cancels r's further batches because of w. It returns the reason in words.
func (a *applier) stopRollout(r *run, w *model.Window) string {
	r.EndReason = model.ReasonRolloutStopped
	r.Text = "stopped for the " + describeWindow(w)
	a.cancelTargetsNotLaunched(r, r.Text)
	return r.Text
}

// failedOnlyByStop reports whether maintenance has stopped r, and nothing else has failed.
func (r *run) failedOnlyByStop() bool {
	if r.EndReason != model.ReasonRolloutStopped {
		return false
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		wasStopped := t.endReason() == model.ReasonCanceled || t.endReason() == model.ReasonRolloutStopped
		if t.isFailure() && !wasStopped {
			return false
		}
	}
	return true
}

// uncoverFailedTurn dates p before the maintenance that has stopped r, if the turn of m's machine has failed. That
// maintenance may last for days, and is no reason to leave a machine down or half updated.
func (a *applier) uncoverFailedTurn(p *problem, r *run, m *machineResult) {
	w := a.s.findStoppingWindow(r, a.env.Millis)
	if w == nil || m.Machine == noMachine || m.Ref.Run != r.Num {
		return
	}
	hasFailed := (m.State == model.Failed || m.State == model.TimedOut || m.State == model.Lost) &&
		r.targetAt(m.Ref.Target).endReason() != model.ReasonRolloutStopped
	if hasFailed && a.s.windows.activeForMachine(m.Machine, a.env.Millis) == nil {
		p.Millis = min(p.Millis, w.FromMillis-1)
	}
}

// skipFollowerOfRollout records that w keeps j from starting after r. As r has succeeded, only a problem of j can show
// that the chain is unfinished. It is reported when w ends, unless j would not have started anyway.
func (a *applier) skipFollowerOfRollout(j *job, r *run, w *model.Window) {
	skip := newSkipForWindow(w)
	skip.Detail += "; due after " + r.ID
	skip.First = a.env.Tick()
	a.recordUnscheduledSkip(j, skip, skip.First)

	isActivePause := func(w *model.Window) bool { return w.Pause && isWindowActive(w, a.env.Millis) }
	if o := a.s.findObstacles(j, model.CauseAfter, isActivePause); o.window != nil || o.shadow {
		return
	}
	a.openMissedProblem(j, &skip, 1)
	p := *j.findProblem(problemMissed, noMachine)
	p.StoppedJob = r.Job
	j.putProblems(p)
}
