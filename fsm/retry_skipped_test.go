package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

// failOnBothMachines configures "j" with retries, "verify" after its success and "ticket" after its failure. It
// returns a run of "j" that has failed on m1 and m2.
func (w *world) failOnBothMachines(retries int) uint64 {
	j, verify, ticket := testJob("j"), testJob("verify"), testJob("ticket")
	j.Retry, verify.After, ticket.AfterFailure = saltpeter.Retry{Times: retries}, "j", "j"
	w.config(saltpeter.DefaultSettings(), j, ticket, verify)
	launch := w.launchNext(w.resolveTo(w.startManually("j", nil), "m1", "m2"))
	w.endAll(launch, 1)
	return launch.Run
}

// endAll ends the command on each machine of a launch with code.
func (w *world) endAll(launch *saltpeter.Launch, code int) {
	for i := range launch.Targets {
		w.ask(launch, i, 1)
		w.say(refOf(launch, i), 1, result(1, code))
	}
}

// retryNow begins the retry of a run, on the machines that it names. It returns 0 if there is none.
func (w *world) retryNow(run uint64) uint64 {
	retry := w.plan(&RetryRuns{Runs: []uint64{run}}).(Retried).Runs[0]
	if retry == 0 {
		return 0
	}
	return w.resolveTo(retry, w.run(retry).Machines...)
}

// startedFollowers names the jobs that have started after "j".
func (w *world) startedFollowers() string {
	var names []string
	for _, name := range []string{"ticket", "verify"} {
		if w.job(name).Active > 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func TestRetryKeepsFailureOfMachineUnderMaintenance(t *testing.T) {
	for step := range 3 {
		forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
			first := w.failOnBothMachines(1)
			maintainAt := func(now int) {
				if now == step {
					w.maintain("m2")
				}
			}
			maintainAt(0)
			retry := w.retryNow(first)
			maintainAt(1)
			launch := w.launchNext(retry)
			maintainAt(2)
			w.endAll(launch, 0)
			if got, want := w.startedFollowers(), map[bool]string{false: "verify", true: "ticket"}[isNew]; got != want {
				t.Errorf("maintenance from step %d: the retry is %s, and %q started, want %q",
					step, w.run(retry).State, got, want)
			}
		})
	}
}

func TestLaterRetryRunsOnMachineAfterMaintenance(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	first := w.failOnBothMachines(2)
	window := saltpeter.Window{Scope: saltpeter.ScopeMachine, Name: "m2", UntilMillis: w.now + 5000}
	mustDone(t, w.do(&SetWindow{Window: window}))
	retry := w.retryNow(first)
	w.endAll(w.launchNext(retry), 0)
	w.now += 5000
	launch := w.launchNext(w.retryNow(retry))
	w.endAll(launch, 0)
	if got := w.startedFollowers(); got != "verify" || len(launch.Machines) != 1 {
		t.Errorf("the second retry ran on %q, and %q started", launch.Machines, got)
	}
}

func TestManualRunInProgressTakesOverFromRetry(t *testing.T) {
	for _, c := range []struct {
		manualEndsFirst bool
		manualCode      int
		followers       string // after the manual run and its retry
	}{
		{true, 0, "verify"},
		{true, 1, "verify"},
		{false, 0, "ticket verify"},
		{false, 1, "ticket verify"},
	} {
		w := newWorld(t)
		w.do(&Rules5{})
		first := w.failOnBothMachines(1)
		manual := w.launchNext(w.startOn([]string{"m2"}, "m2"))
		retry := w.launchNext(w.retryNow(first))
		if !c.manualEndsFirst {
			w.endAll(retry, 0)
			if got := w.startedFollowers(); got != "ticket" || w.run(retry.Run).State != saltpeter.RunFailed {
				t.Errorf("%+v: the retry is %s while m2 fails, and %q started", c, w.run(retry.Run).State, got)
			}
		}
		w.endAll(manual, c.manualCode)
		if c.manualCode != 0 {
			w.endAll(w.launchNext(w.retryNow(manual.Run)), 0)
		}
		if c.manualEndsFirst {
			w.endAll(retry, 0)
		}
		if got := w.startedFollowers(); got != c.followers || w.m.state.hasConfirmedFailure("j", 0) {
			t.Errorf("%+v: %q started, and the job fails by %+v", c, got, w.m.state.openFailuresOf("j"))
		}
	}
}

