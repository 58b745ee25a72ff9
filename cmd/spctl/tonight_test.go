package main

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestTonightShowsMachinesInMaintenance(t *testing.T) {
	n := apitest.New()
	for job, setup := range map[string]struct {
		hour     string
		machines []string
	}{
		"dump":   {"9", []string{"db1", "db2"}},
		"sync":   {"9", []string{"db1", "web1"}},
		"hourly": {"*", []string{"db2", "web2"}},
		"later":  {"23", []string{"db1"}},
	} {
		n.AddJob(job, func(s *saltpeter.JobStatus) {
			s.Job.Schedule.Hour = setup.hour
			s.Job.Targets = setup.machines
		})
		r := n.AddRun(job, n.Now().Add(-time.Hour), setup.machines...)
		for i := range setup.machines {
			n.FinishTarget(r.Num, i, saltpeter.OK, 0)
		}
	}
	n.AddWindow(saltpeter.Window{
		Scope: saltpeter.ScopeMachine, Name: "db*", Pattern: true, FromMillis: n.Now().UnixMilli(),
		UntilMillis: n.Now().Add(4 * time.Hour).UnixMilli(),
	})
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "tonight")
	for _, want := range []string{
		`dump .* runs nowhere: 2 machines in maintenance\n`, `sync .* skips 1 machine in maintenance\n`,
		`hourly .* first start skips 1 machine in maintenance\n`, `later .* -\n`,
	} {
		assertMatches(t, out, want)
	}
}

func TestTonightExplainsFollowerOfPausedJob(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *saltpeter.JobStatus) { s.Job.Schedule.Hour = "9" })
	n.AddJob("load", func(s *saltpeter.JobStatus) {
		s.Job.Schedule.Year = "2020"
		s.Job.After = "dump"
	})
	n.AddWindow(saltpeter.Window{Scope: saltpeter.ScopeJob, Name: "dump", Pause: true, FromMillis: 1})
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "tonight")
	assertMatches(t, out, `load .* won't run: dump is paused`)
}
