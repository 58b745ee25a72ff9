package fsm

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
)

// People are told once that a job is not done in its time, which counts from when it was due, retries included, and when it is.
func TestLateJobsAreTold(t *testing.T) {
	w := newRules(t)
	j := telling("j", 3, "ops")
	j.FinishWithin, j.Retry = time.Hour, saltpeter.Retry{Times: 1, Delay: 2 * time.Hour}
	w.config(saltpeter.DefaultSettings(), j)
	r, l := w.running("j", w.now/1000+1, "m")
	late := func() []uint64 { return w.m.View().Late(w.now, 9) }
	w.now = r.Tick*1000 + 3599_000
	if got := late(); len(got) != 0 {
		t.Fatalf("late before its time: %v", got)
	}
	mustDone(t, w.plan(&MarkLate{Runs: []uint64{r.Num, 99}}))
	w.wantTold()
	w.end(l, 1) // and waits for its retry
	w.now += 1000
	for range 2 {
		mustDone(t, w.plan(&MarkLate{Runs: late()}))
	}
	w.wantTold("alert-raised late j ops")
	if e := w.m.View().Told()[0]; int64(e.Code) != r.Tick || len(late()) != 0 {
		t.Errorf("%+v, late %v", e, late())
	}
	w.now += 2 * 3600_000
	_, l = w.again(r.Num)
	w.end(l, 0)
	w.wantTold("alert-raised late j ops", "alert-ended late j ops")
}

// A run that ends late is told of though no leader saw it. A job that is late each time is told of once an hour, until a run ends in time.
func TestRunsThatEndedLateAreTold(t *testing.T) {
	w := newRules(t)
	j := telling("j", 0, "ops")
	j.FinishWithin = time.Minute
	w.config(saltpeter.DefaultSettings(), j)
	run := func(took int64, look bool) {
		r, l := w.running("j", w.now/1000+1, "m")
		w.now = r.Tick*1000 + took
		if look {
			mustDone(t, w.plan(&MarkLate{Runs: w.m.View().Late(w.now, 9)}))
			w.now += 1000
		}
		w.end(l, 0)
	}
	run(59_999, false)
	w.wantTold()
	run(61_900, false)
	if e := w.m.View().Told()[0]; e.Text != "finished 2s late" {
		t.Errorf("%+v", e)
	}
	want := []string{"alert-raised late j ops"}
	run(70_000, true)
	run(70_000, false)
	w.wantTold(want...)
	run(3600_000, false)
	want = append(want, want[0])
	w.wantTold(want...)
	run(10_000, false)
	want = append(want, "alert-ended late j ops")
	w.wantTold(want...)
	run(70_000, true) // who was told that it is not done hears that it is
	want = append(want, "alert-raised late j ops", "alert-ended late j ops")
	w.wantTold(want...)
	if e := w.m.View().Told()[len(want)-1]; e.Text != "finished 11s late" {
		t.Errorf("%+v", e)
	}
	run(7200_000, false)
	if e := w.m.View().Told()[len(want)]; e.Text != "finished 1h59m late" {
		t.Errorf("%+v", e)
	}
}

// What is wrong with the cluster is told once, when it begins and when it is over, whoever leads.
func TestTheClustersAlertsAreTold(t *testing.T) {
	w := newRules(t)
	set := saltpeter.DefaultSettings()
	salt, window := saltpeter.Alert{Kind: saltpeter.AlertSalt, Text: "no master"}, saltpeter.Alert{Kind: saltpeter.AlertMaintenance, Name: "all"}
	mustDone(t, w.plan(&SetAlerts{Alerts: []saltpeter.Alert{salt}})) // nobody is to be told
	set.Notify = []string{"ops"}
	w.config(set)
	for range 2 {
		mustDone(t, w.plan(&SetAlerts{Alerts: []saltpeter.Alert{salt, window}}))
		w.term++
	}
	w.wantTold("alert-raised salt  ops", "alert-raised maintenance  ops")
	mustDone(t, w.plan(&SetAlerts{Alerts: []saltpeter.Alert{window}}))
	w.wantTold("alert-raised salt  ops", "alert-raised maintenance  ops", "alert-ended salt  ops")
	left := 0
	w.m.View().Alerts(func(a saltpeter.JobAlert) bool {
		left++
		return a.Name == "all" && a.Millis != 0
	})
	if left != 1 {
		t.Errorf("%d are left", left)
	}
	mustRefuse(t, w.plan(&SetAlerts{Alerts: make([]saltpeter.Alert, maxClusterAlerts+1)}), saltpeter.CodeTooLarge)
}