func TestRetryNamesWhyItIsDropped(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	first := w.failOnBothMachines(1)
	manual := w.launchNext(w.startOn([]string{"m1", "m2"}, "m1", "m2"))
	if w.retryNow(first) != 0 || !strings.Contains(w.run(first).Attempt.Dropped, "a newer run is in progress") {
		t.Errorf("the retry of busy machines: %+v", w.run(first).Attempt)
	}
	w.do(&Kill{Run: manual.Run, Machines: []string{"m2"}})
	w.endAll(manual, 0)
	if got := w.run(manual.Run).Attempt; got == nil || got.Dropped != "killed machines are not retried" {
		t.Errorf("the retry of a killed machine: %+v", got)
	}
}

func TestRetryOfManualRunStartsFollowers(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		first := w.failOnBothMachines(1)
		manual := w.launchNext(w.startOn([]string{"m1", "m2"}, "m1", "m2"))
		w.endAll(manual, 1)
		w.retryNow(first) // dropped: the manual run has taken over
		w.endAll(w.launchNext(w.retryNow(manual.Run)), 0)
		if got := w.startedFollowers(); (got == "verify") != isNew {
			t.Errorf("%q started", got)
		}
		before := len(w.kept())
		w.endAll(w.launchNext(w.startOn([]string{"m1"}, "m1")), 0)
		if added := len(w.kept()) - before; added != 1 || w.job("verify").Skipped > 0 {
			t.Errorf("a further manual run added %d runs, or tried to start verify again", added)
		}
	})
}

func TestNewRunTakesMachinesThatRetryHasNotStarted(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	retry := w.launchNext(w.retryNow(w.failOnBothMachines(2)))
	w.ask(retry, 0, 1) // it runs on m1, and has not started on m2
	next := w.launchNext(w.startOn(nil, "m1", "m2"))
	if !slices.Equal(next.Machines, []string{"m2"}) {
		t.Errorf("the new run starts on %q, want m2", next.Machines)
	}
	w.endAll(next, 0)
	w.endAll(retry, 1)
	if again := w.retryNow(retry.Run); again == 0 || !slices.Equal(w.run(again).Machines, []string{"m1"}) {
		t.Errorf("m1, which the new run skipped, isn't retried alone: %+v", w.run(retry.Run).Attempt)
	}
}

func TestReplacedRunDoesNotStartFollowersAgain(t *testing.T) {
	w := newWorld(t)
	w.do(&Rules5{})
	j, verify := testJob("j"), testJob("verify")
	j.Queue, verify.After, verify.AllowOverlap = saltpeter.QueueReplace, "j", true
	w.config(saltpeter.DefaultSettings(), j, verify)
	first := w.launchNext(w.resolveTo(w.startManually("j", nil), "m1", "m2"))
	w.ask(first, 0, 1)
	second := w.startOn(nil, "m2") // replaces the first run only there
	w.endAll(w.launchNext(second), 0)
	w.say(refOf(first, 0), 1, result(1, 0))
	if got := w.job("verify").Active; got != 1 || w.run(first.Run).State != saltpeter.RunFailed {
		t.Errorf("verify started %d times, and the first run is %s", got, w.run(first.Run).State)
	}
}

func TestRetryLeavesOutMachineThatAnEditRemoved(t *testing.T) {
	forOldAndNewRules(t, func(t *testing.T, w *world, isNew bool) {
		first := w.failOnBothMachines(1)
		edited := testJob("j")
		edited.Retry, edited.Targets = saltpeter.Retry{Times: 1}, []string{"m1"}
		w.config(saltpeter.DefaultSettings(), edited)
		retry := w.plan(&RetryRuns{Runs: []uint64{first}}).(Retried).Runs[0]
		w.endAll(w.launchNext(w.resolveTo(retry, "m1")), 0)
		if got := w.run(retry).State; (got == saltpeter.RunOK) != isNew || w.m.state.hasConfirmedFailure("j", 0) == isNew {
			t.Errorf("the retry is %s, and the job fails by %+v", got, w.m.state.openFailuresOf("j"))
		}
	})
}
