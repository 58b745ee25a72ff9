package sim

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// healthyTraits describes a machine that reboots, fails its first check, and passes its second.
var healthyTraits = bootTraits{shutdownDelay: 2 * time.Second, downtime: 6 * time.Second, serviceDelay: 5 * time.Second}

// newPatchPlan returns a scenario's plan in which patchJob reboots two machines with the given traits.
func newPatchPlan(numNodes int, traits bootTraits, others ...testJob) *plan {
	p := newScenarioPlan(numNodes, append([]testJob{patchJob()}, others...))
	p.traits = map[string]bootTraits{"m1": traits, "m2": traits}
	return p
}

func (w *world) startOnAllMachines(job string) {
	w.operator.startJobVia(event{choice1: uint64(w.jobIndex(job)), choice2: 2}, w.operator.randomRunningNode)
}

// The positions of the two machines in the rollout. The leader chooses their order at random.
const firstMachine, secondMachine = 0, 1

// patchTarget returns the target at the given position in the world's first run, which must be one of patchJob.
func (w *world) patchTarget(position uint32) model.Target {
	var target targetHistory
	w.waitFor(time.Minute, "the machines of the rollout", func() (ok bool) {
		target, ok = w.commits.targetHistory(model.TargetRef{Run: 1, Target: position})
		return ok
	})
	return target.latest
}

// countSteps returns how many times the machine has started the step's command.
func (w *world) countSteps(machine, step string) (n int) {
	w.executions.mu.Lock()
	defer w.executions.mu.Unlock()
	for _, exec := range w.executions.steps {
		if exec.machine == machine && exec.step == step {
			n++
		}
	}
	return n
}

// The moments in a machine's turn that waitForMoment knows besides the steps.
const (
	momentCommand = "command"
	momentDown    = "down"
	momentBoot    = "boot"
)

// waitForMoment returns the first machine, as soon as it has reached the moment or started the step of that name.
func (w *world) waitForMoment(moment string) (machine string) {
	machine = w.patchTarget(firstMachine).Machine
	isReached := func() bool {
		switch moment {
		case momentCommand:
			return w.countStarts(machine) > 0
		case momentDown:
			return !w.machineByName(machine).isUp()
		case momentBoot:
			return w.bootCount(machine) > 1
		default:
			return w.countSteps(machine, moment) > 0
		}
	}
	for deadline := time.Now().Add(time.Minute); !isReached(); w.sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			w.history.failf("liveness", "%s did not reach the moment %q", machine, moment)
			break
		}
	}
	return machine
}

// assertPatchResult waits for the machine's result in the first run of patchJob. It checks that result, and how many
// times the machine has run reboot.command.
func (w *world) assertPatchResult(position uint32, state model.TargetState, text string, reboots int) {
	w.t.Helper()
	var got model.Target
	w.waitFor(3*rebootTimeout, "the machine's result", func() bool {
		got = w.patchTarget(position)
		return got.State.Final()
	})
	n := w.countSteps(got.Machine, stepReboot)
	if got.State != state || !strings.Contains(got.Text, text) || n != reboots {
		w.t.Errorf("%s is %s (%q) after %d reboots, want %s (%q) after %d",
			got.Machine, got.State, got.Text, n, state, text, reboots)
	}
}

func (w *world) assertBothRebooted() {
	w.t.Helper()
	w.assertPatchResult(firstMachine, model.OK, "", 1)
	w.assertPatchResult(secondMachine, model.OK, "", 1)
}

func (w *world) assertRolloutStopped() {
	w.t.Helper()
	w.sleep(15 * time.Second) // longer than the delay of a retry
	if n := w.countStarts(w.patchTarget(secondMachine).Machine); n > 0 {
		w.t.Errorf("the second machine started %d commands, want none", n)
	}
}

func TestRebootSurvivesLeaderDeathAtEachStep(t *testing.T) {
	for _, moment := range []string{momentCommand, stepIf, stepReboot, momentDown, momentBoot, stepCheck} {
		t.Run(moment, func(t *testing.T) {
			runScenarioPlan(t, newPatchPlan(3, healthyTraits), func(_ *testing.T, w *world) {
				w.startOnAllMachines(patchJobName)
				w.waitForMoment(moment)

				w.injectEvent(event{kind: "power-leader", duration: 10 * time.Second})

				w.assertBothRebooted()
			})
		})
	}
}

