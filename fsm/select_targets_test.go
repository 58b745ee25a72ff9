package fsm

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// failSubsetJob configures job "j" with number_of_targets and three retries, and returns a run of it that has ended on
// machines a, b and so on with the given exit codes.
func (h *harness) failSubsetJob(codes ...int) uint64 {
	h.configure(model.DefaultSettings(), subsetJob(len(codes), 3, false))
	_, launch := h.launchRun("j", t0+1, "a", "b", "c")
	h.endTargets(launch, codes...)
	return launch.Run
}

// failWithAllMachinesDown returns a run of a job that needs one machine, and found a, b and c down.
func (h *harness) failWithAllMachinesDown() uint64 {
	h.configure(model.DefaultSettings(), subsetJob(1, 3, false))
	run := h.startManually("j", nil)
	mustAccept(h.t, h.applyAsLeader(&SetTargets{
		Run: run, ListID: "1", Last: true, Machines: []string{"a", "b", "c"}, DownIndexes: []int{0, 1, 2},
	}))
	return run
}

func TestRunCountsNoMoreThanNumberOfTargets(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		want := map[bool]int{false: 3, true: 1}[isRules5]
		run := h.failWithAllMachinesDown()
		if got := h.run(run); got.State != model.RunFailed || got.Counts.Counted() != want {
			t.Errorf("the run is %s on %d machines, want failed on %d", got.State, got.Counts.Counted(), want)
		}
		if _, got := h.retryOnMatched(run, "a", "b", "c"); len(got) != want {
			t.Errorf("the retry ran on %q, want %d machines", got, want)
		}
	})
}

func TestRetryOfRunFromOldRulesKeepsNumberOfTargets(t *testing.T) {
	h := newHarnessWithRules(t, &Rules4{})
	run := h.failWithAllMachinesDown()
	h.apply(NewestRules())
	if _, got := h.retryOnMatched(run, "a", "b", "c"); len(got) != 1 {
		t.Errorf("the retry ran on %q, want one machine", got)
	}
}

func TestRetryUsesLoweredNumberOfTargets(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		run := h.failSubsetJob(1, 1, 1)
		h.configure(model.DefaultSettings(), subsetJob(2, 3, false))
		want := map[bool]int{false: 3, true: 2}[isRules5]
		if _, got := h.retryOnMatched(run, "a", "b", "c"); len(got) != want {
			t.Errorf("the retry ran on %q, want %d machines", got, want)
		}
	})
}

func TestRetryDoesNotPickMachineOfManualRun(t *testing.T) {
	for name, test := range map[string]struct {
		machine string
		code    int
		matched []string
		want    []string
	}{
		"fixed":                   {"a", 0, []string{"a", "b", "c"}, []string{"b", "c"}},
		"failed again":            {"a", 1, []string{"a", "b", "c"}, []string{"b", "c"}},
		"not part of any attempt": {"d", 0, []string{"d", "a", "b", "c"}, []string{"a", "b", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t)
			run := h.failSubsetJob(1, 1, 1)
			h.endTargets(h.launchManually("j", []string{test.machine}), test.code)
			if _, got := h.retryOnMatched(run, test.matched...); !slices.Equal(got, test.want) {
				t.Errorf("the retry ran on %q, want %q", got, test.want)
			}
		})
	}
}

func TestRetryWithTooFewMachinesFails(t *testing.T) {
	tests := []struct {
		name                                string
		inMaintenance, matched, wantFailing []string
	}{
		{"some in maintenance", []string{"b"}, []string{"a", "b"}, []string{"b"}},
		{"all in maintenance", []string{"a", "b", "c"}, []string{"c", "a", "b"}, []string{"a", "b"}},
		{"the replacement is down", []string{"b"}, []string{"a", "b", "-c"}, []string{"b"}},
		{"one no longer matches", nil, []string{"a"}, []string{"b"}},
		{"a replacement is up", []string{"b"}, []string{"a", "b", "c"}, nil},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			run := h.failSubsetJob(1, 1)
			for _, machine := range test.inMaintenance {
				h.startMaintenance(machine)
			}
			if launch, _ := h.retryOnMatched(run, test.matched...); launch != nil {
				h.endAll(launch, 0)
			}
			h.assertFailing("j", 0, test.wantFailing...)

			retry := h.store.View().newestRun("j")
			wantRetry := len(test.wantFailing) > 0 && len(test.inMaintenance) > 0
			if retry.Counts.Counted() != 2 || retry.HasRetry() != wantRetry {
				t.Errorf("counts = %v, attempt = %+v; want 2 machines, and another retry: %t",
					retry.Counts, retry.Attempt, wantRetry)
			}
		})
	}
}

func TestRetryFailsIfReplacementEntersMaintenance(t *testing.T) {
	h := newHarness(t)
	launch, _ := h.retryOnMatched(h.failSubsetJob(1), "a", "b")
	h.startMaintenance("b")
	h.requestGrant(launch, 0, 1)
	if _, got := h.retryOnMatched(launch.Run, "a", "b"); !slices.Equal(got, []string{"a"}) {
		t.Errorf("the second retry ran on %q, want a", got)
	}
}

func TestJobRecoversWithoutReplacedMachine(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		launch, _ := h.retryOnMatched(h.failSubsetJob(0, 1), "a", "b", "c")
		h.endAll(launch, 1)
		if !isRules5 {
			h.assertFailing("j", 0, "b", "c")
			return
		}
		h.assertFailing("j", 0, "c")
		h.endAll(h.launchManually("j", []string{"c"}), 0)
		if got := h.lastEventSuccess(); got != "yes" {
			t.Errorf("success of the job = %q, want yes", got)
		}
	})
}

