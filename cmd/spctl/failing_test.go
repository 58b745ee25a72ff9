package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestCommandsAgreeOnJobWithoutMachines(t *testing.T) {
	synctest.Test(t, testCommandsAgreeOnJobWithoutMachines)
}

func testCommandsAgreeOnJobWithoutMachines(t *testing.T) {
	for name, test := range map[string]struct {
		change      func(*model.Run)
		wantFailing bool
	}{
		"nothing matched":    {func(*model.Run) {}, true},
		"own data unmatched": {func(r *model.Run) { r.Counts[model.Unmatched] = 2 }, true},
		"in maintenance":     {func(r *model.Run) { r.Counts[model.InMaintenance] = 2 }, false},
		"still running":      {func(r *model.Run) { r.Counts[model.Overlapping] = 2 }, false},
		"canceled":           {func(r *model.Run) { r.EndReason = model.ReasonCanceled }, false},
		"mistyped machine":   {func(r *model.Run) { r.Machines = []string{"bd1"} }, false},
	} {
		n := apitest.New()
		n.AddJob("sync", nil)
		r := n.AddRun("sync", n.Now().Add(-time.Hour))
		n.EndRun(r.Num, model.RunNoTargets, "no machine matched")
		n.UpdateRun(r.Num, test.change)
		addr := serve(t, n)
		for command, mark := range map[string]string{
			"report -o json": `"job_state":"failing"`, "jobs --failing": "sync", "status": "1 failing",
		} {
			_, out, _ := runSpctl(t.Context(), n, addr, nil, strings.Fields(command)...)
			if strings.Contains(out, mark) != test.wantFailing {
				t.Errorf("%s: spctl %s: want failing = %v, got:\n%s", name, command, test.wantFailing, out)
			}
		}
	}
}

func TestKnownFailureIsShown(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *model.JobStatus) {
		s.Known = &model.KnownFailure{Actor: "mira", Remark: "disk is ordered", Millis: n.Now().UnixMilli()}
	})
	addFinishedRun(n, "dump", time.Hour, model.Failed, "")
	addr := serve(t, n)
	for command, want := range map[string]string{
		"jobs":             `failed on 1 of 1 \(known\), disk is ordered`,
		"report":           `marked as known by mira at 2026-11-23 07:05:00 UTC: disk is ordered`,
		"jobs show dump":   `Known +by mira at 2026-11-23 07:05:00 UTC: disk is ordered`,
		"why dump":         `marked as known by mira at 2026-11-23 07:05:00 UTC: disk is ordered`,
		"why dump -o json": `"known":\{"by":"mira"`,
	} {
		_, out, _ := runSpctl(t.Context(), n, addr, nil, strings.Fields(command)...)
		assertMatches(t, out, want)
	}
}

func TestFailedRerunDoesNotHideOtherFailingMachines(t *testing.T) {
	synctest.Test(t, testFailedRerunDoesNotHideOtherFailingMachines)
}

func testFailedRerunDoesNotHideOtherFailingMachines(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	first := n.AddRun("dump", n.Now().Add(-2*time.Hour), "db08")
	n.FinishTarget(first.Num, 0, model.Failed, 1)
	rerun := n.AddRun("dump", n.Now().Add(-time.Hour), "db07")
	n.MakePartial(rerun.Num)
	n.FinishTarget(rerun.Num, 0, model.Failed, 1)

	assertCommandPrints(t, n, "jobs", 0, "still fails on db07, db08")
	assertCommandPrints(t, n, "why dump", 0, "it is failing on db07, db08")
	assertCommandPrints(t, n, "report", 0, "also still failing on db08\n")
}

func TestKilledMachineIsNoEarlierFailure(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	run := n.AddRun("dump", n.Now().Add(-time.Hour), "db07", "db08")
	n.FinishTarget(run.Num, 0, model.Killed, 0)
	n.FinishTarget(run.Num, 1, model.Failed, 1)
	if out := assertCommandPrints(t, n, "why dump", 0, "db07"); strings.Contains(out, "earlier") {
		t.Errorf("the job's only run is reported with earlier failures:\n%s", out)
	}
}

func TestBusyMachinesAreNoTargetingProblem(t *testing.T) {
	run := api.Run{State: model.RunNoTargets.String(), Counts: map[string]int{model.Overlapping.String(): 2}}
	if isTargetingProblem(&run) {
		t.Error("a run whose machines were all busy is blamed on the job's targets")
	}
}