// The leader dies after it has committed a grant, and before the wrapper has received it.
func TestRebootSurvivesLeaderDeathAtEachGrant(t *testing.T) {
	for i, step := range []string{momentCommand, stepIf, stepReboot, stepCheck} {
		t.Run(step, func(t *testing.T) {
			runScenarioPlan(t, newPatchPlan(3, healthyTraits), func(t *testing.T, w *world) {
				var grants atomic.Int64
				w.onPropose.Store(new(func(cmd fsm.Command) error {
					if cmd.Code() != fsm.CodeStartTarget || grants.Add(1) != int64(i+1) {
						return nil
					}
					w.injectEvent(event{kind: "power-leader", duration: 10 * time.Second})
					return fmt.Errorf("%w: for this test", cluster.ErrUnknown)
				}))

				w.startOnAllMachines(patchJobName)

				w.assertBothRebooted()
				if !w.history.occurred("power-leader") {
					t.Error("the leader has not died")
				}
			})
		})
	}
}

func TestRebootTimeoutStopsRollout(t *testing.T) {
	tests := []struct {
		name     string
		traits   bootTraits
		wantText string
		reboots  int
	}{
		{"stays up", bootTraits{shutdownDelay: forever}, "did not go down within", 1},
		{"stays down", bootTraits{downtime: forever}, "did not come back within", 1},
		{"check fails", bootTraits{serviceDelay: forever}, "rebooted, but did not pass its check within", 1},
		{"check hangs", bootTraits{hangingStep: stepCheck}, "reboot.check did not end", 1},
		{"check fails without reboot", bootTraits{ifCode: 1, serviceDelay: forever}, "needed no reboot, but", 0},
		{"if hangs", bootTraits{hangingStep: stepIf}, "reboot.if did not end", 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			runScenarioPlan(t, newPatchPlan(1, tt.traits), func(_ *testing.T, w *world) {
				w.startOnAllMachines(patchJobName)

				w.assertPatchResult(firstMachine, model.Failed, tt.wantText, tt.reboots)
				w.assertRolloutStopped()
			})
		})
	}
}

func TestMissingRebootProgramFailsBeforeTimeout(t *testing.T) {
	traits := bootTraits{rebootCode: 127, shutdownDelay: forever}
	runScenarioPlan(t, newPatchPlan(1, traits), func(t *testing.T, w *world) {
		w.startOnAllMachines(patchJobName)
		w.waitForMoment(stepReboot)
		began := time.Now()

		w.assertPatchResult(firstMachine, model.Failed, "127", 1)
		if took := time.Since(began); took > rebootTimeout/2 {
			t.Errorf("the machine was held for %s of %s", took, rebootTimeout)
		}
		w.assertRolloutStopped()
	})
}

func TestRebootSucceedsDespiteLaterMissingProgram(t *testing.T) {
	traits := healthyTraits
	traits.rebootCode = 127
	runScenarioPlan(t, newPatchPlan(1, traits), func(_ *testing.T, w *world) {
		w.startOnAllMachines(patchJobName)

		w.assertBothRebooted()
	})
}

func TestRebootTimeoutIgnoresTimeWithoutLeader(t *testing.T) {
	for _, fault := range []string{"power-all", "pause-leader"} {
		t.Run(fault, func(t *testing.T) {
			slow := bootTraits{shutdownDelay: 2 * time.Second, downtime: rebootTimeout + 40*time.Second}
			runScenarioPlan(t, newPatchPlan(1, slow), func(_ *testing.T, w *world) {
				w.operator.startJob(event{}) // patchJob, only on m1
				w.waitForMoment(momentDown)

				w.injectEvent(event{kind: fault, duration: rebootTimeout + 10*time.Second})

				w.assertPatchResult(firstMachine, model.OK, "", 1)
			})
		})
	}
}

func TestRebootLongerThanLostAfterSucceeds(t *testing.T) {
	slowContainer := bootTraits{isContainer: true, downtime: 80 * time.Second}
	runScenarioPlan(t, newPatchPlan(1, slowContainer), func(_ *testing.T, w *world) {
		w.startOnAllMachines(patchJobName)

		w.assertBothRebooted()
	})
}

func TestSecondRebootDuringCheck(t *testing.T) {
	runScenarioPlan(t, newPatchPlan(1, healthyTraits), func(_ *testing.T, w *world) {
		w.startOnAllMachines(patchJobName)
		machine := w.waitForMoment(stepCheck)

		w.machineByName(machine).reboot(5 * time.Second)

		w.assertBothRebooted()
	})
}

