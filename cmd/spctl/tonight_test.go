package main

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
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
		n.AddJob(job, func(s *model.JobStatus) {
			s.Job.Schedule.Hour = setup.hour
			s.Job.Targets = setup.machines
		})
		r := n.AddRun(job, n.Now().Add(-time.Hour), setup.machines...)
		for i := range setup.machines {
			n.FinishTarget(r.Num, i, model.OK, 0)
		}
	}
	n.AddWindow(model.Window{
		Scope: model.ScopeMachine, Name: "db*", IsPattern: true, FromMillis: n.Now().UnixMilli(),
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
	n.AddJob("dump", func(s *model.JobStatus) { s.Job.Schedule.Hour = "9" })
	n.AddJob("load", func(s *model.JobStatus) {
		s.Job.Schedule.Year = "2020"
		s.Job.After = "dump"
	})
	n.AddWindow(model.Window{Scope: model.ScopeJob, Name: "dump", Pause: true, FromMillis: 1})
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "tonight")
	assertMatches(t, out, `load .* won't run: dump is paused`)
}

func TestTonightExplainsFollowersOfJobThatRunsNowhere(t *testing.T) {
	const blocked = ` .* won't run: all machines of dump are in maintenance`
	for _, test := range []struct{ hour, covered, want string }{
		{"9", "db*", `load` + blocked + `.*\nmail` + blocked},
		{"9", "db1", `load .*  after dump\nmail .*  after load\n`},
		{"9,13", "db*", `mail` + blocked + `(?s:.*)load .*13:0.*  after dump\n`},
		{"*", "db*", `load .*12:0.*repeats`},
		{"8-11", "db*", `load` + blocked},
	} {
		n := apitest.New()
		n.AddJob("dump", func(s *model.JobStatus) { s.Job.Schedule.Hour = test.hour })
		r := n.AddRun("dump", n.Now().Add(-time.Hour), "db1", "db2")
		n.FinishTarget(r.Num, 0, model.OK, 0)
		n.FinishTarget(r.Num, 1, model.OK, 0)
		n.UpdateRun(r.Num, func(r *model.Run) { r.EndedMillis = r.ClaimedMillis + 1000 })
		for job, predecessor := range map[string]string{"load": "dump", "mail": "load"} {
			n.AddJob(job, func(s *model.JobStatus) {
				s.Job.Schedule.Year = "2020"
				s.Job.After = predecessor
			})
		}
		n.AddWindow(model.Window{
			Scope: model.ScopeMachine, Name: test.covered, IsPattern: true, FromMillis: n.Now().UnixMilli(),
			UntilMillis: n.Now().Add(4 * time.Hour).UnixMilli(),
		})
		_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "tonight")
		assertMatches(t, out, test.want)
	}
}

func TestTonightSuggestsGroup(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) { s.Job.Group = "db" })
	_, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "tonight", "--group", "dbb")
	assertMatches(t, errs, `did you mean db\?`)
}
