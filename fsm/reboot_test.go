package fsm

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// rebootHarness runs the job "patch" on m1 and then m2. Its wrappers are on m1. The job "j" doesn't reboot.
type rebootHarness struct {
	*harness
	launch            *model.Launch
	ref               model.TargetRef
	nonce             byte // of the newest wrapper
	bootID, initStart string
}

var fullReboot = model.Reboot{If: "needed", Command: "go down", Check: "healthy", Timeout: time.Hour}

func newRebootHarness(t *testing.T, reboot model.Reboot, editOther func(*model.Job)) *rebootHarness {
	h := &rebootHarness{harness: newHarness(t), bootID: "first", initStart: "1"}
	patch, other := notifyingJob("patch", 0, "ops"), notifyingJob("j", 0, "ops")
	patch.Reboot = &reboot
	patch.Batch.Size = 1
	patch.StopAfterFailures.Machines = 1
	patch.Retry.Times = 1
	if editOther != nil {
		editOther(other)
	}
	h.configure(model.DefaultSettings(), other, patch)
	h.launch = h.launchManually("patch", nil, "m1", "m2")
	h.ref = targetRef(h.launch, 0)
	return h
}

// applyTwice also checks that the command is safe to repeat, and that a snapshot holds its effect.
func (h *rebootHarness) applyTwice(c Command) any {
	h.t.Helper()
	h.now++
	h.applyAsLeader(c)
	h.store.state.Index++ // as after the repeat
	once := snapshotBytes(h.t, h.store)
	h.store.state.Index--
	result := h.applyAsLeader(c)
	if !bytes.Equal(once, snapshotBytes(h.t, h.store)) {
		h.t.Fatalf("repeating %+v has changed the state", c)
	}
	checkEqualsReloadedState(h.t, h.store.state)
	return result
}

// ask lets a new wrapper ask for a grant.
func (h *rebootHarness) ask(wantGrant bool) {
	h.t.Helper()
	h.nonce++
	req := newGrantRequest(h.launch, 0, h.nonce)
	req.Wrapper.BootID = h.bootID
	req.Wrapper.PID1Start = h.initStart
	if got := h.applyTwice(&StartTarget{Request: req}).(GrantResult); got.Granted != wantGrant {
		h.t.Fatalf("answer = %+v with progress %+v, want a grant: %t", got, h.target(h.ref).Reboot, wantGrant)
	}
}

// exit lets the newest wrapper report one byte of output, and an exit code.
func (h *rebootHarness) exit(code int) {
	h.t.Helper()
	updates := []model.Update{outputUpdate(1, "x"), resultUpdate(2, code)}
	report := model.Report{Ref: h.ref, Nonce: model.Nonce{h.nonce}, Updates: updates}
	if got := h.applyTwice(&Report{Reports: []model.Report{report}}).(ReportResult); !got.Answers[0].Done {
		h.t.Fatalf("answer = %+v, want done", got)
	}
}

// runSteps runs the next commands, each with its exit code.
func (h *rebootHarness) runSteps(codes ...int) {
	h.t.Helper()
	for _, code := range codes {
		h.ask(true)
		h.exit(code)
	}
}

func (h *rebootHarness) infer(state model.TargetState, step model.RebootStep) {
	end := model.TargetEnd{From: h.target(h.ref).State, State: state, Step: step, Text: "inferred"}
	h.applyTwice(&EndTargets{Run: h.ref.Run, Ends: []model.TargetEnd{end}})
}

func (h *rebootHarness) assertResult(state model.TargetState, text string) {
	h.t.Helper()
	got := h.target(h.ref)
	if got.State != state || !strings.Contains(got.EndReason.String()+": "+got.Text, text) {
		h.t.Fatalf("m1 is %s (%s: %s), want %s with %q", got.State, got.EndReason, got.Text, state, text)
	}
}

func TestTurnLastsUntilBootAndCheck(t *testing.T) {
	boots := map[string]func(*rebootHarness){
		"kernel":    func(h *rebootHarness) { h.bootID = "second" },
		"container": func(h *rebootHarness) { h.initStart = "2" },
	}
	for name, boot := range boots {
		t.Run(name, func(t *testing.T) {
			h := newRebootHarness(t, fullReboot, nil)
			h.runSteps(0, 0, 143)
			h.initStart = model.UnknownPID1Start
			h.ask(false)
			h.infer(model.Lost, model.StepBoot)
			h.ask(false)

			boot(h)
			h.runSteps(7, 7)
			mustReject(t, h.applyAsLeader(&LaunchBatch{Run: h.ref.Run, Batch: 1}), model.CodeConflict)
			h.runSteps(0)

			h.ask(false)
			h.assertResult(model.OK, "rebooted")
			if got := h.target(h.ref); got.StoredBytes != 6 || got.HasDuplicateHost {
				t.Errorf("target = %+v, want one host, and the output of six commands", got)
			}
		})
	}
}

