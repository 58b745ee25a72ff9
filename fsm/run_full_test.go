package fsm

import (
	"fmt"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func onOneMachine(j *model.Job) { j.NumberOfTargets = 1 }

// rerunOn repeats a run of the job "j" on one machine, where it ends with the given code.
func (h *harness) rerunOn(parent uint64, machine string, code int) uint64 {
	h.t.Helper()
	h.now += 1000
	request := model.StartRequest{
		Job: "j", IdempotencyKey: fmt.Sprint("k", h.index), Parent: h.run(parent).ID, Machines: []string{machine},
	}
	run := h.apply(&StartRun{Request: request}).(RunStarted).Run
	h.endTargets(h.launchNext(h.resolveTo(run, machine)), code)
	return run
}

func TestTrialStartsNoDependentJob(t *testing.T) {
	h := newReportingHarness(t, onOneMachine)

	h.runOn("m1", 0)

	h.assertStartsAfterSuccess(0)
	if got := h.jobStatus("j").LastSuccessMillis; got != 0 {
		t.Errorf("last success = %d, want none", got)
	}
}

func TestRetryAndRerunOfTrialStartNoDependentJob(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		onOneMachine(j)
		j.Retry.Times = 1
	})
	trial := h.launchManually("j", []string{"m1"})
	h.endTargets(trial, 1)

	_, retry := h.launchRetry(trial.Run)
	h.endTargets(retry, 0)
	h.rerunOn(h.rerunOn(retry.Run, "m1", 0), "m1", 0)

	h.assertStartsAfterSuccess(0)
}

func TestTrialRepairsOnlyItsOwnMachine(t *testing.T) {
	h := newReportingHarness(t, onOneMachine)
	h.runEverywhere(1)

	h.runOn("m2", 1)
	h.runOn("m2", 0)
	h.assertStartsAfterSuccess(0)
	h.assertReports("failed m1", "failed m2 m1", "update m1")

	h.runOn("m1", 0)
	h.assertStartsAfterSuccess(1)
	h.assertReports("over")
}

func TestRerunOfKilledFullStartStartsDependentJob(t *testing.T) {
	h := newReportingHarness(t, onOneMachine)
	full := h.launchManually("j", nil, "m1")
	mustAccept(t, h.apply(&Kill{Run: full.Run}))

	h.rerunOn(h.rerunOn(full.Run, "m1", 1), "m1", 0)

	h.assertStartsAfterSuccess(1)
}

func TestTrialLeavesRetryOfFullStartAlone(t *testing.T) {
	h := newReportingHarness(t, func(j *model.Job) {
		onOneMachine(j)
		withOneRetry(j)
	})
	full := h.runEverywhere(1)

	h.runOn("m2", 0)
	h.now += 60_000
	retry, _ := h.retryOnMatched(full.Run, "m1", "m3")
	h.endTargets(retry, 0)

	h.assertStartsAfterSuccess(1)
}

func TestTrialStillKeepsItsJobFromStartingElsewhere(t *testing.T) {
	h := newReportingHarness(t, onOneMachine)
	h.launchManually("j", []string{"m1"})

	if got := h.claim("j", h.now/1000); got.Outcome == model.ClaimRun {
		t.Errorf("claim = %+v, want a skip", got)
	}
}
