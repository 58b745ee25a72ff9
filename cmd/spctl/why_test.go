package main

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// If a start was skipped because of an earlier run, spctl why describes that run. It does not suggest spctl logs for
// machines that never started the command.
func TestWhyShowsBlockingRun(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	run := n.AddRun("sync", n.Now().Add(-time.Hour), "web1", "web2")
	n.FinishTarget(run.Num, 0, model.Unreachable, 255)
	n.AddSkips("sync", model.Skip{
		Reason: model.SkipOverlap, First: n.Now().Unix(), Last: n.Now().Unix(), Count: 1, Detail: run.ID,
	})
	addr := serve(t, n)
	code, out, errs := runSpctl(t.Context(), n, addr, nil, "why", "sync")
	for _, want := range []string{
		"overlap (" + run.ID + ")\nit was blocked by:\nrun " + run.ID, "unreachable on 1 machine: web1",
		"waiting on 1 machine: web2", "spctl doctor web1", "spctl kill " + run.ID,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("output does not contain %q", want)
		}
	}
	if code != 0 || strings.Contains(out, "spctl logs") {
		t.Errorf("exit %d, want 0 and no spctl logs hint\n%s%s", code, out, errs)
	}
	_, out, _ = runSpctl(t.Context(), n, addr, nil, "why", "sync", "-o", "json")
	if !strings.Contains(out, `"blocker":{`) {
		t.Errorf("JSON output has no blocker: %s", out)
	}
}

// spctl why explains why a job is not due on a given day, whether that day is in the past or the future.
func TestWhyExplainsDayOff(t *testing.T) {
	n := apitest.New()
	n.AddJob("patch", func(j *model.JobStatus) {
		j.Job.Schedule.Hour = "3"
		j.Job.Schedule.Dow = "sat"
		j.Job.Schedule.Except = "holidays(2026-12-26),2026-11-21"
		j.Job.Schedule.Every = "2 weeks from 2026-11-07"
	})
	addr := serve(t, n)
	for at, want := range map[string]string{
		"2026-12-26": "it is not due on Sat 2026-12-26: every 2 weeks from 2026-11-07",
		"2026-12-19": "in the future",
		"2026-12-20": "it is not due then",
		"2026-11-21": "it is not due on Sat 2026-11-21: 2026-11-21",
	} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, "why", "patch", "--at", at)
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: exit %d, want 0 and %q in\n%s%s", at, code, want, out, errs)
		}
	}
	code, out, errs := runSpctl(t.Context(), n, addr, nil, "jobs", "explain", "--job", "patch", "-n", "2", "--after",
		"2026-11-10T00:00:00Z")
	if code != 0 || !strings.Contains(out, "2026-12-05 03:00:00") || !strings.Contains(out, "not on 2026-11-21") {
		t.Errorf("exit %d, want 0, the start on 2026-12-05 and the day off 2026-11-21\n%s%s", code, out, errs)
	}
}

// A run on the healthy machine doesn't hide the failure on the broken one.
func TestOpenFailureShownAfterSuccessElsewhere(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	failed := n.AddRun("sync", n.Now().Add(-time.Hour), "web1", "web2")
	n.FinishTarget(failed.Num, 0, model.OK, 0)
	n.FinishTarget(failed.Num, 1, model.Failed, 3)
	healthy := n.AddRun("sync", n.Now().Add(-time.Minute), "web1")
	n.MakePartial(healthy.Num)
	n.FinishTarget(healthy.Num, 0, model.OK, 0)
	addr := serve(t, n)
	for command, want := range map[string]string{
		"jobs":      "ok on 1, still fails on web2",
		"jobs show": "Fails on   web2",
		"why":       "it has not succeeded on web2 since it failed:\nrun " + failed.ID,
	} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, append(strings.Fields(command), "sync")...)
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: exit %d, want 0 and %q in\n%s%s", command, code, want, out, errs)
		}
	}
	_, out, _ := runSpctl(t.Context(), n, addr, nil, "jobs", "show", "sync", "-o", "json")
	if !strings.Contains(out, `"fails_on":["web2"]`) {
		t.Errorf("JSON output does not list web2 in fails_on: %s", out)
	}
}

// A run that started on no machine has no output, so spctl logs suggests spctl why.
func TestLogsWhenNoMachineStarted(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	run := n.AddRun("sync", n.Now().Add(-time.Hour), "web1", "web2")
	n.FinishTarget(run.Num, 0, model.Unreachable, 255)
	n.FinishTarget(run.Num, 1, model.NotStarted, 254)
	code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "logs", "sync")
	if code != 0 || out != "" || !strings.HasSuffix(errs, "started on none of these machines; see: spctl why sync\n") {
		t.Errorf("exit %d, want 0, no output and a hint to run spctl why\n%s%s", code, out, errs)
	}
}

