package ui

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestJobRowsOfferPermittedActions(t *testing.T) {
	f := newNightlyFleet()
	f.AddJob("a/b", func(j *model.JobStatus) { j.Job.Group = "db" })
	post(newHandler(t, f), "/ui/jobs/poll/pause", url.Values{"for": {"1h"}})
	page := assertPageContains(t, newHandler(t, f), "/ui/jobs", "/dump#start", "/dump#pause", "/poll#resume")
	assertOmits(t, page, "/poll#pause", "/dump#resume")

	token := f.createToken(t, model.RoleOperator, "db")
	page = get(t, newHandler(t, f), "/ui/jobs", "Authorization", token).Body.String()
	assertInOrder(t, page, "/a%2Fb#start", "/a%2Fb#pause")
	assertOmits(t, page, "/dump#", "/poll#")
}

func TestRunningJobShowsProgressOfCurrentRun(t *testing.T) {
	f := newNightlyFleet()
	f.addRun("dump", f.ago(3*time.Minute), "oss")
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/jobs?q=dump", "3 min</time>", "1 of 3 so far")
	assertPageContains(t, h, "/ui/", "1 of 3 done")
}

func TestJobsHeadlineCountsKnownFailures(t *testing.T) {
	f := newSampleFleet()
	post(newHandler(t, f), "/ui/jobs/backup_databases/known", url.Values{"remark": {"disk ordered"}})
	assertPageContains(t, newHandler(t, f), "/ui/jobs", "<h1>3 jobs, 2 are failing (1 known)</h1>")
}

// newSlowingFleet returns a fleet in which dump has slowed down from 10 to 50 minutes in the last four days. The last
// run of index was an outlier.
func newSlowingFleet() *fakeFleet {
	f := &fakeFleet{Node: apitest.New()}
	for _, name := range []string{"dump", "index"} {
		f.AddJob(name, func(s *model.JobStatus) { s.Job.Schedule.Hour, s.Job.Schedule.Min = "1", "30" })
	}
	for days := 14; days > 0; days-- {
		ago := time.Duration(days) * 24 * time.Hour
		f.addSuccessfulRun("dump", ago, time.Duration(max(6-days, 1))*10*time.Minute)
		f.addSuccessfulRun("index", ago, 7*time.Minute)
	}
	f.addSuccessfulRun("index", 5*time.Hour, 55*time.Minute)
	return f
}

func TestJobListMarksSlowerJobs(t *testing.T) {
	h := newHandler(t, newSlowingFleet())
	assertPageContains(t, h, "/ui/jobs", "Slower than before 1", `title="Slower than a week ago"`)
	assertOmits(t, assertPageContains(t, h, "/ui/jobs?state=slower", `id="j-dump"`), `id="j-index"`)
}

func TestJobListShowsThatRunningJobIsFailing(t *testing.T) {
	f := newRolloutFleet()
	f.addRun("update", f.ago(time.Hour), "x")
	f.addRun("update", f.ago(time.Minute), "s")
	assertInOrder(t, assertPageContains(t, newHandler(t, f), "/ui/jobs"), ">running</span>", ">failing</span>")
}

func TestMistypedMachineDoesNotMakeJobFail(t *testing.T) {
	f := newRolloutFleet()
	run := f.addRun("update", f.ago(time.Hour), "on")
	f.MakePartial(run.Num)
	f.UpdateTarget(run.Num, 1, func(t *model.Target) { t.EndReason = model.ReasonNotMatched })

	assertPageContains(t, newHandler(t, f), "/ui/", "The only job is fine")
}

func TestPagesCountOnlyMachinesThatStillFail(t *testing.T) {
	f := newRolloutFleet()
	f.addRun("update", f.ago(time.Hour), "xxx")
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/jobs/update"), "more machine")
	f.MakePartial(f.addRun("update", f.ago(time.Minute), "ox").Num)
	assertPageContains(t, newHandler(t, f), "/ui/jobs/update", "with earlier runs, it fails on 2 machines")
}

func TestLatestSuccessOnSubset(t *testing.T) {
	job := &api.JobSummary{Last: &api.RunSummary{ID: "full", Started: 1}}
	job.Recent = []api.Start{{At: 1, State: "ok", Run: "full"}}
	if got := new(page).LatestSuccessOnSubset(job); got != nil {
		t.Errorf("got %+v, want nil", got)
	}
	job.Recent = append(job.Recent, api.Start{At: 2, State: "ok", Run: "partial"})
	if got := new(page).LatestSuccessOnSubset(job); got == nil || got.Run != "partial" {
		t.Errorf("got %+v, want the partial run", got)
	}
}

func TestJobListIsCompleteOrShort(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for i := range 1001 {
		job := fmt.Sprintf("rebuild-the-search-index-%04d", i)
		if i == 1000 {
			job = "vacuum"
		}
		f.AddJob(job, func(s *model.JobStatus) { s.Job.Description = "Rebuilds the search index of one customer" })
		for n := 0; n < 20 && i < 400; n++ { // a history for all jobs makes the fake node slow
			f.addRun(job, f.ago(time.Duration(20-n)*time.Hour), "ox"[n%2:][:1])
		}
	}
	h := newHandler(t, f)

	if size := len(assertPageContains(t, h, "/ui/jobs", "of 1,001. Search to find the others.")); size > 500_000 {
		t.Errorf("the list of 1,001 jobs has %d bytes", size)
	}
	assertOmits(t, assertPageContains(t, h, "/ui/jobs?q=rebuild-the", "index-0999"), "Search to find the others")
}
