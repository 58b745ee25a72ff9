package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestJobsFilters(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) { s.Job.Command = "pg_dump shop" })
	n.AddJob("sync", func(s *model.JobStatus) { s.Job.Command = "rsync /srv/shop mirror:" })
	addFinishedRun(n, "dump", time.Hour, model.Failed, "")
	addFinishedRun(n, "sync", time.Hour, model.OK, "")
	addr := serve(t, n)
	listedJob := regexp.MustCompile(`(?m)^[a-z]+`)
	for _, test := range []struct {
		args, want string
		code       int
	}{
		{"--failing", "dump", 0},
		{"--failing -o name", "dump", 0},
		{"sync --failing", "", 0},
		{"--failing --slower", "", 0},
		{"shop", "dump sync", 0},
		{"RSYNC", "sync", 0},
		{"d*p", "dump", 0},
		{"shop --failing", "dump", 0},
		{"--search shop -o name", "dump sync", 0},
		{"shop -o name", "", exitNotFound},
		{"nothing --failing", "", exitNotFound},
		{"shop --search shop", "", exitUsage},
	} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Fields("jobs "+test.args)...)
		if got := strings.Join(listedJob.FindAllString(out, -1), " "); got != test.want || code != test.code {
			t.Errorf("jobs %s: got %q, exit %d; want %q, exit %d: %s", test.args, got, code, test.want, test.code, errs)
		}
	}
}

func TestTablesKeepResultsAt80Columns(t *testing.T) {
	const job = "replicate-customer-database-to-zurich"
	n := apitest.New()
	n.AddJob(job, nil)
	r := n.AddRun(job, n.Now().Add(-time.Hour), "a", "b", "c")
	n.FinishTarget(r.Num, 0, model.Failed, 1)
	n.FinishTarget(r.Num, 1, model.OK, 0)
	n.FinishTarget(r.Num, 2, model.NotStarted, 0)
	n.AddJob("verify", func(s *model.JobStatus) {
		s.Job.After = job
		s.Job.Schedule.Dom, s.Job.Schedule.Mon = "30", "2"
	})
	for _, command := range []string{"jobs", "runs", "report"} {
		_, out, _ := runOnTerminal(t, n, "", command)
		assertFitsWidth(t, out, 80)
		assertMatches(t, out, `failed on 1 of 3(, | [^…\n]*\n +|\n +)1 not started`)
	}
}
