package main

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/apitest"
)

func TestCommandsAgreeOnJobWithoutMachines(t *testing.T) {
	for name, test := range map[string]struct {
		change      func(*saltpeter.Run)
		wantFailing bool
	}{
		"nothing matched":    {func(*saltpeter.Run) {}, true},
		"own data unmatched": {func(r *saltpeter.Run) { r.Counts[saltpeter.Unmatched] = 2 }, true},
		"in maintenance":     {func(r *saltpeter.Run) { r.Counts[saltpeter.InMaintenance] = 2 }, false},
		"still running":      {func(r *saltpeter.Run) { r.Counts[saltpeter.Overlapping] = 2 }, false},
		"canceled":           {func(r *saltpeter.Run) { r.EndReason = saltpeter.ReasonCanceled }, false},
		"mistyped machine":   {func(r *saltpeter.Run) { r.Machines = []string{"bd1"} }, false},
	} {
		n := apitest.New()
		n.AddJob("sync", nil)
		r := n.AddRun("sync", n.Now().Add(-time.Hour))
		n.EndRun(r.Num, saltpeter.RunNoTargets, "no machine matched")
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
	n.AddJob("dump", func(s *saltpeter.JobStatus) {
		s.Known = &saltpeter.KnownFailure{Actor: "mira", Remark: "disk is ordered", Millis: n.Now().UnixMilli()}
	})
	addFinishedRun(n, "dump", time.Hour, saltpeter.Failed, "")
	addr := serve(t, n)
	for command, want := range map[string]string{
		"jobs":             `failed on 1 of 1 \(known\)`,
		"jobs show dump":   `Known +by mira at 2026-11-23 07:05:00 UTC: disk is ordered`,
		"why dump":         `marked as known by mira at 2026-11-23 07:05:00 UTC: disk is ordered`,
		"why dump -o json": `"known":\{"by":"mira"`,
	} {
		_, out, _ := runSpctl(t.Context(), n, addr, nil, strings.Fields(command)...)
		assertMatches(t, out, want)
	}
}

func TestFailedRerunDoesNotHideOtherFailingMachines(t *testing.T) {
	n := apitest.New()
	n.AddJob("dump", func(s *saltpeter.JobStatus) { s.FailsOn = []string{"db07", "db08"} })
	addFinishedRun(n, "dump", time.Hour, saltpeter.Failed, "")
	assertCommandPrints(t, n, "jobs", 0, "still fails on db07, db08")
	assertCommandPrints(t, n, "why dump", 0, "it is failing on db07, db08")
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
			finishRunAt(n, r, saltpeter.OK, "", start.Add(duration))
			n.UpdateRun(r.Num, func(r *saltpeter.Run) {
				r.StartedMillis = start.UnixMilli()
				r.EndedMillis = start.Add(duration).UnixMilli()
			})
		}
	}
	if got := assertCommandPrints(t, n, "jobs --slower -o name", 0, "dump"); strings.Contains(got, "sync") {
		t.Errorf("got %q, want only dump", got)
	}
}
