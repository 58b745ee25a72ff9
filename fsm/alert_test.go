package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// alerts returns one summary line for each event in the change feed that is sent to a notification channel.
func (h *harness) alerts() (all []string) {
	h.t.Helper()
	for _, e := range h.events() {
		if len(e.Channels) > 0 {
			all = append(all, fmt.Sprint(e.Type, " ", e.State, " ", e.Job, " ", strings.Join(e.Channels, ",")))
		}
	}
	return all
}

func (h *harness) assertAlerts(want ...string) {
	h.t.Helper()
	if got := h.alerts(); !slices.Equal(got, want) {
		h.t.Fatalf("alerts:\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func notifyingJob(name string, notifyAfter int, channels ...string) *model.Job {
	j := testJob(name)
	j.Notify, j.NotifyAfter = channels, notifyAfter
	return j
}

// Users are notified when a job starts failing and when it recovers, but not in between. The failure streak and the
// alert events survive a snapshot.
func TestAlertIsRaisedOnFailureAndEndedOnRecovery(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "ops", "chat"), testJob("silent"),
		notifyingJob("third", 3, "ops"))

	for _, code := range []int{0, 1, 1, 0, 0} {
		h.runToEnd("j", code)
		h.runToEnd("silent", code)
	}
	h.assertAlerts("alert-raised failed j ops,chat", "alert-ended failed j ops,chat")

	for _, code := range []int{1, 1, 0, 1, 1} {
		h.runToEnd("third", code)
	}
	h.assertAlerts(h.alerts()[:2]...)

	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil {
		t.Fatal(err)
	}
	if j, _ := s.jobs.Get("third"); j.FailureStreak != 2 || len(s.AlertEvents) != 2 {
		t.Errorf("after a snapshot: FailureStreak = %d, AlertEvents = %+v; want 2 of each",
			j.FailureStreak, s.AlertEvents)
	}

	h.runToEnd("third", 1)
	h.assertAlerts("alert-raised failed j ops,chat", "alert-ended failed j ops,chat", "alert-raised failed third ops")
	last := h.store.View().RecentAlertEvents()[2]
	if last.Code != 3 || last.Counted != 1 || last.OKCount != 0 || last.Run == "" || last.Ref.Run == 0 ||
		last.SinceMillis == 0 {
		t.Errorf("alert = %+v, want code 3, 0 of 1 machines ok, and its run and start time", last)
	}

	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "ops"))
	// Removing a job ends its alert.
	h.assertAlerts(append(h.alerts()[:3], "alert-ended failed third ops")...)
}

func TestFailureIsReportedWhenItsMarkOrMaintenanceEnds(t *testing.T) {
	group := model.Window{Scope: model.ScopeGroup, Name: "g"}
	machine := model.Window{Scope: model.ScopeMachine, Name: "n"}
	for name, test := range map[string]struct{ hold, release Command }{
		"a mark":                     {&MarkKnown{Job: "j"}, &MarkKnown{Job: "j", Unmark: true}},
		"maintenance of the group":   {&SetWindow{Window: group}, &LiftWindow{Scope: group.Scope, Name: "g"}},
		"maintenance of the machine": {&SetWindow{Window: machine}, &LiftWindow{Scope: machine.Scope, Name: "n"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t)
			h.configure(model.DefaultSettings(), notifyingJob("j", 2, "ops"))
			h.endTargets(h.launchManually("j", nil, "m", "n"), 0, 1)

			second := h.launchManually("j", nil, "m", "n")
			mustAccept(t, h.apply(test.hold))
			h.endTargets(second, 0, asUnreachable)
			h.assertAlerts()

			mustAccept(t, h.apply(test.release))
			h.assertAlerts("alert-raised failed j ops")
		})
	}
}

func TestMaintenanceBeforeRetryDoesNotHideEarlierFailure(t *testing.T) {
	for _, failsFirst := range []bool{true, false} {
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			j := notifyingJob("j", 0, "ops")
			j.Retry = model.Retry{Times: 1}
			h.configure(model.DefaultSettings(), j)

			launch := h.launchNext(h.resolveTo(h.startManually("j", nil), "m"))
			h.requestGrant(launch, 0, 1)
			fail := func() { h.report(targetRef(launch, 0), 1, resultUpdate(1, 1)) }
			if failsFirst {
				fail()
			}
			h.now += 1000
			h.startMaintenance("m")
			if !failsFirst {
				fail()
			}
			h.now += 1000
			h.retryNow(launch.Run)
			if failsFirst || !isRules5 { // Rules4 alerts in both cases
				h.assertAlerts("alert-raised failed j ops")
			} else {
				h.assertAlerts()
			}
		})
	}
}

func TestRetryDroppedUnderLaterMaintenanceRaisesAlert(t *testing.T) {
	tests := []struct {
		name      string
		dropRetry func(h *harness, run uint64)
	}{
		{"a start on no machine", func(h *harness, _ uint64) {
			h.startMaintenance("m")
			h.resolveTo(h.startManually("j", nil), "m")
		}},
		{"maintenance of the job", func(h *harness, run uint64) {
			h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "j"}})
			h.retryNow(run)
		}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			forOldAndNewRules(t, func(_ *testing.T, h *harness, isRules5 bool) {
				j := notifyingJob("j", 0, "ops")
				j.Retry = model.Retry{Times: 1}
				h.configure(model.DefaultSettings(), j)

				launch := h.launchNext(h.resolveTo(h.startManually("j", nil), "m"))
				h.endAll(launch, 1)
				h.now += 1000
				test.dropRetry(h, launch.Run)
				if isRules5 {
					h.assertAlerts("alert-raised failed j ops")
				} else {
					h.assertAlerts()
				}
			})
		})
	}
}