func TestBootEndsTurnWithoutCheck(t *testing.T) {
	h := newRebootHarness(t, model.Reboot{Command: "go down"}, nil)
	h.runSteps(0)
	h.ask(true)

	h.bootID = "second"
	h.ask(false)

	h.assertResult(model.OK, "rebooted")
}

func TestCheckRunsWithoutRebootAndOutlivesItsWrapper(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 1)
	h.ask(true)
	h.ask(false)
	h.exit(0)
	h.infer(model.Failed, model.StepIf)
	h.infer(model.Lost, model.StepCheck)
	h.assertResult(model.Started, "")

	h.runSteps(0)

	h.assertResult(model.OK, "")
}

func TestMachineGetsNoReboot(t *testing.T) {
	kill := func(h *rebootHarness) { mustAccept(h.t, h.applyTwice(&Kill{Run: h.ref.Run})) }
	tests := map[string]func(*rebootHarness){
		"command fails": func(h *rebootHarness) {
			h.runSteps(3)
			h.assertResult(model.Failed, "")
		},
		"condition fails": func(h *rebootHarness) {
			h.runSteps(0, 127)
			h.assertResult(model.Failed, "reboot.if failed: its exit code was 127")
		},
		"kill during the command": func(h *rebootHarness) {
			h.ask(true)
			kill(h)
			h.exit(0)
			h.assertResult(model.Killed, "not rebooted")
		},
		"kill after the command": func(h *rebootHarness) {
			h.runSteps(0, 0)
			kill(h)
			h.assertResult(model.Killed, "killed by")
		},
		"lost": func(h *rebootHarness) {
			h.ask(true)
			h.infer(model.Lost, model.StepCommand)
			h.exit(0)
			h.assertResult(model.Failed, "assumed lost")
		},
		"maintenance": func(h *rebootHarness) {
			h.runSteps(0, 0)
			mustAccept(h.t, h.apply(&SetWindow{Window: model.Window{Scope: model.ScopeMachine, Name: "m1"}}))
			h.ask(false)
			h.assertResult(model.Failed, "maintenance")
		},
		"job removed": func(h *rebootHarness) {
			h.runSteps(0, 0)
			h.configure(model.DefaultSettings())
			h.ask(false)
			h.assertResult(model.Failed, "removed")
		},
		"old wrapper": func(h *rebootHarness) {
			h.initStart = ""
			h.ask(false)
			h.assertResult(model.NotStarted, "too old")
		},
		"recovery": func(h *rebootHarness) {
			h.runSteps(0)
			h.ask(true)
			h.apply(&BeginEpoch{Epoch: 5})
			h.report(h.ref, h.nonce, outputUpdate(1, "x"), resultUpdate(2, 0))
			h.assertResult(model.Lost, "restored")
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			h := newRebootHarness(t, fullReboot, nil)

			test(h)

			h.ask(false)
			if len(h.run(h.ref.Run).Reboots)+len(h.store.state.Downtimes) > 0 {
				t.Error("the state has a record of a reboot")
			}
		})
	}
}

func TestFailedRebootStopsRunWithoutRetry(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 0, 0)

	h.infer(model.Failed, model.StepBoot)
	h.applyAsLeader(&LaunchBatch{Run: h.ref.Run, Batch: 1})

	h.assertReports("failed m1 m2")
	if r := h.run(h.ref.Run); r.AwaitsRetry() || !strings.Contains(r.Attempt.DropReason, "reboot") {
		t.Errorf("attempt = %+v, want no retry because of the reboot", r.Attempt)
	}
}

func TestOtherJobsTreatRebootingMachineAsOff(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 0)
	onItsWay := h.launchManually("j", nil, "m1")
	h.runSteps(0)
	if got := h.target(targetRef(onItsWay, 0)); got.State != model.Unreachable {
		t.Errorf("the launched machine is %s, want unreachable", got.State)
	}
	if launch := h.launchManually("j", nil, "m1"); launch != nil {
		t.Errorf("launch = %+v, want none", launch)
	}

	h.now += 10 * 60_000
	h.bootID = "second"
	h.runSteps(0)
	h.now += 299_000
	h.reportProblems(ReportPace{})
	h.assertReports()
	whileHeld, _ := h.store.View().ProblemsExceptReboots("j", h.now)
	afterwards, _ := h.store.View().ProblemsExceptReboots("j", h.now+1000)
	if whileHeld || !afterwards {
		t.Errorf("Prometheus sees the problem while it is held: %t, and afterwards: %t", whileHeld, afterwards)
	}

	h.now += 1000
	h.reportProblems(ReportPace{})
	h.assertReports("failed m1")
}

