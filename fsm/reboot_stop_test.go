package fsm

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

const stopMillis = 3600_000

func (h *rebootHarness) maintainJob() {
	window := model.Window{Scope: model.ScopeJob, Name: "patch", UntilMillis: h.now + stopMillis}
	mustAccept(h.t, h.apply(&SetWindow{Window: window}))
}

func (h *rebootHarness) launchSecondBatch() *model.Launch {
	return h.applyAsLeader(&LaunchBatch{Run: h.ref.Run, Batch: 1}).(BatchLaunched).Launch
}

func followAnyOutcome(j *model.Job) {
	j.After = "patch"
	j.AfterFailure = "patch"
}

func TestMaintenanceStopsRolloutGently(t *testing.T) {
	for name, test := range map[string]struct {
		play       func(*rebootHarness)
		wantReport string
	}{
		"before the command": {func(h *rebootHarness) {
			h.maintainJob()
			h.ask(false)
			h.assertResult(model.NotStarted, "maintenance")
		}, "failed m1 m2"},
		"during the command": {func(h *rebootHarness) {
			h.ask(true)
			h.maintainJob()
			h.exit(0)
			h.runSteps(0)
			h.ask(false)
			h.assertResult(model.Failed, "was not rebooted: stopped for the maintenance")
		}, "failed m1 m2"},
		"during the boot": {func(h *rebootHarness) {
			h.runSteps(0, 0, 0)
			h.maintainJob()
			h.bootID = "second"
			h.runSteps(1, 0)
			h.assertResult(model.OK, "rebooted")
		}, "failed m2"},
	} {
		t.Run(name, func(t *testing.T) {
			h := newRebootHarness(t, fullReboot, followAnyOutcome)

			test.play(h)

			if h.launchSecondBatch() != nil || h.run(h.ref.Run).AwaitsRetry() || h.jobStatus("j").LastRun != nil {
				t.Error("a batch, a retry or another job follows")
			}
			h.assertReports()
			h.now += stopMillis
			h.reportProblems(ReportPace{})
			h.assertReports(test.wantReport)
		})
	}
}

func TestRolloutThatEndsUnderMaintenanceReleasesNoJob(t *testing.T) {
	for isFollowerPaused, wantReports := range map[bool][]string{false: {"missed"}, true: nil} {
		h := newRebootHarness(t, fullReboot, followAnyOutcome)
		h.runSteps(0, 1, 0)
		h.launch = h.launchSecondBatch()
		h.ref = targetRef(h.launch, 0)
		h.runSteps(0, 1)
		if isFollowerPaused {
			pause := model.Window{Scope: model.ScopeJob, Name: "j", Pause: true, UntilMillis: h.now + 60_000}
			mustAccept(t, h.apply(&SetWindow{Window: pause}))
		}

		h.maintainJob()
		h.runSteps(0)

		next := h.jobStatus("j")
		if h.run(h.ref.Run).State != model.RunOK || next.LastRun != nil || next.Skipped != 1 {
			t.Errorf("the follower has the run %+v and %d skips, want only a skip", next.LastRun, next.Skipped)
		}
		h.reportProblems(ReportPace{})
		h.assertReports()
		h.now += stopMillis
		h.reportProblems(ReportPace{})
		h.assertReports(wantReports...)
	}
}

func TestMaintenanceDoesNotHideMachineThatStaysDown(t *testing.T) {
	h := newRebootHarness(t, fullReboot, followAnyOutcome)
	h.runSteps(0, 0, 0)
	h.maintainJob()

	h.infer(model.Failed, model.StepBoot)
	h.launchSecondBatch()

	h.assertReports("failed m1")
	if h.jobStatus("j").LastRun == nil {
		t.Error("after_failure has not started")
	}
}

func TestPauseDoesNotStopRollout(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	mustAccept(t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeJob, Name: "patch", Pause: true}}))

	h.runSteps(0, 1, 0)

	if h.launchSecondBatch() == nil {
		t.Error("the second batch is not launched")
	}
}

func TestMachineThatFellSilentBeforeItsRebootHoldsBackLaterRuns(t *testing.T) {
	for _, limit := range []int{0, 1} {
		h := newRebootHarness(t, fullReboot, nil)
		h.runSteps(0)
		h.infer(model.Failed, model.StepIf)
		h.launchSecondBatch()
		patch := *h.jobStatus("patch").Job
		patch.NumberOfTargets = limit
		patch.Retry.Times = 0
		h.configure(model.DefaultSettings(), &patch)

		whileDown, afterwards := h.startAgain(1), h.startAgain()

		if whileDown != nil || afterwards == nil || afterwards.Machines[0] != "m1" {
			t.Errorf("limit %d: the launches are %+v and %+v, want none and m1", limit, whileDown, afterwards)
		}
	}
}

func TestInterruptedCommandNamesTheReboot(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	other := &rebootHarness{harness: h.harness, launch: h.launchManually("j", nil, "m1")}
	other.ref = targetRef(other.launch, 0)
	other.ask(true)

	h.runSteps(0, 0, 0)
	other.exit(143)

	other.assertResult(model.Failed, "was being rebooted by patch")
}
