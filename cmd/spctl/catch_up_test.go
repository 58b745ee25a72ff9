package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// newCaughtUpNode returns a node with a scheduled run that failed on web-1, and a catch-up run that succeeded on web-2.
func newCaughtUpNode() (n *apitest.Node, scheduled, catchUp *model.Run) {
	n = apitest.New()
	n.AddJob("update", func(*model.JobStatus) {})
	scheduled = n.AddRunIgnoringMachine("update", model.Failed)
	return n, scheduled, n.AddCatchUpRun(scheduled, "web-2")
}

func TestFailedOfOmitsCaughtUpMachines(t *testing.T) {
	for state, want := range map[model.RunState]bool{
		model.RunOK: false, model.RunRunning: false, model.RunFailed: true,
	} {
		n, scheduled, catchUp := newCaughtUpNode()
		if state != model.RunOK {
			n.UpdateTarget(catchUp.Num, 0, func(t *model.Target) { t.State = model.Failed })
			n.UpdateRun(catchUp.Num, func(r *model.Run) { r.State = state })
		}
		_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil,
			"start", "update", "--failed-of", scheduled.ID, "-o", "json")
		if !strings.Contains(out, "web-1") || strings.Contains(out, "web-2") != want {
			t.Errorf("catch-up run is %s: got %s%s; want web-1, and web-2 = %v", state, out, errs, want)
		}
	}
}

func TestCatchUpRunDoesNotHidePendingRetry(t *testing.T) {
	synctest.Test(t, testCatchUpRunDoesNotHidePendingRetry)
}

func testCatchUpRunDoesNotHidePendingRetry(t *testing.T) {
	n, scheduled, _ := newCaughtUpNode()
	n.UpdateRun(scheduled.Num, func(r *model.Run) {
		r.Attempt = &model.Attempt{First: r.ID, RetryMillis: n.Now().UnixMilli() + 300_000}
	})
	n.AppendOutput(scheduled.Num, 0, []byte("disk full\n"))
	for _, line := range []string{"why update", "logs update --failed"} {
		_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields(line)...)
		if !strings.Contains(out+errs, "run "+scheduled.ID+" of") || !strings.Contains(out, "disk full") {
			t.Errorf("%s printed %s%s; want the failed run and its output", line, out, errs)
		}
	}
}

func TestWhyReportsEndOfCatchUp(t *testing.T) {
	n := apitest.New()
	n.AddJob("update", func(s *model.JobStatus) { s.Job.CatchUp = 20 * time.Hour })
	run := n.AddRunAwaitingMachines("update", "desk-1")
	addr := serve(t, n)
	for _, hasEnded := range []bool{false, true} {
		_, out, _ := runSpctl(t.Context(), n, addr, nil, "why", "update")
		if strings.Contains(out, " killed "+run.ID) != hasEnded {
			t.Errorf("why printed %s; want the line about the ended wait = %t", out, hasEnded)
		}
		runSpctl(t.Context(), n, addr, nil, "kill", run.ID)
	}
}

func TestWhyNamesCatchUpRunsInsteadOfDoctor(t *testing.T) {
	n, scheduled, catchUp := newCaughtUpNode()
	at := time.Unix(scheduled.Tick, 0).UTC().Format(time.RFC3339)
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "why", "update", "--at", at)
	if !strings.Contains(out, "that were back: "+catchUp.ID) || strings.Contains(out, "spctl doctor") {
		t.Errorf("why printed %s; want the catch-up run, and no advice to diagnose its machine", out)
	}
}

func TestFailedLogsOmitIgnoredMachines(t *testing.T) {
	n := apitest.New()
	n.AddJob("update", func(*model.JobStatus) {})
	run := n.AddRunIgnoringMachine("update", model.OK)
	_, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "logs", run.ID, "--failed")
	if !strings.Contains(errs, "no machine failed") {
		t.Errorf("stderr = %q, want it to say that no machine failed", errs)
	}
}

func TestReportOmitsCatchUpRunWithoutMachines(t *testing.T) {
	n, scheduled, catchUp := newCaughtUpNode()
	n.EndRun(catchUp.Num, model.RunNoTargets, "")
	_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "report", "--since", "12h", "-o", "wide")
	if !strings.Contains(out, scheduled.ID) || strings.Contains(out, catchUp.ID) {
		t.Errorf("report printed %s%s; want only the scheduled run", out, errs)
	}
}

func TestPlannedRerunIsRefusedWhileMachinesAreAwaited(t *testing.T) {
	n := apitest.New()
	n.AddJob("update", func(s *model.JobStatus) {
		s.Job.CatchUp = 20 * time.Hour
	})
	run := n.AddRunAwaitingMachines("update", "desk-1")
	at := n.Now().Add(time.Hour).Format(time.RFC3339)

	for _, selection := range []string{"--failed-of=" + run.ID, "--failed"} {
		_, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "start", "update", selection, "--at", at)
		if !strings.Contains(errs, "may catch up first") {
			t.Errorf("%s: stderr = %q, want a refusal", selection, errs)
		}
	}
}
