package sim

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// leaderFaults lists the faults that interruptLeaderAfter can inject.
var leaderFaults = []string{"power-leader", "isolate-leader", "unknown-outcome"}

// interruptLeaderAfter injects one of leaderFaults as soon as the first command with the given code is committed. In
// each case, the proposer doesn't learn that the command was committed.
func (w *world) interruptLeaderAfter(code fsm.Code, fault string) {
	var done atomic.Bool
	interrupt := func(cmd fsm.Command) error {
		if cmd.Code() != code || !done.CompareAndSwap(false, true) {
			return nil
		}
		if fault != "unknown-outcome" {
			w.injectEvent(event{kind: fault, choice2: 1, duration: 10 * time.Second})
		}
		return fmt.Errorf("%w: for this test", cluster.ErrUnknown)
	}
	w.onPropose.Store(&interrupt)
}

// nightlyJob returns a job with catch_up that is due on all machines at second 10 of each minute.
func nightlyJob() testJob {
	return testJob{
		name: "nightly", seconds: "10", script: commandScript{duration: time.Second, onSIGTERM: "exit"},
		extraYAML: []string{"targets: 'm*'", "unreachable: ignore", "catch_up: 1h"},
	}
}

// missOnlyScheduledTime switches m2 off until the first run of nightlyJob has ended, and then removes the job's later
// scheduled times. It reports whether that succeeded.
func (w *world) missOnlyScheduledTime() bool {
	w.machineByName("m2").powerOff()
	hasEnded := func() bool {
		runs := w.runsOfJob("nightly")
		return len(runs) == 1 && runs[0].State.Final() && runs[0].Counts[model.Unreachable] == 1
	}
	if !w.waitFor(45*time.Second, "m2 to be unreachable", hasEnded) {
		return false
	}
	w.files.endSchedule("nightly")
	return w.waitFor(15*time.Second, "the edit to be active", func() bool {
		return w.operator.randomRunningNode().proc.Load().state.View().Revision().Number > 1
	})
}

// countStarts returns how many commands the machine has started.
func (w *world) countStarts(machine string) (n int) {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	for _, exec := range w.executions.execs {
		if exec.machine == machine {
			n++
		}
	}
	return n
}

// A machine returns after it has missed a scheduled time, and the leader fails just as it commits the catch-up run. The
// machine must run the job exactly once.
func TestCatchUpRunsOnceDespiteLeaderFault(t *testing.T) {
	for _, fault := range leaderFaults {
		t.Run(fault, func(t *testing.T) {
			runScenario(t, 3, []testJob{nightlyJob()}, func(t *testing.T, w *world) {
				if !w.missOnlyScheduledTime() {
					return
				}
				w.interruptLeaderAfter(fsm.CodeCatchUp, fault)
				w.machineByName("m2").boot()
				w.waitFor(2*time.Minute, "m2 to catch up", func() bool { return w.countStarts("m2") > 0 })
				w.sleep(2 * time.Minute) // several rounds of pings
				runs := w.runsOfJob("nightly")
				if len(runs) != 2 || runs[0].Cause != model.CauseCatchUp || runs[0].State != model.RunOK {
					t.Errorf("got %d runs, and the newest is %+v; want 2 and a successful catch-up", len(runs), runs[0])
				}
				if m1, m2 := w.countStarts("m1"), w.countStarts("m2"); m1 != 1 || m2 != 1 {
					t.Errorf("m1 started %d commands and m2 %d, want 1 each", m1, m2)
				}
			})
		})
	}
}

// A manual run reaches a machine that has returned, before the leader pings it. The machine must not catch up as well,
// under this leader or the next.
func TestManualRunEndsWaitForCatchUp(t *testing.T) {
	runScenario(t, 3, []testJob{nightlyJob()}, func(t *testing.T, w *world) {
		if !w.missOnlyScheduledTime() {
			return
		}
		// A pause postpones catching up, but allows manual runs.
		w.wg.Go(func() { w.operator.pauseAndResumeJob(event{duration: 20 * time.Second}) })
		w.waitFor(5*time.Second, "the pause",
			func() bool { return w.hasCommitted(matchCommand(func(*fsm.SetWindow) bool { return true })) })
		w.machineByName("m2").boot()
		w.operator.startJob(event{choice2: 2})
		w.waitFor(10*time.Second, "the manual run to reach m2", func() bool { return w.countStarts("m2") > 0 })
		w.sleep(time.Minute)
		w.injectEvent(event{kind: "power-leader", duration: 5 * time.Second})
		w.sleep(time.Minute)
		isCatchUp := func(r *model.Run) bool { return r.Cause == model.CauseCatchUp }
		if slices.ContainsFunc(w.runsOfJob("nightly"), isCatchUp) || w.countStarts("m2") != 1 {
			t.Errorf("m2 started %d commands, want 1 and no catch-up run", w.countStarts("m2"))
		}
	})
}
