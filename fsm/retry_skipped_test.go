package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// failOnBothMachines configures job "j" with retries, a job "verify" that depends on its success, and a job "ticket"
// that depends on its failure. It returns a run of "j" that has failed on m1 and m2.
func (h *harness) failOnBothMachines(retries int) uint64 {
	j := testJob("j")
	verify := testJob("verify")
	ticket := testJob("ticket")
	j.Retry = model.Retry{Times: retries}
	verify.After = "j"
	ticket.AfterFailure = "j"
	h.configure(model.DefaultSettings(), j, ticket, verify)
	launch := h.launchNext(h.resolveTo(h.startManually("j", nil), "m1", "m2"))
	h.endAll(launch, 1)
	return launch.Run
}

// endAll ends the command on each machine of a launch with code.
func (h *harness) endAll(launch *model.Launch, code int) {
	for i := range launch.Targets {
		h.requestGrant(launch, i, 1)
		h.report(targetRef(launch, i), 1, resultUpdate(1, code))
	}
}

// retryNow starts the retry of a run and sets its machines, without launching it. It returns the retry's number, or 0
// if there is no retry.
func (h *harness) retryNow(run uint64) uint64 {
	retry := h.applyAsLeader(&RetryRuns{Runs: []uint64{run}}).(RetryRunsResult).Runs[0]
	if retry == 0 {
		return 0
	}
	return h.resolveTo(retry, h.run(retry).Machines...)
}

// startedDependents returns the names of the dependents of job "j" that have an active run, separated by spaces.
func (h *harness) startedDependents() string {
	var names []string
	for _, name := range []string{"ticket", "verify"} {
		if h.jobStatus(name).ActiveRuns > 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func TestRetryKeepsFailureOfMachineUnderMaintenance(t *testing.T) {
	for step := range 3 {
		forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
			first := h.failOnBothMachines(1)
			maintainAt := func(now int) {
				if now == step {
					h.startMaintenance("m2")
				}
			}

			maintainAt(0)
			retry := h.retryNow(first)
			maintainAt(1)
			launch := h.launchNext(retry)
			maintainAt(2)
			h.endAll(launch, 0)
			want := map[bool]string{false: "verify", true: "ticket"}[isRules5]
			if got := h.startedDependents(); got != want {
				t.Errorf("maintenance from step %d: the retry is %s, and %q started, want %q",
					step, h.run(retry).State, got, want)
			}
		})
	}
}

// Maintenance is how an operator takes a broken machine out of a job, so that the jobs after it run again.
func TestFullRunRecoversWithoutMachineUnderMaintenance(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, _ bool) {
		h.failOnBothMachines(0)
		h.startMaintenance("m2")
		h.endAll(h.launchNext(h.resolveTo(h.startManually("j", nil), "m1", "m2")), 0)
		if failsOn := h.jobStatus("j").FailsOn; len(failsOn) > 0 || h.jobStatus("verify").ActiveRuns != 1 {
			t.Errorf("the job fails on %q and started %q, want no machine and verify", failsOn, h.startedDependents())
		}
	})
}

func TestLaterRetryRunsOnMachineAfterMaintenance(t *testing.T) {
	h := newHarness(t)
	first := h.failOnBothMachines(2)
	window := model.Window{Scope: model.ScopeMachine, Name: "m2", UntilMillis: h.now + 5000}
	mustAccept(t, h.apply(&SetWindow{Window: window}))
	retry := h.retryNow(first)
	h.endAll(h.launchNext(retry), 0)
	h.now += 5000
	launch := h.launchNext(h.retryNow(retry))
	h.endAll(launch, 0)
	if got := h.startedDependents(); got != "verify" || len(launch.Machines) != 1 {
		t.Errorf("the second retry ran on %q and started %q, want one machine and verify", launch.Machines, got)
	}
}

func TestManualRunInProgressTakesOverFromRetry(t *testing.T) {
	tests := []struct {
		manualEndsFirst bool
		manualCode      int
		wantDependents  string // after the manual run and its retry have ended
	}{
		{true, 0, "verify"},
		{true, 1, "verify"},
		{false, 0, "ticket verify"},
		{false, 1, "ticket verify"},
	}

	for _, test := range tests {
		t.Run(fmt.Sprintf("first=%t,code=%d", test.manualEndsFirst, test.manualCode), func(t *testing.T) {
			h := newHarness(t)
			first := h.failOnBothMachines(1)
			manual := h.launchNext(h.startOn([]string{"m2"}, "m2"))
			retry := h.launchNext(h.retryNow(first))
			if !test.manualEndsFirst {
				h.endAll(retry, 0)
				if got := h.startedDependents(); got != "ticket" || h.run(retry.Run).State != model.RunFailed {
					t.Errorf("retry is %s and started %q, want failed and ticket while m2 fails",
						h.run(retry.Run).State, got)
				}
			}

			h.endAll(manual, test.manualCode)
			if test.manualCode != 0 {
				h.endAll(h.launchNext(h.retryNow(manual.Run)), 0)
			}
			if test.manualEndsFirst {
				h.endAll(retry, 0)
			}
			if got := h.startedDependents(); got != test.wantDependents || h.store.state.hasConfirmedFailure("j", 0) {
				t.Errorf("started %q, open failures = %+v; wrong dependents or a confirmed failure",
					got, h.store.state.openFailuresOf("j"))
			}
		})
	}
}

