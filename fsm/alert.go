package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
)

// This file raises and ends alerts. An alert notifies a job's channels that the job has failed, has missed a start, or
// is late. Raising or ending an alert appends an event to the change feed, and the feed's readers deliver the
// notifications (see sinks/notify).
//
// Alerts are decided from the replicated state alone. Users are therefore notified of each change exactly once,
// whichever node is the leader.

// minAlertEvents is how many recent notifications are kept for display, including both alerts and job output. The list
// (state.AlertEvents) grows to twice this length, and then drops its older half.
const minAlertEvents = 100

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
	hasRetry := r.TriedAgain()
	if j.StatusRun != r.Num || hasRetry {
		return
	}

	event := saltpeter.Event{Run: r.ID, Ref: saltpeter.TargetRef{Run: r.Num}, Text: r.Text}
	switch {
	case r.State == saltpeter.RunOK:
		j.FailureStreak = 0
		a.updateAlertAfterSuccess(j, r, event)
	case countsAsJobFailure(r):
		a.recordFailureAndAlert(j, r, alreadyFailed, event)
	}
}

// recordFailureAndAlert handles a failed run that will not be retried. It increments the job's count of consecutive
// failures, and raises an alert. Set alreadyFailed if the run has been counted before, so that it isn't counted twice.
func (a *applier) recordFailureAndAlert(j *job, r *run, alreadyFailed bool, event saltpeter.Event) {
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
	event.OK = int(allAttempts[saltpeter.OK])
	event.Counted = allAttempts.Counted() - r.Ignored
	event.Code = j.FailureStreak // in this kind of alert, Code holds the number of consecutive failures
	a.raiseAlertForFailureAt(j, saltpeter.AlertFailed, event, failedMillis)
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

// windowCoversFailure reports whether the maintenance window had already begun at the time of the failure. It returns
// false if w is nil.
func windowCoversFailure(w *saltpeter.Window, failedMillis int64) bool {
	return w != nil && w.FromMillis <= failedMillis
}

// anyTime is a placeholder for when the time of a failure is unknown or doesn't matter. It is later than every real
// time, so the failure never appears to predate a maintenance window.
const anyTime = math.MaxInt64

// countsAsJobFailure reports whether r counts as a failure of its job. A run that a user killed does not count, and
// neither does a run whose machines were all under maintenance.
func countsAsJobFailure(r *run) bool {
	switch r.State {
	case saltpeter.RunFailed, saltpeter.RunLaunchFailed:
		return true
	case saltpeter.RunKilled:
		// The run counts only if a newer run of the job killed it.
		return r.EndReason == saltpeter.ReasonReplaced
	case saltpeter.RunNoTargets:
		// Either the run has no machines, or each one found that it doesn't match the job's targets.
		noneMatched := int(r.Counts[saltpeter.Unmatched]) == int(r.numTargets())
		return noneMatched && r.EndReason != saltpeter.ReasonCanceled
	default:
		return false
	}
}

// failedOnlyUnderMaintenance reports whether all of the run's failed machines are under maintenance. The maintenance
// must have begun by the time of the failure (failedMillis), and must still be active at nowMillis.
func (s *state) failedOnlyUnderMaintenance(r *run, failedMillis, nowMillis int64) bool {
	// The loop below sees only r's own machines, so give up if others failed in an earlier attempt.
	allAttempts := r.CumulativeCounts()
	failedInAllAttempts := allAttempts.Counted() - int(allAttempts[saltpeter.OK])
	failedInThisAttempt := r.Counts.Counted() - int(r.Counts[saltpeter.OK])
	if failedInAllAttempts != failedInThisAttempt {
		return false
	}

	anyFailed := false
	for i := range r.numTargets() {
		t := r.targetAt(i)
		if t.State == saltpeter.OK || t.State.IsSkipped() {
			continue
		}
		w := s.windows.activeForMachine(t.machine.Value(), nowMillis)
		if !windowCoversFailure(w, failedMillis) {
			return false
		}
		anyFailed = true
	}
	return anyFailed
}

// maxMissedStartsPerSkip limits how much one Skip record can add to a job's count of consecutive failures. A single
// record can stand for many missed runs, and each missed run counts as a failure.
const maxMissedStartsPerSkip = 1 << 20

// alertOnMissedStart treats a missed start as a failure of j: it extends j's failure streak and raises an alert. It
// does nothing if the start was skipped on purpose, for example because of maintenance.
func (a *applier) alertOnMissedStart(j *job, skip *saltpeter.Skip) {
	if !a.s.rulesActive(CodeRules2) || !isMissedStart(skip.Reason) {
		return
	}

	missed := int(min(skip.Count, maxMissedStartsPerSkip))
	j.FailureStreak += missed
	if a.s.rulesActive(CodeRules3) {
		a.s.recordMissedStart(j.Name)
		isRestoreOrRecovery := a.changingEpoch
		if skip.Reason == saltpeter.SkipMissed && j.Active && !isRestoreOrRecovery {
			const noFailedRun = ""
			a.triggerOnFailureJobs(j.Name, noFailedRun)
		}
	}

	a.raiseAlert(j, saltpeter.AlertMissed, saltpeter.Event{
		Text:    skip.Reason.String(),
		Code:    int(skip.First), // the first scheduled time that was missed
		Counted: missed,
	})
}

// raiseAlert raises an alert for j, unless something suppresses it, such as maintenance that is active now.
func (a *applier) raiseAlert(j *job, kind saltpeter.AlertKind, e saltpeter.Event) {
	a.raiseAlertForFailureAt(j, kind, e, anyTime)
}

// raiseAlertForFailureAt raises an alert about a failure of j that happened at failedMillis. The alert may be
// suppressed, for example by maintenance that had already begun at that time.
func (a *applier) raiseAlertForFailureAt(j *job, kind saltpeter.AlertKind, e saltpeter.Event, failedMillis int64) {
	def := a.s.definitionByDigest(j.Digest).job
	// Runs that end because of a restore or recovery raise no alerts.
	if a.changingEpoch || !a.s.shouldRaiseAlert(j, def, kind, failedMillis, a.env.Millis) {
		return
	}

	e.Type = saltpeter.EventAlertRaised
	e.Job = j.Name
	e.Group = j.Group
	e.State = string(kind)
	e.Channels = def.Notify
	e.Since = a.env.Millis
	a.emitAlertEvent(e)

	j.Alert = &saltpeter.Alert{
		Kind: kind, Run: e.Run, Text: sanitizeEventText(e.Text), Millis: a.env.Millis, Channels: def.Notify,
	}
}

// shouldRaiseAlert reports whether to raise an alert of the given kind for j at nowMillis. failedMillis is when the
// failure happened.
func (s *state) shouldRaiseAlert(
	j *job, def *saltpeter.Job, kind saltpeter.AlertKind, failedMillis, nowMillis int64,
) bool {
	hasChannels := len(def.Notify) > 0
	alreadyRaised := j.Alert != nil && j.Alert.Kind == kind
	markedAsKnownByUser := j.KnownFailure != nil
	if !hasChannels || alreadyRaised || markedAsKnownByUser {
		return false
	}

	// Wait for notify_after failures in a row. An alert about a late job doesn't wait.
	if kind != saltpeter.AlertLate && j.FailureStreak < def.NotifyAfter {
		return false
	}

	// Maintenance suppresses the alert, unless it began after the failure.
	w := s.windows.activeForJob(j.Name, j.Group, nowMillis)
	return !windowCoversFailure(w, failedMillis)
}

// endAlert ends j's alert, if it has one, and notifies the channels that received it.
func (a *applier) endAlert(j *job, e saltpeter.Event) {
	alert := j.Alert
	if alert == nil {
		return
	}

	e.Type = saltpeter.EventAlertEnded
	e.Job = j.Name
	e.Group = j.Group
	e.State = string(alert.Kind)
	e.Channels = alert.Channels
	e.Since = alert.Millis
	a.emitAlertEvent(e)

	j.Alert = nil
}

// emitAlertEvent appends e to the change feed and to the list of recent alert events.
func (a *applier) emitAlertEvent(e saltpeter.Event) {
	if len(a.s.AlertEvents) >= 2*minAlertEvents {
		// Drop the oldest events. The rest go into a new list, because views share the current one.
		newest := a.s.AlertEvents[minAlertEvents:]
		a.s.AlertEvents = append(make([]saltpeter.Event, 0, 2*minAlertEvents), newest...)
	}
	a.s.AlertEvents = append(a.s.AlertEvents, a.emitEvent(e))
}

// syncChannelReaders updates the list of change feed readers to match the configuration. Each notification channel gets
// a reader. One more reader sends heartbeats, if any job has a heartbeat_url.
func (a *applier) syncChannelReaders(settings *saltpeter.Settings) {
	if !a.s.rulesActive(CodeRules2) {
		return
	}

	keep := make(map[string]bool, len(settings.Channels)) // by reader name
	for i := range settings.Channels {
		channel := &settings.Channels[i]
		name := saltpeter.ReaderOfChannel(channel.Name)
		keep[name] = true
		a.s.addFeedReader(name, a.env.Millis)

		// A channel that delivers job output has a second reader. emitOutputEvent adds it, so only keep it here.
		canDeliverOutput := channel.Kind != saltpeter.ChannelAlertmanager
		keep[saltpeter.OutputReaderOfChannel(channel.Name)] = canDeliverOutput
	}

	hasHeartbeat := slices.ContainsFunc(a.s.revision.Jobs, func(jd saltpeter.JobDigest) bool {
		return a.s.definitionByDigest(jd.Digest).job.HeartbeatURL != ""
	})
	if hasHeartbeat {
		a.s.addFeedReader(saltpeter.ReaderHeartbeat, a.env.Millis)
	} else {
		a.s.removeFeedReader(saltpeter.ReaderHeartbeat)
	}

	// Remove the readers that no channel needs any more.
	a.s.Readers = slices.DeleteFunc(slices.Clone(a.s.Readers), func(r saltpeter.FeedReader) bool {
		return saltpeter.IsChannelReader(r.Name) && !keep[r.Name]
	})
}

// Alerts calls yield for each open alert: first the cluster's alerts, then the jobs' alerts in order of job name.
func (v *View) Alerts(yield func(saltpeter.JobAlert) bool) {
	for _, alert := range v.s.ClusterAlerts {
		if !yield(saltpeter.JobAlert{Alert: alert}) {
			return
		}
	}
	v.s.jobs.Scan(func(_ string, j *job) bool {
		if j.Alert == nil {
			return true
		}
		return yield(saltpeter.JobAlert{Alert: *j.Alert, Job: j.Name, Group: j.Group})
	})
}

// Told returns the recent history of notifications, oldest first. Each event records something like the start or end of
// an alert. The caller must not modify the slice.
func (v *View) Told() []saltpeter.Event { return v.s.AlertEvents }