func TestRetryIsKeptUntilManualRunHasTargets(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		failed := h.failSubsetJob(1)
		mustAccept(t,
			h.apply(&StartRun{Request: model.StartRequest{Job: "j", IdempotencyKey: "k", Machines: []string{"b"}}}))
		if got := h.run(failed).HasRetry(); got != isRules5 {
			t.Errorf("the retry is pending: %t, want %t", got, isRules5)
		}
	})
}

func TestRerunSupersedesRetryOnlyWithEnoughMachines(t *testing.T) {
	tests := []struct {
		name                        string
		named, matched, wantFailing []string
	}{
		{"both can run", []string{"a", "c"}, []string{"a", "c"}, nil},
		{"one is in maintenance", []string{"a", "paused"}, []string{"a", "paused"}, []string{"b"}},
		{"one is mistyped", []string{"a", "typo"}, []string{"a"}, []string{"b"}},
		{"none can run", []string{"paused", "typo"}, []string{"paused"}, []string{"a", "b"}},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			h := newHarness(t)
			failed := h.failSubsetJob(1, 1)
			h.startMaintenance("paused")
			request := model.StartRequest{Job: "j", IdempotencyKey: "k", Parent: h.run(failed).ID, Machines: test.named}
			manual := h.apply(&StartRun{Request: request}).(RunStarted).Run
			if h.retryNow(failed) != 0 {
				t.Fatal("the retry started before the manual run had its targets")
			}

			launch := h.launchNext(h.resolveTo(manual, test.matched...))
			if got, want := h.run(failed).HasRetry(), len(test.wantFailing) > 0; got != want {
				t.Errorf("the retry is pending: %t, want %t", got, want)
			}

			if launch != nil {
				h.endAll(launch, 0)
			}
			h.assertFailing("j", 0, test.wantFailing...)
		})
	}
}

// prepareOverlappingRerun lets a job that needs one machine fail on a, and starts its next run on b. It returns the
// request for a rerun on a, and the launch on b.
func (h *harness) prepareOverlappingRerun(queue string) (model.StartRequest, *model.Launch) {
	job := subsetJob(1, 0, false)
	job.OverlapAction = queue
	h.configure(model.DefaultSettings(), job)
	failed, launch := h.launchRun("j", t0+1, "a")
	h.endAll(launch, 1)
	_, launch = h.launchRun("j", t0+2, "b")
	h.requestGrant(launch, 0, 1)
	return model.StartRequest{Job: "j", IdempotencyKey: "k", Parent: failed.ID, Machines: []string{"a"}}, launch
}

func TestRerunConflictsWithRunOnOtherMachine(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		request, _ := h.prepareOverlappingRerun("")
		result := h.apply(&StartRun{Request: request})
		if isRules5 {
			mustReject(t, result, model.CodeConflict)
		} else {
			mustAccept(t, result)
		}
	})
}

func TestPlannedRerunConflictsOnlyWhenDue(t *testing.T) {
	for _, otherHasEnded := range []bool{false, true} {
		h := newHarness(t)
		request, launch := h.prepareOverlappingRerun("")
		request.At = t0 + 10
		result := h.apply(&StartRun{Request: request})
		mustAccept(t, result)
		if otherHasEnded {
			h.report(targetRef(launch, 0), 1, resultUpdate(1, 1))
		}
		if started := h.startPlanned(result.(RunStarted).RunID, request.At*1000) != nil; started != otherHasEnded {
			t.Errorf("the rerun started: %t, but the other run had ended: %t", started, otherHasEnded)
		}
	}
}

func TestRerunWaitsForRunOnOtherMachine(t *testing.T) {
	for _, queue := range []string{model.QueueWait, model.QueueReplace} {
		h := newHarness(t)
		request, launch := h.prepareOverlappingRerun(queue)
		result := h.apply(&StartRun{Request: request})
		rerun := result.(RunStarted).Run
		h.applyAsLeader(&SetTargets{Run: rerun, ListID: "1", Last: true, Machines: request.Machines})
		wasKilled := h.run(launch.Run).KilledBy != ""
		if h.store.View().BlockingRun(rerun) == nil || wasKilled != (queue == model.QueueReplace) {
			t.Errorf("overlap %s: the rerun is %s, and the other run was killed: %t",
				queue, h.run(rerun).State, wasKilled)
		}
		h.report(targetRef(launch, 0), 1, resultUpdate(1, 0))
		if h.store.View().BlockingRun(rerun) != nil {
			t.Errorf("overlap %s: the rerun still waits after the other run has ended", queue)
		}
	}
}

func TestRunSaysThatPickedMachineEnteredMaintenance(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		h.configure(model.DefaultSettings(), subsetJob(1, 0, false))
		run, launch := h.launchRun("j", t0+1, "a", "b")
		h.startMaintenance("a")
		h.requestGrant(launch, 0, 1)
		want := "every machine that matched is under maintenance"
		if isRules5 {
			want = "every machine that was picked has entered maintenance"
		}
		if got := h.run(run.Num).Text; got != want {
			t.Errorf("text = %q, want %q", got, want)
		}
	})
}

func TestRetrySaysThatEditRemovedItsMachines(t *testing.T) {
	h := newHarness(t)
	run := h.failSubsetJob(0, 1)
	edited := subsetJob(2, 3, false)
	edited.Targets = []string{"a"}
	h.configure(model.DefaultSettings(), edited)
	h.retryOnMatched(run, "a")
	if got, want := h.store.View().newestRun("j").Text, "the job's targets no longer match its machines"; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
}