func TestSuccessAfterRebootEndsHeldProblemSilently(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 0, 0)
	h.launchManually("j", nil, "m1")
	h.bootID = "second"
	h.runSteps(1)

	h.runEverywhere(0, 1)

	h.assertReports("failed m2")
}

func TestOtherJobPicksMachineThatIsNotRebooting(t *testing.T) {
	h := newRebootHarness(t, fullReboot, func(j *model.Job) { j.NumberOfTargets = 1 })
	h.runSteps(0, 0, 0)

	if launch := h.launchManually("j", nil, "m1", "m2"); launch == nil || launch.Machines[0] != "m2" {
		t.Errorf("launch = %+v, want m2", launch)
	}
}

func TestNextRebootNeitherShortensNorExtendsHold(t *testing.T) {
	h := newRebootHarness(t, model.Reboot{Command: "go down"}, nil)
	h.runSteps(0, 0)
	h.launchManually("j", nil, "m1")
	mustAccept(t, h.apply(&Kill{Run: h.ref.Run}))
	h.assertReports("failed m1 m2") // of the rollout itself

	h.bootID = "second"
	h.launch = h.launchManually("patch", nil, "m1")
	h.ref = targetRef(h.launch, 0)
	h.runSteps(0, 0)
	h.assertReports()

	h.now += 300_000
	h.reportProblems(ReportPace{})
	h.assertReports("failed m1")
}

// startAgain starts another run of "patch". In the leader's order, m1 is last.
func (h *rebootHarness) startAgain(down ...int) *model.Launch {
	h.now += 1000
	run := h.claim("patch", h.now/1000).Run
	targets := &SetTargets{Run: run, ListID: "1", Last: true, Machines: []string{"m2", "m1"}, DownIndexes: down}
	mustAccept(h.t, h.applyAsLeader(targets))
	return h.applyAsLeader(&LaunchBatch{Run: run}).(BatchLaunched).Launch
}

func TestMachineLeftDownHoldsBackLaterRunsUntilItSucceeds(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 0, 0)
	h.apply(&Kill{Run: h.ref.Run})

	if launch := h.startAgain(1); launch != nil {
		t.Fatalf("while m1 is down, %v is launched", launch.Machines)
	}
	h.bootID = "second"
	h.launch = h.startAgain()
	if h.launch.Machines[0] != "m1" {
		t.Fatalf("the first batch is %v, want m1", h.launch.Machines)
	}

	h.ref = targetRef(h.launch, 0)
	h.runSteps(0, 1, 0)
	h.apply(&Kill{Run: h.ref.Run})
	if h.startAgain(1) == nil {
		t.Error("m1 still holds back m2 after its success")
	}
}

func TestRebootHoldsBackNoFailureOfAnotherRollout(t *testing.T) {
	h := newRebootHarness(t, fullReboot, func(j *model.Job) { j.Reboot = &fullReboot })
	h.runSteps(0, 0, 0)

	h.launchManually("j", nil, "m1")

	h.assertReports("failed m1")
}

func TestKillDoesNotHideMachineThatIsDown(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 0, 0)

	mustAccept(t, h.applyTwice(&Kill{Run: h.ref.Run}))

	h.assertResult(model.Killed, "check that it has come back")
	h.assertReports("failed m1 m2") // so that --failed continues the rollout
}

func TestNothingStartsBetweenKillAndShutdown(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.runSteps(0, 0, 0)
	mustAccept(t, h.apply(&Kill{Run: h.ref.Run}))

	for _, hasBooted := range []bool{false, true} {
		h.launch = h.launchManually("j", nil, "m1")
		h.ask(hasBooted)
		h.initStart = "2"
	}
}

func TestMachineLostInItsCommandStopsRollout(t *testing.T) {
	h := newRebootHarness(t, fullReboot, nil)
	h.ask(true)

	h.infer(model.Lost, model.StepCommand)
	h.applyAsLeader(&LaunchBatch{Run: h.ref.Run, Batch: 1})

	h.assertReports("failed m1 m2")
	if j, _ := h.store.state.jobs.Get("patch"); h.run(h.ref.Run).AwaitsRetry() || !j.hasUnfinishedReboot("m1") {
		t.Errorf("unfinished reboots = %v, want m1, and no retry", j.UnfinishedReboots)
	}
}

func TestEditDoesNotLetRebootHoldBackFailedRollout(t *testing.T) {
	h := newRebootHarness(t, fullReboot, func(j *model.Job) { j.Reboot = &fullReboot })
	h.runSteps(0, 0)
	h.launchManually("j", nil, "m1")
	h.configure(model.DefaultSettings(), notifyingJob("j", 0, "ops"), notifyingJob("patch", 0, "ops"))

	h.runSteps(0)

	h.assertReports("failed m1")
}