func TestFailedLogsSkipRunsThatHideTheFailure(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	addFinishedRun(n, "dump", time.Hour, model.Failed, "disk full\n")
	typo := n.AddRun("dump", n.Now().Add(-30*time.Minute))
	n.EndRun(typo.Num, model.RunNoTargets, "no machine matched")
	assertCommandPrints(t, n, "logs dump --failed", 0, "disk full")
	assertCommandPrints(t, n, "logs dump --failed -m db07", 0, "disk full")

	addFinishedRun(n, "dump", time.Minute, model.OK, "")
	got := assertCommandPrints(t, n, "logs dump --failed", 0, "the last failure was 1h ago; see: spctl logs dump_")
	if strings.Contains(got, "disk full") {
		t.Errorf("a job that has recovered shows its old failure:\n%s", got)
	}
}

func TestExitCodeOfSignalIsExplained(t *testing.T) {
	synctest.Test(t, testExitCodeOfSignalIsExplained)
}

func testExitCodeOfSignalIsExplained(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	run := n.AddRun("dump", n.Now().Add(-time.Hour), "db07")
	n.AppendOutput(run.Num, 0, []byte("Killed\n"))
	n.FinishTarget(run.Num, 0, model.Failed, 137)
	for _, command := range []string{"why dump", "report", "runs machines " + run.ID} {
		assertCommandPrints(t, n, command, 0, "probably SIGKILL, often out of memory")
	}
}

func TestDurationExcludesWaitToStart(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	run := n.AddRun("dump", n.Now().Add(-time.Hour), "db07")
	n.FinishTarget(run.Num, 0, model.OK, 0)
	n.UpdateRun(run.Num, func(r *model.Run) {
		r.StartedMillis = r.ClaimedMillis + 180_000
		r.EndedMillis = r.StartedMillis + 42_000
	})
	assertCommandPrints(t, n, "jobs", 0, " 42s ")
	assertMatches(t, assertCommandPrints(t, n, "runs", 0, " 42s "), "waited 3m00s to start")
	assertCommandPrints(t, n, "why dump", 0, "after 42s; waited 3m00s to start")
}

func TestJobsListsSlowerJobs(t *testing.T) {
	n := apitest.New()
	for job, newDuration := range map[string]time.Duration{"dump": time.Hour, "sync": time.Minute} {
		n.AddJob(job, nil)
		for days := 14; days > 0; days-- {
			start := n.Now().AddDate(0, 0, -days)
			duration := newDuration
			if days > 6 {
				duration = time.Minute
			}
			r := n.AddRun(job, start, "db07")
			finishRunAt(n, r, model.OK, "", start.Add(duration))
			n.UpdateRun(r.Num, func(r *model.Run) {
				r.StartedMillis = start.UnixMilli()
				r.EndedMillis = start.Add(duration).UnixMilli()
			})
		}
	}
	if got := assertCommandPrints(t, n, "jobs --slower -o name", 0, "dump"); strings.Contains(got, "sync") {
		t.Errorf("got %q, want only dump", got)
	}
}

func TestReportNamesMachineThatStillFails(t *testing.T) {
	synctest.Test(t, testReportNamesMachineThatStillFails)
}

func testReportNamesMachineThatStillFails(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	for _, messages := range [][]string{{"no route\n"}, {"disk full\n", "no table\n"}} {
		r := n.AddRun("dump", n.Now().Add(-time.Hour), []string{"app-01", "app-02"}[:len(messages)]...)
		for i, message := range messages {
			n.AppendOutput(r.Num, i, []byte(message))
			n.FinishTarget(r.Num, i, model.Failed, 1)
		}
	}
	rerun := n.AddRun("dump", n.Now().Add(-time.Minute), "app-01")
	n.UpdateRun(rerun.Num, func(r *model.Run) { r.Machines = []string{"app-01"} })
	n.FinishTarget(rerun.Num, 0, model.OK, 0)
	assertMatches(t, assertCommandPrints(t, n, "report", 0, "app-02: no table (and 1 other message)\n"),
		"app-01: no route; no longer failing on app-01")
	assertCommandPrints(t, n, "jobs show dump", 0, ", but only on 1 machine")
}

