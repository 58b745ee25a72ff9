package fsm

import (
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// dependentJob returns a job that starts after each success of job "j".
func dependentJob(name string) *model.Job {
	j := testJob(name)
	j.After = "j"
	return j
}

// parentRunIDs returns, for each run of the job that a dependency started, the ID of the run that triggered it.
func (h *harness) parentRunIDs(name string) (parents []string) {
	h.store.View().RunsOfJob(name, 0, func(r *model.Run) bool {
		if r.Cause == model.CauseAfter {
			parents = append(parents, r.Parent)
		}
		return true
	})
	return parents
}

func TestSuccessStartsDependentJobs(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), dependentJob("b"), dependentJob("c"), testJob("j"))

	h.runToEnd("j", 1)
	if got := h.parentRunIDs("b"); got != nil {
		t.Fatalf("after a failure: b started after %v, want no start", got)
	}

	okRun := h.run(h.runToEnd("j", 0))
	for _, name := range []string{"b", "c"} {
		if got := h.parentRunIDs(name); len(got) != 1 || got[0] != okRun.ID {
			t.Errorf("%s was started after %v, want %s", name, got, okRun.ID)
		}
	}
	if r := h.jobStatus("b").LastRun; r.State != model.RunClaimed || r.Tick != 0 || r.Actor != "schedule" {
		t.Errorf("dependent run = %+v, want it claimed by the schedule without a tick", r)
	}

	h.runToEnd("j", 0)
	if got := h.store.View().Skips("b"); len(got) != 1 || got[0].Reason != model.SkipOverlap ||
		!strings.HasPrefix(got[0].Detail, "b_") || !strings.Contains(got[0].Detail, " is still running; due after j_") {
		t.Errorf("skips = %+v, want one overlap skip naming the active and the triggering run", got)
	}
}

// Dependencies are rebuilt when a snapshot is loaded, and disappear when they are removed from the configuration.
func TestDependenciesFollowConfiguration(t *testing.T) {
	h := newHarness(t)
	h.configure(model.DefaultSettings(), dependentJob("b"), testJob("j"))
	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil || len(s.dependents.onSuccess["j"]) != 1 {
		t.Errorf("dependents = %v, err = %v; want one job that follows j", s.dependents, err)
	}
	h.configure(model.DefaultSettings(), testJob("b"), testJob("j"))
	h.runToEnd("j", 0)
	if got := h.parentRunIDs("b"); got != nil {
		t.Errorf("b started after %v, want no start", got)
	}
}

func TestDependentJobIsNotStartedAfterPartialRunOrInWindow(t *testing.T) {
	for want, win := range map[model.SkipReason]model.Window{
		model.SkipMaintenance: {Scope: model.ScopeJob, Name: "b"},
		model.SkipPaused:      {Scope: model.ScopeJob, Name: "b", Pause: true},
	} {
		h := newHarness(t)
		h.configure(model.DefaultSettings(), dependentJob("b"), testJob("j"))
		h.apply(&SetWindow{Window: win})
		h.runToEnd("j", 0)
		if got := h.store.View().Skips("b"); len(got) != 1 || got[0].Reason != want || h.parentRunIDs("b") != nil {
			t.Errorf("want one %s skip and no start; got skips %+v, started after %v", want, got, h.parentRunIDs("b"))
		}
	}

	h := newHarness(t)
	h.configure(model.DefaultSettings(), dependentJob("b"), testJob("j"))
	num := h.apply(&StartRun{
		Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Machines: []string{"a"}},
	}).(RunStarted).Run
	mustAccept(t, h.applyAsLeader(&SetTargets{Run: num, ListID: "1", Last: true, Machines: []string{"a"}}))
	h.endTargets(h.applyAsLeader(&LaunchBatch{Run: num}).(BatchLaunched).Launch, 0)
	if got := h.parentRunIDs("b"); got != nil || h.run(num).State != model.RunOK {
		t.Errorf("b started after %v, want no start after an ok manual run on one machine", got)
	}
}

// A dependent job starts exactly once, whether the success comes from a retry or from the late result of a lost
// machine.
func TestDependentJobStartsOnceAfterRetryOrLateResult(t *testing.T) {
	h := newHarness(t)
	j := retryingJob(1)
	h.configure(model.DefaultSettings(), dependentJob("b"), j)

	_, launch := h.launchRun("j", t0+1, "a", "c")
	h.endTargets(launch, 0, 1)
	h.now += 300_000
	next, secondLaunch := h.launchRetry(launch.Run)
	h.endTargets(secondLaunch, 0)
	if got := h.parentRunIDs("b"); len(got) != 1 || got[0] != next.ID {
		t.Errorf("b started after %v, want once after %s", got, next.ID)
	}

	h = newHarness(t)
	h.configure(model.DefaultSettings(), dependentJob("b"), testJob("j"))
	r, launch := h.launchRun("j", t0+1, "a")
	h.endTargets(launch, asLost)
	if got := h.parentRunIDs("b"); got != nil {
		t.Errorf("after a lost machine: b started after %v, want no start", got)
	}

	h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
	if got := h.parentRunIDs("b"); len(got) != 1 || got[0] != r.ID {
		t.Errorf("after the late result: b started after %v, want once after that run", got)
	}
}