// A late result can turn a failure into a success, which ends the alert.
func TestLateResultEndsAlert(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "ops"))
	_, launch := h.launchRun("j", h.now/1000+1, "m")
	h.endTargets(launch, asLost)
	h.assertAlerts("alert-raised failed j ops")
	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	h.assertAlerts("alert-raised failed j ops", "alert-ended failed j ops")
	if j, _ := h.store.state.jobs.Get("j"); j.FailureStreak != 0 {
		t.Errorf("FailureStreak = %d, want 0", j.FailureStreak)
	}
}

// Missed starts raise one alert, however many follow. A run without targets counts as a failure.
func TestMissedStartsRaiseOneAlert(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "ops"))

	status := h.jobStatus("j")
	h.now += 100_000

	skip := func(from, to int64) {
		h.applyAsLeader(&ClaimRuns{
			Claims: []model.Claim{
				{
					Job:      "j",
					Digest:   status.Digest,
					Tick:     from,
					LastTick: to,
					Count:    uint64(to - from + 1),
					Skip:     model.SkipMissed,
				},
			},
		})
	}

	skip(t0+1, t0+10)
	skip(t0+11, t0+20)
	h.assertAlerts("alert-raised missed j ops")
	if e := h.store.View().RecentAlertEvents()[0]; e.Code != t0+1 || e.Counted != 10 {
		t.Errorf("alert = %+v, want 10 missed starts from t0+1", e)
	}

	res := h.claim("j", h.now/1000)
	h.applyAsLeader(&EndRun{Run: res.Run, State: model.RunNoTargets})
	h.assertAlerts("alert-raised missed j ops", "alert-raised failed j ops")

	h.runToEnd("j", 0)
	h.assertAlerts("alert-raised missed j ops", "alert-raised failed j ops", "alert-ended failed j ops")
}

// Each notification channel has a change feed reader for as long as it is in the settings. Restoring a backup does not
// undo the alerts that were already sent.
func TestNotificationChannelsHaveFeedReaders(t *testing.T) {
	h := newHarness(t)
	settings := model.DefaultSettings()
	settings.Channels = []model.Channel{{Name: "chat"}, {Name: "ops"}}
	h.configure(settings, notifyingJob("j", 0, "ops"))

	parts := h.takeBackup(false)
	firstSeq := h.readerCursor(model.ReaderOfChannel("ops"))
	h.runToEnd("j", 1)
	if e := h.store.View().RecentAlertEvents()[0]; firstSeq == 0 || e.Seq < firstSeq {
		t.Errorf("alert is event %d, reader cursor is %d; want a nonzero cursor not past it", e.Seq, firstSeq)
	}

	h.restore("r", parts)
	alerts := h.alerts()
	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeAll}))
	h.runToEnd("j", 1)
	h.assertAlerts(alerts...)

	h.runToEnd("j", 0)
	h.assertAlerts(append(alerts, "alert-ended failed j ops")...)
	settings.Channels = settings.Channels[:1]
	h.configure(settings, testJob("j"))
	if h.readerCursor(model.ReaderOfChannel("chat")) != firstSeq ||
		h.readerCursor(model.ReaderOfChannel("ops")) != 0 {
		t.Errorf("readers = %+v, want chat unchanged and ops removed", h.store.View().FeedReaders())
	}
}

// A run and its retries raise at most one alert, which describes the outcome after the last attempt.
func TestAlertIsRaisedOnlyAfterLastRetry(t *testing.T) {
	h := newHarness(t)
	j := notifyingJob("j", 0, "ops")
	j.Retry = model.Retry{Times: 1, Delay: time.Second}
	h.configure(model.DefaultSettings(), j)

	first, launch := h.launchRun("j", h.now/1000+1, "m", "n")
	h.endTargets(launch, 0, 1)
	h.assertAlerts()

	h.now += 1000
	next, launch := h.launchRetry(first.Num)
	h.endTargets(launch, 1)
	h.assertAlerts("alert-raised failed j ops")
	if e := h.store.View().RecentAlertEvents()[0]; e.Ref.Run != next.Num || e.OKCount != 1 || e.Counted != 2 ||
		e.Code != 1 {
		t.Errorf("alert = %+v, want the last retry, with code 1 and 1 of 2 machines ok", e)
	}

	h.runToEnd("j", 0)
	_, launch = h.launchRun("j", h.now/1000+1, "m")
	h.endTargets(launch, 1)
	h.assertAlerts("alert-raised failed j ops", "alert-ended failed j ops")

	// The next run cancels the pending retry, so the failure becomes final.
	h.launchRun("j", h.now/1000+1, "m")
	h.assertAlerts("alert-raised failed j ops", "alert-ended failed j ops", "alert-raised failed j ops")
}