func TestCommandsFindOldRuns(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) { s.Job.Schedule.Hour, s.Job.Schedule.Min = "2", "0" })
	today := n.Now().Truncate(24 * time.Hour).Add(2 * time.Hour)
	var old *model.Run
	for ago := 30; ago >= 0; ago-- {
		r := n.AddRun("dump", today.AddDate(0, 0, -ago), "db1")
		if ago != 20 {
			finishRunAt(n, r, model.OK, "", today.AddDate(0, 0, -ago).Add(time.Minute))
			continue
		}
		old = r
		finishRunAt(n, r, model.Failed, "", today.AddDate(0, 0, -ago).Add(time.Hour))
		// The run started late, and its output has been deleted.
		n.UpdateRun(r.Num, func(r *model.Run) {
			r.ClaimedMillis, r.OutputDropped = r.ClaimedMillis+20*60_000, true
		})
	}
	addr, day := serve(t, n), today.AddDate(0, 0, -20).Format(time.DateOnly)
	for want, args := range map[string][]string{
		"run " + old.ID:            {"why", "dump", "--at", day + " 02:00"},
		"0 starts ok, 1 failed":    {"report", "--until", day + " 06:00"},
		"20 starts ok, 1 failed":   {"report", "--since", day},
		"was deleted to make room": {"logs", old.ID},
	} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, args...)
		if code != 0 || !strings.Contains(out+errs, want) {
			t.Errorf("%v: exit %d, want %q in\n%s%s", args, code, want, out, errs)
		}
	}
}

