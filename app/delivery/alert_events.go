package delivery

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/sinks"
)

// Alertmanager expects every alert to be sent again and again. The functions in this file get the events to repeat from
// the replicated state, so that a new leader can continue where the previous one stopped.

// activeAlertEvents returns an "alert raised" event for each active alert that was sent to the notification channel.
func (w *EventForwarder) activeAlertEvents(channel string) (records []sinks.Record) {
	view := w.State.View()
	view.Alerts(func(alert model.JobAlert) bool {
		if !slices.Contains(alert.Channels, channel) {
			return true
		}
		status, isActive := view.Job(alert.Job)
		if event, ok := view.AlertEvent(alert.Job); ok {
			if isActive && !slices.Contains(status.Job.Notify, channel) { // it only awaits the end of the alert
				event.Report.EndedAdditionID = cmp.Or(event.Report.LastAdditionID, event.Report.EndedAdditionID)
				event.Report.LastAdditionID = 0
			}
			records = append(records, sinks.Record{Event: event})
		} else if status.Known == nil {
			records = append(records, sinks.Record{Event: newAlertRaisedEvent(view, &alert)})
		}
		return true
	})
	return records
}

// endedAlertEvents returns the recent "alert ended" events that were sent to the notification channel.
func (w *EventForwarder) endedAlertEvents(channel string) (records []sinks.Record) {
	for _, e := range w.State.View().RecentAlertEvents() { // the most recent notification events
		if e.Type == model.EventAlertEnded && slices.Contains(e.Channels, channel) {
			records = append(records, sinks.Record{Event: e})
		}
	}
	return records
}

// newAlertRaisedEvent rebuilds the "alert raised" event of an alert about the cluster, or of one from before Rules6.
func newAlertRaisedEvent(view *fsm.View, alert *model.JobAlert) model.Event {
	event := model.Event{
		Type:        model.EventAlertRaised,
		Millis:      alert.Millis,
		SinceMillis: alert.Millis,
		State:       string(alert.Kind),
		Job:         alert.Job,
		Group:       alert.Group,
		Run:         alert.Run,
		Name:        alert.Name,
		Text:        alert.Text,
	}
	if alert.Kind != model.AlertFailed {
		// For a late or missed run, Code is the Unix time at which the run was due. The start of the alert stands in
		// for that time if it is no longer known.
		event.Code = int(cmp.Or(alertDueTime(view, alert), alert.Millis/1000))
		return event
	}

	// For a failure, Code stays 0, because it would be shown as the number of failures in a row.
	if run, found := view.RunByID(alert.Run); found {
		tally := run.CumulativeCounts()
		event.Ref.Run = run.Num
		event.OKCount = int(tally[model.OK])
		// Ignored counts the unreachable machines that the job tolerates.
		event.Counted = tally.Counted() - run.IgnoredUnreachable
	}
	return event
}

// alertDueTime returns the Unix time at which a late or missed run was due. It returns 0 for other kinds of alerts, or
// if the time is no longer known.
func alertDueTime(view *fsm.View, alert *model.JobAlert) int64 {
	switch alert.Kind {
	case model.AlertLate:
		run, ok := view.RunByID(alert.Run)
		if !ok {
			return 0
		}
		// A retry was due when its first attempt was.
		if run.Attempt != nil {
			if firstAttempt, known := view.RunByID(run.Attempt.First); known {
				run = firstAttempt
			}
		}
		if run.Tick != 0 {
			return run.Tick // the scheduled time
		}
		return run.ClaimedMillis / 1000 // the run had no scheduled time
	case model.AlertMissed:
		// The alert's text is the reason for the skip. Find the newest skip with that reason.
		for _, skip := range slices.Backward(view.Skips(alert.Job)) {
			if skip.Reason.String() == alert.Text {
				return skip.First
			}
		}
	}
	return 0
}
