package fsm

import (
	"slices"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// removeJob activates the present configuration without the named job.
func (h *harness) removeJob(name string) {
	h.t.Helper()
	var jobs []*model.Job
	h.store.View().Jobs("", func(status model.JobStatus) bool {
		if status.Job.Name != name {
			jobs = append(jobs, status.Job)
		}
		return true
	})
	h.configure(*h.store.View().Settings(), jobs...)
}

func TestRemovalBetweenBatchesIsReportedWithoutRecovery(t *testing.T) {
	h := newReportingHarness(t, inBatchesOf(1))
	first := h.launchManually("j", nil, "m1", "m2")
	h.endTargets(first, 0)

	h.removeJob("j")
	h.launchNext(first.Run)

	h.assertReports("failed m2")
	if state := h.run(first.Run).State; state != model.RunFailed {
		t.Errorf("run is %s, want failed", state)
	}
	if j, _ := h.store.state.jobs.Get("j"); j.Alert != nil || len(j.Problems) > 0 {
		t.Errorf("the removed job keeps the alert %+v and the problems %+v", j.Alert, j.Problems)
	}
}

func TestCanceledWaitingRunIsSkipped(t *testing.T) {
	tests := []struct {
		name   string
		cancel func(*harness)
		want   string
	}{
		{"removal", func(h *harness) { h.removeJob("j") }, "not-started"},
		{"pause", func(h *harness) { h.pauseJob("j") }, "maintenance"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newDiskHarness(t, func(j *model.Job) { j.Retry.Times = 1 })
			holder := h.launchManually("holder", nil, "m1", "m2")
			run, _ := h.launchRun("j", h.now/1000+1, "m1", "m2")

			test.cancel(h)
			h.endTargets(holder, 0, 0)
			h.launchNext(run.Num)

			want := []string{"m1 " + test.want, "m2 " + test.want}
			if got := h.targetStates(run.Num); !slices.Equal(got, want) {
				t.Errorf("machines = %q, want %q", got, want)
			}
			if r := h.run(run.Num); r.Class() != model.ClassSkipped || r.Text == "" || r.AwaitsRetry() {
				t.Errorf("run = %+v, want it skipped with a reason", r)
			}
			h.assertReports()
		})
	}
}

func TestCanceledWaitingRunLeavesEarlierFailureToBeRepaired(t *testing.T) {
	h := newDiskHarness(t, func(*model.Job) {})
	failed := h.runEverywhere(1)
	holder := h.launchManually("holder", nil, "m1")
	run, _ := h.launchRun("j", h.now/1000+1, "m1")

	h.pauseJob("j")
	h.endTargets(holder, 0)
	h.launchNext(run.Num)

	h.assertFailing("j", failed.Run, "m1")
	h.runOn("m1", 0)
	if h.jobStatus("j").LastSuccessMillis == 0 {
		t.Error("the repair has not completed the failed start")
	}
}

func TestCanceledCatchUpKeepsItsMachinesAwaited(t *testing.T) {
	h := newCatchUpHarness(t, nil)
	settings := model.DefaultSettings()
	settings.Resources = map[string]model.Resource{model.AllJobsResource: {Slots: 1}}
	h.job.StopAfterFailures.Machines = 1
	h.configure(settings, h.job)
	h.runScheduled(0, "a")
	run := h.resolveTo(h.catchUp("a").Num, "a")

	h.pauseJob("j")
	if launch := h.launchNext(run); launch != nil {
		t.Fatalf("the paused job was launched on %v", launch.Machines)
	}
	mustAccept(t, h.apply(&LiftWindow{Scope: model.ScopeJob, Name: "j", Pause: true}))

	h.now += 10 * time.Minute.Milliseconds()
	h.assertCandidates("a")
	h.assertReports()
}
