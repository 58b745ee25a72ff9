package ui

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// newRolloutFleet returns a fleet with the job "update".
func newRolloutFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("update", nil)
	return f
}

func TestStoppedRolloutIsNotShownAsFailedEverywhere(t *testing.T) {
	synctest.Test(t, testStoppedRolloutIsNotShownAsFailedEverywhere)
}

func testStoppedRolloutIsNotShownAsFailedEverywhere(t *testing.T) {
	f := newRolloutFleet()
	run := f.addFailedRun("update", time.Hour, "xcc", "no such package")
	h := newHandler(t, f)
	for path, want := range map[string]string{
		"/ui/":               "fails on 1 of 3 machines, 2 not started",
		"/ui/jobs":           "0 of 3, 2 not started",
		"/ui/jobs/update":    "on 1 of 3 machines, 2 not started",
		"/ui/runs":           ">on 1 of 3 machines, 2 not started",
		"/ui/runs/" + run.ID: "<h1>update failed on web-001 and was stopped; 2 machines were not started</h1>",
		"/ui/timeline":       "web-001: no such package",
		"/ui/machines":       "2 machines are fine",
	} {
		page := assertPageContains(t, h, path, want)
		assertOmits(t, page, "all 3 machines", "3 of 3", "3 that failed", "3 machines where it failed", "Messages of")
	}
	page := assertPageContains(t, h, "/ui/runs/"+run.ID)
	assertInOrder(t, page, ">1 failed<", ">2 not started<", `data-chosen="web-001"`)
}

func TestOverviewCountsNotStartedMachinesOfLargeRollout(t *testing.T) {
	f := newRolloutFleet()
	f.addRun("update", f.ago(time.Hour), "ooxx"+strings.Repeat("c", 296))
	assertPageContains(t, newHandler(t, f), "/ui/", "fails on 2 of 300 machines, 296 not started")
}

func TestOverviewCountsNotStartedMachinesAfterRerun(t *testing.T) {
	for _, test := range []struct{ rerun, want string }{
		{"x", "fails on 1 machine, 2 not started"},
		{"xx", "fails on 2 machines, 1 not started"},
		{"o", "fails with 2 of 3 machines not started"},
	} {
		f := newRolloutFleet()
		f.addRun("update", f.ago(time.Hour), "xcc")
		rerun := f.addRun("update", f.ago(time.Minute), test.rerun,
			func(r *model.Run) { r.Cause = model.CauseRerun })
		f.MakePartial(rerun.Num)
		assertPageContains(t, newHandler(t, f), "/ui/", test.want)
	}
}

func TestRerunFromOverviewDoesNotMixParameters(t *testing.T) {
	for canaryVersion, wantStatus := range map[string]int{"1.4": http.StatusSeeOther, "2.0": http.StatusConflict} {
		f := &fakeFleet{Node: apitest.New()}
		f.AddJob("update", func(j *model.JobStatus) {
			j.Job.Parameters = map[string]string{"VERSION": ".*"}
		})
		f.addRun("update", f.ago(time.Hour), "ox",
			func(r *model.Run) { r.Parameters = map[string]string{"VERSION": "1.4"} })
		canary := f.addRun("update", f.ago(time.Minute), "x",
			func(r *model.Run) { r.Parameters = map[string]string{"VERSION": canaryVersion} })
		f.MakePartial(canary.Num)
		h := newHandler(t, f)
		want := "<code>VERSION=1.4</code>"
		if wantStatus == http.StatusConflict {
			want = "web-002 failed with other parameters than the last run."
		}
		assertPageContains(t, h, "/ui/failing?do=start&job=update", want)
		if w := post(h, "/ui/failing/start", url.Values{"job": {"update"}, "key": {"k"}}); w.Code != wantStatus {
			t.Errorf("after %s: status = %d, want %d: %s", canaryVersion, w.Code, wantStatus, w.Body)
		}
	}
}

func TestRunPageWarnsOfNewerRunBeforeRerun(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("update", nil)
	old := f.addRun("update", f.ago(time.Hour), "xxx",
		func(r *model.Run) { r.Parameters = map[string]string{"VERSION": "1.4"} })
	f.addRun("update", f.ago(time.Minute), "oo",
		func(r *model.Run) { r.Parameters = map[string]string{"VERSION": "2.0"} })
	assertPageContains(t, newHandler(t, f), "/ui/runs/"+old.ID, "The job has since succeeded on 2 of the 3 failed "+
		"machines, and a newer run on web-001 used other parameters (VERSION=2.0).")
}

func TestPagesCountKilledMachines(t *testing.T) {
	f := newRolloutFleet()
	run := f.addRun("update", f.ago(time.Hour), "oxkk")
	f.UpdateRun(run.Num, func(r *model.Run) {
		r.State = model.RunKilled
		r.KilledBy = "mira"
	})
	h := newHandler(t, f)
	for _, path := range []string{"/ui/runs", "/ui/jobs/update", "/ui/runs/" + run.ID} {
		assertPageContains(t, h, path, "on 2 of 4 machines, 1 failed")
	}
}

func TestRunWithOneKilledMachineIsShownAsFailed(t *testing.T) {
	f := newRolloutFleet()
	run := f.addRun("update", f.ago(time.Hour), "ook")
	f.UpdateRun(run.Num, func(r *model.Run) { r.State = model.RunFailed })
	assertPageContains(t, newHandler(t, f), "/ui/runs", `"state bad">failed<`, ">on 1 of 3 machines")
	assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID, "failed on 1 of 3 machines")
}

func TestPagesExplainExitCodeOfSignal(t *testing.T) {
	f := newRolloutFleet()
	run := f.addRun("update", f.ago(time.Hour), "x")
	f.UpdateTarget(run.Num, 0, func(target *model.Target) { target.Code = 139 })
	for _, path := range []string{"/ui/jobs/update", "/ui/runs/" + run.ID} {
		assertPageContains(t, newHandler(t, f), path, "exit code 139 (probably SIGSEGV, a crash)")
	}
}

func TestLeftOutMachinesHaveFailuresInAPIButNotOnPage(t *testing.T) {
	f := newRolloutFleet()
	f.addRun("update", f.ago(time.Hour), "xcc")
	h := newHandler(t, f)
	assertPageContains(t, h, "/api/v1/summaries/machines?state=failed", `"web-001"`, `"web-002"`, `"web-003"`)
	assertOmits(t, assertPageContains(t, h, "/ui/machines?state=failed", "web-001"), "web-002", "web-003")
}