func TestLongResultKeepsJobsAligned(t *testing.T) {
	n := apitest.New()
	for _, job := range []string{"a", "b"} {
		n.AddJob(job, nil)
		addFinishedRun(n, job, time.Hour, model.Failed, "")
	}
	n.AddJob("dump", nil)
	failed := n.AddRun("dump", n.Now().Add(-time.Hour), "app-02.example.com", "app-03.example.com")
	n.FinishTarget(failed.Num, 0, model.Failed, 1)
	n.FinishTarget(failed.Num, 1, model.Failed, 1)
	elsewhere := n.AddRun("dump", n.Now().Add(-time.Minute), "db07")
	n.MakePartial(elsewhere.Num)
	n.FinishTarget(elsewhere.Num, 0, model.OK, 0)
	_, out, _ := runOnTerminal(t, n, "", "jobs", "--failing")
	assertMatches(t, out, `\n    still fails on app-02.example.com, app-03.example.com\n`)
	for line := range strings.Lines(out) {
		if len([]rune(line)) > 81 {
			t.Errorf("line is wider than the terminal: %s", line)
		}
	}
}

func TestRetryThatDidNotStartKeepsEarlierMessage(t *testing.T) {
	synctest.Test(t, testRetryThatDidNotStartKeepsEarlierMessage)
}

func testRetryThatDidNotStartKeepsEarlierMessage(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	first := n.AddRun("dump", n.Now().Add(-time.Hour), "db07")
	n.AppendOutput(first.Num, 0, []byte("error: disk full\n"))
	n.FinishTarget(first.Num, 0, model.Failed, 1)
	retry := n.AddRun("dump", n.Now().Add(-time.Minute), "db07")
	n.FinishTarget(retry.Num, 0, model.NotStarted, 254)
	n.UpdateTarget(retry.Num, 0, func(t *model.Target) { t.Text = "maintenance" })
	n.UpdateRun(first.Num, func(r *model.Run) { r.Attempt = &model.Attempt{First: first.ID, Next: retry.ID} })
	n.UpdateRun(retry.Num, func(r *model.Run) {
		r.Cause = model.CauseRetry
		r.Parent = first.ID
		r.Attempt = &model.Attempt{First: first.ID, Number: 1}
	})
	for _, command := range []string{"why dump", "report"} {
		assertCommandPrints(t, n, command, 0, "error: disk full (not retried: maintenance)")
	}
}

func TestReportPutsOpenFailureFirst(t *testing.T) {
	for name, test := range map[string]struct {
		target   model.TargetState
		reason   model.EndReason
		runState model.RunState
	}{
		"mistyped machine":      {model.NotStarted, model.ReasonNotMatched, model.RunFailed},
		"killed run":            {model.Killed, 0, model.RunKilled},
		"failure in killed run": {model.Failed, 0, model.RunKilled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := apitest.New()
				n.AddJob("dep", nil)
				addFinishedRun(n, "dep", 3*time.Hour, model.Failed, "disk full")
				r := n.AddRun("dep", n.Now().Add(-time.Hour), "web-01", "db-01")
				n.MakePartial(r.Num)
				n.FinishTarget(r.Num, 0, model.OK, 0)
				n.FinishTarget(r.Num, 1, test.target, 1)
				n.UpdateTarget(r.Num, 1, func(t *model.Target) { t.EndReason = test.reason })
				n.UpdateRun(r.Num, func(r *model.Run) { r.State = test.runState })
				got := assertCommandPrints(t, n, "report", 0, "db07: disk full\n")
				assertMatches(t, got, `MESSAGE\ndep .*db07: disk full\ndep `)
				if strings.Contains(got, "no longer") || strings.Contains(got, "still failing on") {
					t.Errorf("the report misstates where the job fails:\n%s", got)
				}
			})
		})
	}
}

func TestFailureGroupWithoutMessageHasNoSeparator(t *testing.T) {
	group := api.FailedRunGroup{JobFailsElsewhere: []string{"web-01"}}
	if got, want := new(cli).describeFailureGroup(&group), "still failing on web-01"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRetryIsNotAttributedToSchedule(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	retry := n.AddRun("dump", n.Now(), "db07")
	n.UpdateRun(retry.Num, func(r *model.Run) {
		r.Cause = model.CauseRetry
		r.Parent = "dump_1"
	})
	assertMatches(t, assertCommandPrints(t, n, "runs show "+retry.ID, 0, "By"), `^By +automatic retry of dump_1 `)
}

func TestKnownSucceedsAfterRunThatWasOnlyKilled(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", nil)
	n.AddJob("fine", nil)
	addFinishedRun(n, "fine", time.Hour, model.OK, "")
	run := n.AddRun("dump", n.Now(), "db07")

	assertCommandPrints(t, n, "kill --yes "+run.ID, 0, run.ID)

	assertCommandPrints(t, n, "jobs known dump ticket", 0, "nothing was marked")
	assertCommandPrints(t, n, "jobs known dump --for 1h -o json", 0, `"known":null`)
	assertCommandPrints(t, n, "jobs known fine", exitConflict, "no problem to mark")
}
