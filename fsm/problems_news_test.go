package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// repeatedReport returns what Alertmanager gets each minute about the job "j".
func (h *harness) repeatedReport() *model.ProblemReport {
	e, _ := h.store.View().AlertEvent("j")
	return e.Report
}

func TestEachLaterProblemReplacesTheNews(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.FinishWithin = time.Minute })

	h.runEverywhere(0, asUnreachable)
	first := h.repeatedReport()
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	h.runEverywhere(1, asUnreachable)
	h.runEverywhere(1, asUnreachable)
	second := h.repeatedReport()
	slow := h.launchManually("j", nil, "m1", "m2")
	h.now += 61_000
	h.applyAsLeader(&MarkLate{Runs: []uint64{slow.Run}})
	third := h.repeatedReport()
	h.endTargets(slow, 0, asUnreachable)
	h.runEverywhere(0, asUnreachable)
	repaired := h.repeatedReport()
	h.runEverywhere(0, 0)
	h.runEverywhere(0, 1)
	next := h.repeatedReport()

	if first.LastAdditionID != 0 || first.WasMarkedKnown || next.LastAdditionID+next.EndedAdditionID != 0 ||
		next.WasMarkedKnown {
		t.Errorf("first reports = %+v and %+v, want no news and no mark", first, next)
	}
	if second.LastAdditionID == 0 || second.EndedAdditionID != 0 || !second.WasMarkedKnown || second.Problem.Known {
		t.Errorf("second report = %+v, want the first news, after a mark", second)
	}
	if third.LastAdditionID <= second.LastAdditionID || third.EndedAdditionID != second.LastAdditionID ||
		third.Problem.Kind != model.AlertLate {
		t.Errorf("third report = %+v, want the lateness in place of news %d", third, second.LastAdditionID)
	}
	if repaired.LastAdditionID != 0 || repaired.EndedAdditionID != third.LastAdditionID {
		t.Errorf("report after the repair = %+v, want the end of news %d", repaired, third.LastAdditionID)
	}
}

func TestUpgradeRepeatsNoFailure(t *testing.T) {
	h := newHarnessWithRules(t, &Rules6{})
	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "ops"))
	h.runEverywhere(1, asUnreachable)
	h.runEverywhere(asUnreachable, asUnreachable)
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	h.assertReports("failed m1 m2")

	mustAccept(t, h.apply(NewestRules()))
	h.runEverywhere(1, asUnreachable)
	h.assertReports()
	if report := h.repeatedReport(); report.LastAdditionID != 0 || !report.WasMarkedKnown {
		t.Errorf("report = %+v, want a mark and no news", report)
	}

	h.runEverywhere(1, 1)
	h.assertReports("failed m2 m1")
}

func TestOutageIsNoPartOfCommandsDuration(t *testing.T) {
	for _, isStartDelayed := range []bool{false, true} {
		h := newReportingHarness(t, func(j *model.Job) { j.FinishWithin = time.Minute })
		launch := h.launchManually("j", nil, "m1")
		h.requestGrant(launch, 0, 1)
		if !isStartDelayed {
			h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted})
		}

		h.now += 120_000
		h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateStarted, AtMillis: 120_000})
		h.report(targetRef(launch, 0), 1, model.Update{Kind: model.UpdateResult, Seq: 1, AtMillis: 10_000})

		target, run := h.target(targetRef(launch, 0)), h.run(launch.Run)
		got := []int64{target.EndedMillis - target.StartedMillis, run.EndedMillis - target.StartedMillis}
		if !slices.Equal(got, []int64{10_000, 10_000}) {
			t.Errorf("the target and the run ended after %d ms, want 10000", got)
		}
		h.assertReports()
	}
}

func TestJobThatPicksMachinesRepeatsNoFailure(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.NumberOfTargets = 2 })

	for range 3 {
		h.runEverywhere(asUnreachable, 1)
	}

	h.assertReports("failed m1 m2")
}

func TestFailureOfMachineThatWasLostIsNews(t *testing.T) {
	h := newReportingHarness(t, nil)
	launch := h.runEverywhere(asLost)
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	h.assertReports("failed m1")

	h.report(targetRef(launch, 0), 1, resultUpdate(1, 1))

	h.assertReports("failed m1")
}

func TestMarkEndsTheNews(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(1, 0, 0)
	h.runEverywhere(1, 1, 0)
	news := h.repeatedReport().LastAdditionID

	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))
	marked := h.repeatedReport()
	h.runEverywhere(1, 1, 1)

	if next := h.repeatedReport(); marked.LastAdditionID != 0 || marked.EndedAdditionID != news ||
		next.EndedAdditionID != news {
		t.Errorf("reports = %+v and %+v, want both to end the news %d", marked, next, news)
	}
}

func TestAlertIsKnownOnceOnlyMarkedProblemsRemain(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) { j.NotifyAfter = 2 })
	h.runEverywhere(1, 0)
	mustAccept(t, h.apply(&MarkKnown{Job: "j"}))

	h.runEverywhere(1, 1)
	during := h.repeatedReport()
	h.runEverywhere(1, 0)

	if after := h.repeatedReport(); during.WasMarkedKnown || !after.WasMarkedKnown {
		t.Errorf("reports = %+v and %+v, want only the second marked", during, after)
	}
}

func TestProblemThatEndsBeforeItsReportIsPastNews(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(0, asUnreachable)
	h.delaysReports = true

	h.runEverywhere(1, asUnreachable)
	h.runEverywhere(0, asUnreachable)
	h.reportProblems(ReportPace{})

	hasPastNews := func(e model.Event) bool { return e.Report != nil && e.Report.PastAdditionID != 0 }
	if report := h.repeatedReport(); !slices.ContainsFunc(h.events(), hasPastNews) || report.EndedAdditionID != 0 {
		t.Errorf("repeated report = %+v, want past news before it, which it doesn't end", report)
	}
}
