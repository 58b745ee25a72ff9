package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// An alert notifies channels of a problem of a job (see problems_report.go) or of the cluster (see cluster_alerts.go).
// Raising or ending an alert appends an event to the change feed, and the feed's readers deliver the notifications (see
// sinks/notify). This file has what all alerts share.

// minAlertEvents is how many recent notifications are kept for display, including both alerts and job output. The list
// (state.AlertEvents) grows to twice this length, and then drops its older half.
const minAlertEvents = 100

// windowCoversFailure reports whether the maintenance window had already begun at the time of the failure. It returns
// false if w is nil.
func windowCoversFailure(w *model.Window, failedMillis int64) bool {
	return w != nil && w.FromMillis <= failedMillis
}

// anyTime is a placeholder for when the time of a failure is unknown or doesn't matter. It is later than every real
// time, so the failure never appears to predate a maintenance window.
const anyTime = math.MaxInt64

// maxMissedStartsPerSkip limits how much one Skip record can add to a job's count of consecutive failures. A single
// record can stand for many missed runs, and each missed run counts as a failure.
const maxMissedStartsPerSkip = 1 << 20

// alertOnMissedStart treats a missed start as a failure of j: it extends j's failure streak and raises an alert. It
// does nothing if the start was skipped on purpose, for example because of maintenance.
func (a *applier) alertOnMissedStart(j *job, skip *model.Skip) {
	if !a.s.rulesActive(raisesAlerts) || !isMissedStart(skip.Reason) {
		return
	}

	missed := int(min(skip.Count, maxMissedStartsPerSkip))
	j.FailureStreak += missed
	if !a.s.usesStarts() {
		a.alertOnMissedStartLegacy(j, skip, missed)
		return
	}

	a.openMissedProblem(j, skip, missed)
	if skip.Reason == model.SkipMissed {
		const noFailedRun = ""
		a.triggerOnFailureJobs(j.Name, noFailedRun)
	}
}

// emitAlertEvent appends e to the change feed and to the list of recent alert events.
func (a *applier) emitAlertEvent(e model.Event) {
	if len(a.s.AlertEvents) >= 2*minAlertEvents {
		// Drop the oldest events. The rest go into a new list, because views share the current one.
		newest := a.s.AlertEvents[minAlertEvents:]
		a.s.AlertEvents = append(make([]model.Event, 0, 2*minAlertEvents), newest...)
	}
	a.s.AlertEvents = append(a.s.AlertEvents, a.emitEvent(e))
}

// syncChannelReaders updates the list of change feed readers to match the configuration. Each notification channel gets
// a reader. One more reader sends heartbeats, if any job has a heartbeat_url.
func (a *applier) syncChannelReaders(settings *model.Settings) {
	if !a.s.rulesActive(raisesAlerts) {
		return
	}

	keep := make(map[string]bool, len(settings.Channels)) // by reader name
	for i := range settings.Channels {
		channel := &settings.Channels[i]
		name := model.ReaderOfChannel(channel.Name)
		keep[name] = true
		a.s.addFeedReader(name, a.env.Millis)

		// A channel that delivers job output has a second reader. emitOutputEvent adds it, so only keep it here.
		keep[model.OutputReaderOfChannel(channel.Name)] = channel.AcceptsOutput()
	}

	hasHeartbeat := slices.ContainsFunc(a.s.revision.Jobs, func(jd model.JobDigest) bool {
		return a.s.definitionByDigest(jd.Digest).job.HeartbeatURL != ""
	})
	if hasHeartbeat {
		a.s.addFeedReader(model.ReaderHeartbeat, a.env.Millis)
	} else {
		a.s.removeFeedReader(model.ReaderHeartbeat)
	}

	// Remove the readers that no channel needs any more.
	a.s.Readers = slices.DeleteFunc(slices.Clone(a.s.Readers), func(r model.FeedReader) bool {
		return model.IsChannelReader(r.Name) && !keep[r.Name]
	})
}

// Alerts calls yield for each open alert: first the cluster's alerts, then the jobs' alerts in order of job name.
func (v *View) Alerts(yield func(model.JobAlert) bool) {
	for _, alert := range v.s.ClusterAlerts {
		if !yield(model.JobAlert{Alert: alert}) {
			return
		}
	}
	v.s.jobs.Scan(func(_ string, j *job) bool {
		if j.Alert == nil {
			return true
		}
		return yield(model.JobAlert{Alert: *j.Alert, Job: j.Name, Group: j.Group})
	})
}

// RecentAlertEvents returns the recent history of notifications, oldest first. Each event records something like the
// start or end of an alert. The caller must not modify the slice.
func (v *View) RecentAlertEvents() []model.Event { return v.s.AlertEvents }