func TestWhyNamesTriggerOnce(t *testing.T) {
	job := &api.Job{Name: "load", NeverDue: true, After: "export", Schedule: api.Schedule{Words: "after export"}}
	if got, want := (&cli{}).describeNextStart(job), "load runs after export"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhyWrapsProseButNotCommands(t *testing.T) {
	_, out, _ := runOnTerminal(t, apitest.SampleNode(), "", "why", "backup_databases", "--at", "02:05")
	const command = "  spctl start backup_databases --failed-of " + failedRun + " --follow\n"
	assertMatches(t, out, "on those machines:\n"+command)
	assertFitsWidth(t, out, 80)
}

func TestWhyFindsManualRunByTime(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	began := n.Now().Add(-97 * time.Minute)
	run := n.AddRun("sync", began, "web1")
	n.UpdateRun(run.Num, func(r *model.Run) {
		r.Cause = model.CauseManual
		r.Tick = 0
	})
	addr := serve(t, n)
	_, out, _ := runSpctl(t.Context(), n, addr, nil, "why", "sync", "--at", began.Format(time.RFC3339))
	if !strings.Contains(out, "run "+run.ID) {
		t.Errorf("why printed %s; want the manual run", out)
	}
	if _, _, errs := runSpctl(t.Context(), n, addr, nil, "why", run.ID); !strings.Contains(errs, "runs show "+run.ID) {
		t.Errorf("why of a run printed %s; want a pointer to runs show", errs)
	}
}

func TestWhyReportsInvalidConfiguration(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	n.SetStatus(func(s *summary.NodeStatus) {
		s.Diagnostics = []model.Diagnostic{
			{File: "a.yaml", Line: 1, Level: "error", Path: "newer.min", Message: "out of range"},
			{File: "b.yaml", Line: 2, Level: "error", Path: "new.hour", Message: "out of range"},
		}
	})
	const warning = "the configuration files have errors, so new jobs and edits in them are not active"
	assertMatches(t, assertCommandPrints(t, n, "why new", exitNotFound, warning), "b.yaml:2")
	assertMatches(t, assertCommandPrints(t, n, "why sync", 0, warning), "a.yaml:1")
	for _, command := range []string{"start sync", "jobs", "tonight", "report"} {
		assertCommandPrints(t, n, command, 0, warning)
	}
}

func TestWhyQuotesMaintenanceOfEachMachine(t *testing.T) {
	n := apitest.New()
	n.AddJob("sync", nil)
	machines := []string{"web-01", "web-02"}
	run := n.AddRun("sync", n.Now().Add(-time.Hour), machines...)
	for i, machine := range machines {
		n.UpdateTarget(run.Num, i, func(target *model.Target) {
			target.State = model.InMaintenance
			target.Text = `maintenance of machine "` + machine + `" by mira (new disks)`
		})
	}
	assertCommandPrints(t, n, "why sync", 0, `maintenance of machine "web-02" by mira (new disks)`)
}

func TestWhyExplainsTimeBeforeJobWasDefined(t *testing.T) {
	now := time.Date(2026, 11, 23, 7, 0, 0, 0, time.UTC)
	c := new(cli)
	c.now = func() time.Time { return now }
	at := now.Add(-5 * time.Hour)
	earlier, later := api.TimeOf(at.Add(-time.Hour)), api.TimeOf(at.Add(time.Hour))
	for want, diag := range map[string]jobDiagnosis{
		"the job was added later":     {Next: later, Revision: &api.Revision{Since: later, Added: 1}},
		"added or last edited later":  {Next: later, Revision: &api.Revision{Since: later, Changed: 1}},
		"the job's history begins at": {Next: later, HistoryFrom: later},
		"it is not due then; next":    {Next: later, HistoryFrom: later, Revision: &api.Revision{Since: earlier}},
		"may have been starting":      {Next: api.TimeOf(at), Revision: &api.Revision{Since: earlier}},
	} {
		assertMatches(t, strings.Join(c.describeMissingStart(&diag, timeRange{at, at}), "\n"), want)
	}
	assertCommandPrints(t, apitest.SampleNode(), "why backup_databases --at 2026-01-05T11:11:00Z", 0, "later, at ")
}

func TestWhyNamesBlockedPredecessor(t *testing.T) {
	n := apitest.New()
	n.AddJob("export", nil)
	addFinishedRun(n, "export", time.Hour, model.Failed, "")
	for name, predecessor := range map[string]string{"load": "export", "mail": "load"} {
		n.AddJob(name, func(s *model.JobStatus) {
			s.Job.Schedule.Year = "2020"
			s.Job.After = predecessor
		})
	}
	assertCommandPrints(t, n, "why mail", 0, "it follows export, which is failing on db07; see: spctl why export")
	n.AddJob("load", func(s *model.JobStatus) {
		s.Job.After = "export"
		s.Paused = &model.Window{Scope: model.ScopeJob, Name: "load", Pause: true, FromMillis: 1}
	})
	assertCommandPrints(t, n, "why mail", 0, "it follows load, which is paused")
	assertCommandPrints(t, n, "why mail --at 06:30", 0, "was not started by load then")
	n.AddJob("load", func(s *model.JobStatus) {
		s.Job.After = "export"
		s.Paused = &model.Window{Pause: true, FromMillis: 1, UntilMillis: 2} // it has ended
	})
	assertCommandPrints(t, n, "why mail", 0, "it follows export, which is failing")
	n.AddWindow(model.Window{Scope: model.ScopeJob, Name: "export", FromMillis: 1})
	assertCommandPrints(t, n, "why load", 0, "it follows export, which is in maintenance")
}

func TestWhyReportsThatPartialRunStartsNoFollower(t *testing.T) {
	n := apitest.New()
	n.AddJob("export", nil)
	n.AddJob("load", func(s *model.JobStatus) { s.Job.After = "export" })
	r := n.AddRun("export", n.Now().Add(-time.Hour), "db07")
	n.FinishTarget(r.Num, 0, model.OK, 0)
	n.UpdateRun(r.Num, func(r *model.Run) { r.Machines = []string{"db07"} })
	assertCommandPrints(t, n, "why load", 0, "it follows export, which last ran on only some machines")
}

func TestNextStartAfterPauseIsShown(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) {
		s.Paused = &model.Window{Pause: true, FromMillis: 1, UntilMillis: n.Now().Add(time.Minute).UnixMilli()}
	})
	assertCommandPrints(t, n, "why dump", 0, "next: in 55m (paused now)")
}

func TestWhyOmitsExpiredPause(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) {
		s.Paused = &model.Window{Pause: true, FromMillis: 1, UntilMillis: n.Now().Add(-time.Second).UnixMilli()}
	})
	if out := assertCommandPrints(t, n, "why dump", 0, "next: in 55m"); strings.Contains(out, "pause") {
		t.Errorf("an expired pause is reported:\n%s", out)
	}
}

func TestResumeIsAdvisedOnlyDuringPause(t *testing.T) {
	skip := &api.JobSkip{Job: "dump"}
	skip.Reason = model.SkipPaused.String()
	for pause, want := range map[*api.Window]string{
		nil: "start it now", {Active: false}: "start it now", {Active: true}: "spctl jobs resume dump",
	} {
		advice := chooseNextStep(t.Context(), nil, &jobDiagnosis{Job: api.Job{Name: "dump", Paused: pause}, Skip: skip})
		assertMatches(t, strings.Join(advice, "\n"), want)
	}
}
