package ui

import (
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func newUpdateJobFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("update", func(*model.JobStatus) {})
	return f
}

func TestIgnoredMachineIsNeitherOKNorFailed(t *testing.T) {
	f := newUpdateJobFleet()
	run := f.AddRunIgnoringMachine("update", model.OK)
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/jobs/update", "on 1 of 2 machines, 1 unreachable.",
		"1 of 2 machines ok, 1 unreachable")
	assertPageContains(t, h, "/ui/jobs", "1 of 2, 1 unreachable")
	page := assertPageContains(t, h, "/ui/runs/"+run.ID, "succeeded on 1 of 2 machines, 1 unreachable")
	assertOmits(t, page, "1 failed")
	assertOmits(t, assertPageContains(t, h, "/ui/runs", "2 machines, 1 unreachable"), "failed on 1")
}

func TestRerunOmitsCaughtUpMachines(t *testing.T) {
	f := newUpdateJobFleet()
	run := f.AddRunIgnoringMachine("update", model.Failed)
	assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID, "Start again on 2")
	f.AddCatchUpRun(run, "web-2")
	assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID, "Start again on web-1 …", "did not succeed: web-1.")
}

func TestJobPageMentionsPendingRetry(t *testing.T) {
	f := newUpdateJobFleet()
	run := f.AddRunIgnoringMachine("update", model.Failed)
	f.UpdateRun(run.Num, func(r *model.Run) {
		r.Attempt = &model.Attempt{First: r.ID, RetryMillis: f.Now().UnixMilli() + 300_000}
	})
	f.AddCatchUpRun(run, "web-2")
	assertPageContains(t, newHandler(t, f), "/ui/jobs/update", "failed on 1 of 2 machines. Next attempt")
}
