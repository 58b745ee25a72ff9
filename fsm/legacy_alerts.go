package fsm

import "github.com/syscollective/saltpeter/internal/model"

// Before Rules6, a job had one alert, which was raised or ended when a run finished.

// updateJobAlertLegacy raises the job's alert if the run failed, and ends the alert if the run succeeded. Clusters with
// newer state machine rules use updateJobHealth instead.
//
// It is called when the run finishes, and again if a late result changes the outcome. alreadyFailed is true if the
// previous outcome was a failure.
func (a *applier) updateJobAlertLegacy(r *run, alreadyFailed bool) {
	j := a.s.mutableJob(r.Job)
	if j == nil || !j.Active {
		return
	}
	// Clusters that haven't activated Rules2 have no job alerts.
	if !a.s.rulesActive(CodeRules2) {
		return
	}
	// Only the run that is shown as the job's status affects the alert, and only if no retry follows it.
	hasRetry := r.HasRetry()
	if j.StatusRun != r.Num || hasRetry {
		return
	}

	event := model.Event{Run: r.ID, Ref: model.TargetRef{Run: r.Num}, Text: r.Text}
	switch {
	case r.State == model.RunOK:
		j.FailureStreak = 0
		a.updateAlertAfterSuccess(j, r, event)
	case countsAsJobFailure(r):
		a.recordFailureAndAlert(j, r, alreadyFailed, event)
	}
}

// recordFailureAndAlert handles a failed run that will not be retried. It increments the job's count of consecutive
// failures, and raises an alert. Set alreadyFailed if the run has been counted before, so that it isn't counted twice.
func (a *applier) recordFailureAndAlert(j *job, r *run, alreadyFailed bool, event model.Event) {
	// A run that a restore or recovery ends doesn't extend a streak. A restore keeps the cluster's current streak,
	// which may already include that run.
	mayBeCounted := a.changingEpoch && j.FailureStreak > 0 && a.s.rulesActive(CodeRules5)
	if !alreadyFailed && !mayBeCounted {
		j.FailureStreak++
	}

	failedMillis := a.s.firstFailureMillis(r)
	if a.s.failedOnlyUnderMaintenance(r, failedMillis, a.env.Millis) {
		return
	}

	// The alert says how many machines succeeded (OK), out of how many (Counted). It leaves out the skipped machines,
	// and the unreachable ones that the job tolerates (Ignored).
	allAttempts := r.CumulativeCounts()
	event.OKCount = int(allAttempts[model.OK])
	event.Counted = allAttempts.Counted() - r.IgnoredUnreachable
	event.Code = j.FailureStreak // in this kind of alert, Code holds the number of consecutive failures
	a.raiseAlertForFailureAt(j, model.AlertFailed, event, failedMillis)
}

// firstFailureMillis returns the time at which the first attempt of the run r ended, or anyTime if that is unknown.
//
// Alerts use this as the time of the failure, even though they are raised only after the last retry. That way,
// maintenance that begins between two attempts doesn't suppress the alert.
func (s *state) firstFailureMillis(r *run) int64 {
	// Clusters that haven't activated Rules5 ignore when the failure happened.
	if !s.rulesActive(CodeRules5) || r.Attempt == nil {
		return anyTime
	}
	if first := s.runs.findByID(r.Attempt.First); first != nil {
		return first.EndedMillis
	}
	return anyTime
}

// failedOnlyUnderMaintenance reports whether all of the run's failed machines are under maintenance. The maintenance
// must have begun by the time of the failure (failedMillis), and must still be active at nowMillis.
func (s *state) failedOnlyUnderMaintenance(r *run, failedMillis, nowMillis int64) bool {
	// The loop below sees only r's own machines, so give up if others failed in an earlier attempt.
	allAttempts := r.CumulativeCounts()
	failedInAllAttempts := allAttempts.Counted() - int(allAttempts[model.OK])
	failedInThisAttempt := r.Counts.Counted() - int(r.Counts[model.OK])
	if failedInAllAttempts != failedInThisAttempt {
		return false
	}

	anyFailed := false
	for i := range r.numTargets() {
		t := r.targetAt(i)
		if t.State == model.OK || t.State.IsSkipped() {
			continue
		}
		w := s.windows.activeForMachine(t.machineName(), nowMillis)
		if !windowCoversFailure(w, failedMillis) {
			return false
		}
		anyFailed = true
	}
	return anyFailed
}

