package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestSlowStartThatNeedsNoRepairStartsDependentJob(t *testing.T) {
	tests := []struct {
		name       string
		code       int // the slow start's result on m1
		edit       func(*model.Job)
		wantStarts int
	}{
		{"ignored machine", asUnreachable, func(j *model.Job) { j.MaxUnreachable = model.FullShare }, 2},
		{"tolerated failure", 1, func(j *model.Job) { j.MinSuccess = model.FullShare / 2 }, 2},
		{"failure that needs the newer start", 1, func(*model.Job) {}, 1},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newReportingHarness(t, func(j *model.Job) {
				j.AllowOverlap = true
				test.edit(j)
			})
			slow := h.launchManually("j", nil, "m1", "m2")
			h.endTargets(slow, test.code)
			h.requestGrant(slow, 1, 2)
			h.runEverywhere(0, 0)

			h.now += 1000
			h.report(targetRef(slow, 1), 2, resultUpdate(1, 0))

			h.assertStartsAfterSuccess(test.wantStarts)
		})
	}
}

func TestFailingMachineDoesNotHideFailedLaunch(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.runEverywhere(0, 1)
	h.assertReports("failed m2")

	run := h.startManually("j", nil)
	mustAccept(t, h.applyAsLeader(&EndRun{Run: run, State: model.RunLaunchFailed, Text: "Salt is down"}))

	h.assertReports("failed")
}

func TestKillOfRunDoesNotExcuseMachineThatWasKilledEarlier(t *testing.T) {
	h := newReportingHarness(t, nil)
	launch := h.launchManually("j", nil, "m1", "m2")
	mustAccept(t, h.apply(&Kill{Run: launch.Run, Machines: []string{"m1"}}))
	h.now += 1000

	mustAccept(t, h.apply(&Kill{Run: launch.Run}))

	h.assertReports("failed m1")
}

func TestWaitingRetryKeepsCountOfFailedStarts(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		withOneRetry(j)
		j.NotifyAfter = 2
	})

	for _, codes := range [][]int{{1, 0}, {0, 1}} {
		first := h.runEverywhere(codes...)
		h.now += 60_000
		_, retry := h.launchRetry(first.Run)
		h.endTargets(retry, 1)
	}

	h.assertReports("failed m2")
}

func TestRetryOnOtherMachineDoesNotEndBlock(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		withOneRetry(j)
		j.OverlapScope = model.OverlapMachine
	})
	hung := h.launchManually("j", nil, "m1", "m2")
	h.endTargets(hung, 0)
	h.requestGrant(hung, 1, 2)
	var last *model.Launch
	for _, code := range []int{0, 0, 1} {
		last = h.launchManually("j", nil, "m1", "m2")
		h.endTargets(last, code)
	}
	h.openHangs()
	h.assertReports("blocked m2")
	h.now += 60_000

	_, retry := h.launchRetry(last.Run)
	h.endTargets(retry, 0)

	h.assertReports()
}

func TestReturningChannelIsSentWhatItMissed(t *testing.T) {
	h := newReportingHarness(t, nil)
	settings := model.DefaultSettings()
	settings.Channels = []model.Channel{{Name: "dba"}, {Name: "ops"}}
	h.runEverywhere(1, 0)
	h.configure(settings, notifyingJob("j", 0, "dba"))
	h.runEverywhere(1, 1)
	h.assertReports("failed m1", "failed m1", "failed m2 m1")

	h.configure(settings, notifyingJob("j", 0, "dba", "ops"))

	h.assertReports("failed m1 m2")
}

func TestFailedLaunchIsUnreportedAsFailureOfWholeJob(t *testing.T) {
	h := newReportingHarness(t, nil)
	h.delaysReports = true

	mustAccept(t, h.applyAsLeader(&EndRun{Run: h.startManually("j", nil), State: model.RunLaunchFailed}))

	if u := h.store.state.findUnreported(h.store.state.mutableJob("j"), h.now); !u.HasNewProblem || !u.FailsAsWhole {
		t.Errorf("unreported = %+v, want a new failure of the whole job", u)
	}
}

func TestStatusShowsRetryBehindNewerRun(t *testing.T) {
	h := newReportingHarness(t, withOneRetry)
	first := h.runEverywhere(1, 0)
	h.runOn("m2", 0)
	waiting := h.jobStatus("j")

	h.now += 60_000
	h.launchRetry(first.Run)

	if started := h.jobStatus("j"); !waiting.AwaitsRetry || started.AwaitsRetry {
		t.Errorf("AwaitsRetry is %t and then %t, want true until the retry starts",
			waiting.AwaitsRetry, started.AwaitsRetry)
	}
}
