package fsm

import "github.com/syscollective/saltpeter/internal/model"

// Before Rules6, an alert about a late run took the place of any other alert of its job.

// needsLateAlert reports whether to alert users that a run is late. A run is late if its deadline has passed and it is
// still running or waiting for a retry. The result is false if the alert is suppressed.
func (s *state) needsLateAlert(r *run, nowMillis int64) bool {
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active {
		return false
	}
	pending := !r.State.Final() || r.awaitsRetry()
	return pending && s.latenessMillis(j, r, nowMillis) >= 0 && s.isLateAlertAllowed(j, r, nowMillis)
}

// isLateAlertAllowed reports whether an alert may be raised now to say that the run is late. For example, it returns
// false during maintenance, or if the job already has a recent alert about lateness.
func (s *state) isLateAlertAllowed(j *job, r *run, nowMillis int64) bool {
	def := s.definitionByDigest(j.Digest).job
	if s.hasStaleLateAlert(j, r, nowMillis) {
		withoutAlert := *j // a copy, because this check must not change the state
		withoutAlert.Alert = nil
		j = &withoutAlert
	}
	const failedMillis = anyTime // lateness has no time of failure, so any active maintenance suppresses the alert
	return s.shouldRaiseAlert(j, def, model.AlertLate, failedMillis, nowMillis)
}

// lateAlertIntervalMillis is the minimum time between two alerts about a job that keeps running late.
const lateAlertIntervalMillis = 3600 * 1000

// hasStaleLateAlert reports whether the job has an open lateness alert that is stale, and so may be replaced. The alert
// is stale if it is at least lateAlertIntervalMillis old and is not about the given run.
func (s *state) hasStaleLateAlert(j *job, r *run, nowMillis int64) bool {
	// In clusters that haven't activated Rules3, alerts never become stale.
	alert := j.Alert
	if !s.rulesActive(CodeRules3) || alert == nil || alert.Kind != model.AlertLate {
		return false
	}

	isAboutThisRun := s.inSameRetryChain(r, alert.Run)
	isRecent := nowMillis < alert.Millis+lateAlertIntervalMillis
	return !isAboutThisRun && !isRecent
}

// inSameRetryChain reports whether r and the run with ID otherID belong to the same chain. A chain is an original run
// and all of its retries.
func (s *state) inSameRetryChain(r *run, otherID string) bool {
	if r.ID == otherID {
		return true
	}
	if r.Attempt == nil {
		return false
	}
	other := s.runs.findByID(otherID)
	return other != nil && other.Attempt != nil && other.Attempt.First == r.Attempt.First
}

// updateAlertAfterSuccess updates the job's alert after a successful run. Normally the alert ends. If the run finished
// late, an alert about lateness may stay open or be raised.
func (a *applier) updateAlertAfterSuccess(j *job, r *run, event model.Event) {
	lateness := a.s.latenessMillis(j, r, r.EndedMillis)

	// Any success ends an alert that is not about lateness. endAlert sets j.Alert to nil.
	if j.Alert != nil && j.Alert.Kind != model.AlertLate {
		a.endAlert(j, event)
	}

	// A run that is on time also ends a lateness alert. In clusters that haven't activated Rules3, every success does.
	if lateness < 0 || !a.s.rulesActive(CodeRules3) {
		a.endAlert(j, event)
		return
	}

	// r was late. An alert that was raised while r was running ends now, but an alert about an earlier run stays open.
	lateText := "finished " + formatLateness(lateness) + " late"
	raisedDuringRun := j.Alert != nil && a.s.inSameRetryChain(r, j.Alert.Run) && j.Alert.Text == stillRunningAlertText
	if raisedDuringRun {
		event.Text = lateText
		a.endAlert(j, event)
		return
	}

	// The leader only checks periodically, so it can miss a run that is barely late. Raise the alert now, unless
	// r finished earlier and only its outcome has changed.
	justFinished := r.EndedMillis == a.env.Millis
	if justFinished && a.s.isLateAlertAllowed(j, r, a.env.Millis) {
		a.raiseLateAlert(j, r, lateText)
	}
}

func (a *applier) raiseLateAlert(j *job, r *run, text string) {
	if a.s.hasStaleLateAlert(j, r, a.env.Millis) {
		j.Alert = nil // make room for the new alert, without announcing the end of the old one
	}
	a.raiseAlert(j, model.AlertLate, model.Event{
		Run:  r.ID,
		Ref:  model.TargetRef{Run: r.Num},
		Code: int(a.s.scheduledMillis(r) / 1000), // in this kind of alert, Code holds the run's due time
		Text: text,
	})
}