func TestDroppedRetryRecordsReason(t *testing.T) {
	h := newHarness(t)
	first := h.failOnBothMachines(1)
	manual := h.launchNext(h.startOn([]string{"m1", "m2"}, "m1", "m2"))
	if h.retryNow(first) != 0 || !strings.Contains(h.run(first).Attempt.DropReason, "a newer run is in progress") {
		t.Errorf("attempt = %+v, want the retry dropped because a newer run is in progress", h.run(first).Attempt)
	}
	h.apply(&Kill{Run: manual.Run, Machines: []string{"m2"}})
	h.endAll(manual, 0)
	if got := h.run(manual.Run).Attempt; got == nil || got.DropReason != "killed machines are not retried" {
		t.Errorf("attempt = %+v, want the retry dropped because the machine was killed", got)
	}
}

func TestRetryOfManualRunStartsDependents(t *testing.T) {
	h := newHarness(t)
	first := h.failOnBothMachines(1)
	manual := h.launchNext(h.startOn([]string{"m1", "m2"}, "m1", "m2"))
	h.endAll(manual, 1)

	h.retryNow(first) // dropped, because the manual run has taken over
	h.endAll(h.launchNext(h.retryNow(manual.Run)), 0)

	if got := h.startedDependents(); got != "ticket verify" {
		t.Errorf("started %q, want ticket for the dropped retry, and verify for the repair", got)
	}
	before := len(h.keptRuns())
	h.endAll(h.launchNext(h.startOn([]string{"m1"}, "m1")), 0)
	if added := len(h.keptRuns()) - before; added != 1 || h.jobStatus("verify").Skipped > 0 {
		t.Errorf("another manual run added %d runs, want 1 and no attempt to start verify", added)
	}
}

func TestNewRunTakesMachinesThatRetryHasNotStarted(t *testing.T) {
	h := newHarness(t)
	retry := h.launchNext(h.retryNow(h.failOnBothMachines(2)))
	h.requestGrant(retry, 0, 1) // the retry runs on m1, but has not started on m2
	next := h.launchNext(h.startOn(nil, "m1", "m2"))
	if !slices.Equal(next.Machines, []string{"m2"}) {
		t.Errorf("the new run starts on %q, want m2", next.Machines)
	}
	h.endAll(next, 0)
	h.endAll(retry, 1)
	if again := h.retryNow(retry.Run); again == 0 || !slices.Equal(h.run(again).Machines, []string{"m1"}) {
		t.Errorf("m1, which the new run skipped, isn't retried alone: %+v", h.run(retry.Run).Attempt)
	}
}

func TestReplacedRunDoesNotStartDependentsAgain(t *testing.T) {
	h := newHarness(t)
	j, verify := testJob("j"), testJob("verify")
	j.OverlapAction = model.QueueReplace
	verify.After = "j"
	verify.AllowOverlap = true
	h.configure(model.DefaultSettings(), j, verify)
	first := h.launchNext(h.resolveTo(h.startManually("j", nil), "m1", "m2"))
	h.requestGrant(first, 0, 1)
	second := h.startOn(nil, "m2") // replaces the first run only on m2
	h.endAll(h.launchNext(second), 0)
	h.report(targetRef(first, 0), 1, resultUpdate(1, 0))
	if got := h.jobStatus("verify").ActiveRuns; got != 1 || h.run(first.Run).State != model.RunFailed {
		t.Errorf("verify has %d active runs, first run is %s; want 1 and failed", got, h.run(first.Run).State)
	}
}

func TestRetrySkipsMachineRemovedByEdit(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, h *harness, isRules5 bool) {
		first := h.failOnBothMachines(1)
		edited := testJob("j")
		edited.Retry, edited.Targets = model.Retry{Times: 1}, []string{"m1"}
		h.configure(model.DefaultSettings(), edited)
		retry := h.applyAsLeader(&RetryRuns{Runs: []uint64{first}}).(RetryRunsResult).Runs[0]
		h.endAll(h.launchNext(h.resolveTo(retry, "m1")), 0)
		if got := h.run(retry).State; (got == model.RunOK) != isRules5 ||
			h.store.state.hasConfirmedFailure("j", 0) == isRules5 {
			t.Errorf("retry is %s, open failures = %+v; want ok and none confirmed under Rules5 only",
				got, h.store.state.openFailuresOf("j"))
		}
	})
}
