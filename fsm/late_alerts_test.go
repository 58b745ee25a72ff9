package fsm

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job that exceeds finish_within raises one alert, which ends when the job finishes. The time counts from when the
// run was due, and includes its retries.
func TestMarkLateRaisesOneAlert(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 3, "ops")
	j.FinishWithin, j.Retry = time.Hour, model.Retry{Times: 1, Delay: 2 * time.Hour}
	h.configure(model.DefaultSettings(), j)

	r, launch := h.launchRun("j", h.now/1000+1, "m")
	lateRuns := func() []uint64 { return h.store.View().LateRuns(h.now, 9) }
	h.now = r.Tick*1000 + 3599_000
	if got := lateRuns(); len(got) != 0 {
		t.Fatalf("late runs before the deadline = %v, want none", got)
	}

	mustAccept(t, h.applyAsLeader(&MarkLate{Runs: []uint64{r.Num, 99}}))
	h.assertAlerts()
	h.endTargets(launch, 1) // the run now awaits its retry
	h.now += 1000
	for range 2 {
		mustAccept(t, h.applyAsLeader(&MarkLate{Runs: lateRuns()}))
	}
	h.assertAlerts("alert-raised late j ops")
	if e := h.store.View().RecentAlertEvents()[0]; int64(e.Code) != r.Tick || len(lateRuns()) != 0 {
		t.Errorf("alert = %+v, late runs = %v; want the run's tick and no late runs left", e, lateRuns())
	}

	h.now += 2 * 3600_000
	_, launch = h.launchRetry(r.Num)
	h.endTargets(launch, 0)
	h.assertAlerts("alert-raised late j ops", "alert-ended late j ops")
}

// A run that finishes late raises an alert even if the leader never saw it overdue. That alert stays open until a
// run finishes on time.
func TestRunThatFinishesLateRaisesAlert(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.FinishWithin = time.Minute
	h.configure(model.DefaultSettings(), j)

	run := func(durationMillis int64, leaderChecks bool) {
		r, launch := h.launchRun("j", h.now/1000+1, "m")
		h.now = r.Tick*1000 + durationMillis
		if leaderChecks {
			mustAccept(t, h.applyAsLeader(&MarkLate{Runs: h.store.View().LateRuns(h.now, 9)}))
			h.now += 1000
		}
		h.endTargets(launch, 0)
	}

	run(59_999, false)
	h.assertAlerts()
	run(61_900, false)
	if e := h.store.View().RecentAlertEvents()[0]; e.Text != "finished 2s late" {
		t.Errorf("alert = %+v, want text \"finished 2s late\"", e)
	}

	want := []string{"alert-raised late j ops"}
	run(70_000, false)
	run(3600_000, false)
	h.assertAlerts(want...)

	run(10_000, false)
	want = append(want, "alert-ended late j ops")
	h.assertAlerts(want...)

	run(70_000, true) // an alert about a run in progress ends with that run
	want = append(want, "alert-raised late j ops", "alert-ended late j ops")
	h.assertAlerts(want...)
	if e := h.store.View().RecentAlertEvents()[len(want)-1]; e.Text != "finished 11s late" {
		t.Errorf("alert = %+v, want text \"finished 11s late\"", e)
	}

	run(7200_000, false)
	if e := h.store.View().RecentAlertEvents()[len(want)]; e.Text != "finished 1h59m late" {
		t.Errorf("alert = %+v, want text \"finished 1h59m late\"", e)
	}
}

// A cluster alert notifies users once when it begins and once when it ends, even across leader changes.
func TestSetAlertsNotifiesOncePerChange(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	salt := model.Alert{Kind: model.AlertSalt, Text: "no master"}
	window := model.Alert{Kind: model.AlertMaintenance, Name: "all"}

	// No channel is configured yet, so this notifies no one.
	mustAccept(t, h.applyAsLeader(&SetAlerts{Alerts: []model.Alert{salt}}))
	settings.Notify = []string{"ops"}
	h.configure(settings)

	for range 2 {
		mustAccept(t, h.applyAsLeader(&SetAlerts{Alerts: []model.Alert{salt, window}}))
		h.term++
	}
	h.assertAlerts("alert-raised salt  ops", "alert-raised maintenance  ops")

	mustAccept(t, h.applyAsLeader(&SetAlerts{Alerts: []model.Alert{window}}))
	h.assertAlerts("alert-raised salt  ops", "alert-raised maintenance  ops", "alert-ended salt  ops")
	var remaining []model.JobAlert
	h.store.View().Alerts(func(a model.JobAlert) bool {
		remaining = append(remaining, a)
		return true
	})
	if len(remaining) != 1 || remaining[0].Name != "all" || remaining[0].Millis == 0 {
		t.Errorf("open alerts = %+v, want only the maintenance alert, with its time", remaining)
	}

	mustReject(t, h.applyAsLeader(&SetAlerts{Alerts: make([]model.Alert, maxClusterAlerts+1)}),
		model.CodeTooLarge)
}
