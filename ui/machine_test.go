package ui

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestMachinePageShowsOnlyItsOwnProblemsAndJobs(t *testing.T) {
	synctest.Test(t, testMachinePageShowsOnlyItsOwnProblemsAndJobs)
}

func testMachinePageShowsOnlyItsOwnProblemsAndJobs(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for job, hour := range map[string]string{"late": "23", "early": "12", "elsewhere": "13"} {
		f.AddJob(job, func(s *model.JobStatus) {
			s.Job.Schedule.Hour = hour
			s.Job.Targets = []string{"web-*"}
			if job == "elsewhere" {
				s.Job.Targets = []string{"db-*"}
			}
		})
	}
	f.addRun("early", f.ago(2*time.Hour), "oo")
	f.AppendOutput(f.addRun("late", f.ago(time.Hour), "ox").Num, 1, []byte("<disk> full\n"))
	f.addMachineWindow("web-002", f.ago(-time.Hour))
	h := newHandler(t, f)

	page := assertPageContains(t, h, machineURL("web-002"), "web-002 is in maintenance, and fails 1 job")
	assertInOrder(t, page, "Problems", ">late</a>", "&lt;disk&gt; full", `id="next"`, ">early</a>", ">late</a>",
		"Latest runs")
	_, jobs, _ := strings.Cut(page, `id="next"`)
	assertOmits(t, jobs, ">elsewhere</a>")
	assertOmits(t, assertPageContains(t, h, machineURL("web-001"), "web-001 has no failing job"), "Problems")
}

func TestMachinePageMarksPausedJob(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	for _, job := range []string{"archive", "backup"} {
		f.AddJob(job, func(s *model.JobStatus) {
			s.Job.Targets = []string{"web-*"}
			if job == "backup" {
				s.Paused = &model.Window{Scope: model.ScopeJob, Name: job, Pause: true, FromMillis: 1}
			}
		})
	}
	f.addRun("archive", f.ago(time.Hour), "o")

	page := assertPageContains(t, newHandler(t, f), machineURL("web-001"))

	_, jobs, _ := strings.Cut(page, `id="next"`)
	assertInOrder(t, jobs, ">archive</a>", ">backup</a>", ">paused<")
	unpaused, _, _ := strings.Cut(jobs, ">backup</a>")
	assertOmits(t, unpaused, ">paused<")
}

func TestMachineWithOldFailureIsNotFine(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("monthly", nil)
	f.addRun("monthly", f.ago(10*24*time.Hour), "ox")
	assertPageContains(t, newHandler(t, f), "/ui/machines", "fails 1 job", "1 machine is fine")
}

func TestRunOnSomeMachinesHidesNoOtherJobWithItsTargets(t *testing.T) {
	for name, tt := range map[string]struct {
		numberOfTargets int
		machines        []string
	}{
		"the job picks one machine": {numberOfTargets: 1},
		"the run names one machine": {machines: []string{"web-001"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := &fakeFleet{Node: apitest.New()}
			for job, count := range map[string]int{"archive": tt.numberOfTargets, "backup": 0} {
				f.AddJob(job, func(s *model.JobStatus) {
					s.Job.TargetType, s.Job.Targets = "grain", []string{"role:db"}
					s.Job.NumberOfTargets = count
				})
			}
			f.addRun("backup", f.ago(2*time.Hour), "oo")
			f.addRun("archive", f.ago(time.Hour), "o", func(r *model.Run) { r.Machines = tt.machines })

			page := assertPageContains(t, newHandler(t, f), machineURL("web-002"))

			assertInOrder(t, page, `id="next"`, ">backup</a>", "Latest runs")
		})
	}
}