func TestKillDuringRebootStopsRollout(t *testing.T) {
	tests := []struct {
		moment, wantText string
		reboots          int
	}{
		{momentCommand, "", 0},
		{stepIf, "was not rebooted", 0},
		{stepReboot, "during its reboot", 1},
		{momentDown, "during its reboot", 1},
		{stepCheck, "before it had passed its check", 1},
	}
	for _, tt := range tests {
		t.Run(tt.moment, func(t *testing.T) {
			traits := bootTraits{shutdownDelay: 12 * time.Second, downtime: 2 * time.Second, hangingStep: tt.moment}
			p := newPatchPlan(1, traits)
			if tt.moment == momentCommand {
				p.jobs[0].extraYAML = []string{"targets: 'm*'"} // no machine is down, so a retry would continue
			}
			runScenarioPlan(t, p, func(t *testing.T, w *world) {
				w.startOnAllMachines(patchJobName)
				machine := w.waitForMoment(tt.moment)

				w.operator.killRun(event{choice2: 3 * uint64(slices.Index(w.plan.machines, machine))}) // only there

				w.assertRolloutStopped()
				w.assertPatchResult(firstMachine, model.Killed, tt.wantText, tt.reboots)
				w.executions.mu.Lock()
				defer w.executions.mu.Unlock()
				for _, exec := range w.executions.steps {
					wantSignal := exec.step == tt.moment && exec.step != stepReboot
					if (len(exec.signals) > 0) != wantSignal {
						t.Errorf("the %s got the signals %v, want any: %t", exec.step, exec.signals, wantSignal)
					}
				}
			})
		})
	}
}

func TestMaintenancePreventsRebootUntilItBegins(t *testing.T) {
	tests := []struct {
		moment    string
		wantState model.TargetState
		wantText  string
		reboots   int
	}{
		{momentCommand, model.Failed, "was not rebooted", 0},
		{stepIf, model.Failed, "was not rebooted", 0},
		{momentDown, model.OK, "", 1},
	}
	for _, tt := range tests {
		t.Run(tt.moment, func(t *testing.T) {
			runScenarioPlan(t, newPatchPlan(1, healthyTraits), func(_ *testing.T, w *world) {
				w.startOnAllMachines(patchJobName)
				machine := w.waitForMoment(tt.moment)

				w.operator.startMaintenance("machine", machine, client.WindowOptions{Reason: "repair"})

				w.assertPatchResult(firstMachine, tt.wantState, tt.wantText, tt.reboots)
			})
		})
	}
}

// The delays add up to twice the timeout, so a machine would fail if its steps waited for its delay too.
func TestSplayDoesNotDelayRebootSteps(t *testing.T) {
	p := newPatchPlan(1, healthyTraits)
	p.jobs[0].splay = 4 * time.Minute
	p.jobs[0].extraYAML = append(p.jobs[0].extraYAML, "splay: 4m")
	runScenarioPlan(t, p, func(t *testing.T, w *world) {
		w.startOnAllMachines(patchJobName)

		w.assertBothRebooted()
		if elapsed := time.Since(w.history.startedAt); elapsed < 2*rebootTimeout {
			t.Errorf("the rollout took %s, so its delays are too short for this test", elapsed)
		}
	})
}

// Another job is due on m1 at second 20, while m1 is shutting down but still answers. It must run there once, after the
// boot.
func TestOtherJobRunsAfterReboot(t *testing.T) {
	tests := []struct {
		name, key string
		wantCause string
	}{
		{"retry", "retry: {times: 3, delay: 10s}", model.CauseRetry},
		{"catch_up", "catch_up: 1h", model.CauseCatchUp},
		{"resource", "uses: [disk]", model.CauseTick},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			other := manualJob("other", commandScript{duration: time.Second, onSIGTERM: "exit"}, tt.key)
			other.seconds = "20"
			p := newPatchPlan(1, bootTraits{shutdownDelay: 20 * time.Second, downtime: 5 * time.Second}, other)
			p.settings = []string{"resources: {disk: 1 per machine}"}
			p.jobs[0].uses = []string{"disk"}
			runScenarioPlan(t, p, func(t *testing.T, w *world) {
				w.operator.startJob(event{}) // patchJob, only on m1

				w.assertPatchResult(firstMachine, model.OK, "", 1)
				w.waitFor(time.Minute, "the other job to succeed", func() bool {
					return slices.ContainsFunc(w.runsOfJob("other"), func(r *model.Run) bool {
						return r.State == model.RunOK
					})
				})
				newest := w.runsOfJob("other")[0]
				exec := w.executionsByTarget()[targetKey{newest.ID, "m1"}]
				if newest.Cause != tt.wantCause || exec == nil || exec.boot != 2 || w.countStarts("m1") != 2 {
					t.Errorf("%s has the cause %s and ran as %+v, want %s and one execution after the boot",
						newest.ID, newest.Cause, exec, tt.wantCause)
				}
				if time.Since(w.history.startedAt) >= 80*time.Second {
					t.Error("the other job did not run before its next scheduled time")
				}
			})
		})
	}
}