// raiseAlert raises an alert for j, unless something suppresses it, such as maintenance that is active now.
func (a *applier) raiseAlert(j *job, kind model.AlertKind, e model.Event) {
	a.raiseAlertForFailureAt(j, kind, e, anyTime)
}

// raiseAlertForFailureAt raises an alert about a failure of j that happened at failedMillis. The alert may be
// suppressed, for example by maintenance that had already begun at that time.
func (a *applier) raiseAlertForFailureAt(j *job, kind model.AlertKind, e model.Event, failedMillis int64) {
	def := a.s.definitionByDigest(j.Digest).job
	// Runs that end because of a restore or recovery raise no alerts.
	if a.changingEpoch || !a.s.shouldRaiseAlert(j, def, kind, failedMillis, a.env.Millis) {
		return
	}

	e.Type = model.EventAlertRaised
	e.Job = j.Name
	e.Group = j.Group
	e.State = string(kind)
	e.Channels = def.Notify
	e.SinceMillis = a.env.Millis
	a.emitAlertEvent(e)

	j.Alert = &model.Alert{
		Kind: kind, Run: e.Run, Text: sanitizeEventText(e.Text), Millis: a.env.Millis, Channels: def.Notify,
	}
}

// shouldRaiseAlert reports whether to raise an alert of the given kind for j at nowMillis. failedMillis is when the
// failure happened.
func (s *state) shouldRaiseAlert(
	j *job, def *model.Job, kind model.AlertKind, failedMillis, nowMillis int64,
) bool {
	hasChannels := len(def.Notify) > 0
	alreadyRaised := j.Alert != nil && j.Alert.Kind == kind
	markedAsKnownByUser := j.KnownFailure != nil
	if !hasChannels || alreadyRaised || markedAsKnownByUser {
		return false
	}

	// Wait for notify_after failures in a row. An alert about a late job doesn't wait.
	if kind != model.AlertLate && j.FailureStreak < def.NotifyAfter {
		return false
	}

	// Maintenance suppresses the alert, unless it began after the failure.
	w := s.windows.activeForJob(j.Name, j.Group, nowMillis)
	return !windowCoversFailure(w, failedMillis)
}

// endAlert ends j's alert, if it has one, and notifies the channels that received it.
func (a *applier) endAlert(j *job, e model.Event) {
	alert := j.Alert
	if alert == nil {
		return
	}

	e.Type = model.EventAlertEnded
	e.Job = j.Name
	e.Group = j.Group
	e.State = string(alert.Kind)
	e.Channels = alert.Channels
	e.SinceMillis = alert.Millis
	a.emitAlertEvent(e)

	j.Alert = nil
}

// clearKnownFailureIfOK removes a job's "known failure" mark after the run r has succeeded. It does nothing unless r is
// the job's latest finished run.
func (a *applier) clearKnownFailureIfOK(r *run) {
	j := a.s.mutableJob(r.Job)
	if j != nil && r.State == model.RunOK && j.StatusRun == r.Num {
		const noActor = ""
		a.clearKnownFailure(j, noActor)
	}
}

func (a *applier) alertOnMissedStartLegacy(j *job, skip *model.Skip, missed int) {
	if a.s.rulesActive(CodeRules3) {
		a.s.recordMissedStart(j.Name)
		isRestoreOrRecovery := a.changingEpoch
		if skip.Reason == model.SkipMissed && j.Active && !isRestoreOrRecovery {
			const noFailedRun = ""
			a.triggerOnFailureJobs(j.Name, noFailedRun)
		}
	}

	a.raiseAlert(j, model.AlertMissed, model.Event{
		Text:    skip.Reason.String(),
		Code:    int(skip.First), // the first scheduled time that was missed
		Counted: missed,
	})
}
