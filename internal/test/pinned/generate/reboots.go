package main

import (
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// addReboot gives the job the key "reboot", and removes the keys that the configuration refuses with it.
func addReboot(w *world, j *model.Job) {
	j.Reboot = &model.Reboot{
		If: pick(w, "", "needed"), Command: "go down", Check: pick(w, "", "healthy"), Timeout: time.Minute,
	}
	j.Batch.Size = pick(w, 1, 2)
	j.StopAfterFailures.Machines = pick(w, 1, 2)
	if w.has("rollouts on some machines", 30) {
		j.NumberOfTargets = pick(w, 1, 2)
		j.CatchUp = 0
	}
	j.UseWrapper = true
	j.AllowOverlap = false
	j.OverlapScope = ""
	if j.OverlapAction == model.QueueReplace {
		j.OverlapAction = ""
	}
}

// advanceReboot lets a machine ask for the next step of its reboot, report on a step, or fall silent.
func (w *world) advanceReboot(t model.Target) {
	awaitsReboot := t.Reboot.Step == model.StepReboot && t.Reboot.State == model.Waiting
	switch {
	case awaitsReboot && w.has("interrupted commands", 40) && w.chance(50):
		w.interruptCommand(t)
	case t.Reboot.Step >= model.StepBoot && w.has("late maintenance", 40) && w.chance(50):
		w.stopRollout(t.Ref.Run)
		w.requestStep(t)
	case w.chance(8):
		end := model.TargetEnd{
			Target: t.Ref.Target, From: t.State, State: pick(w, model.Lost, model.Failed), Text: "silent",
			Step: pick(w, t.Reboot.Step, t.Reboot.Step, model.StepIf),
		}
		w.apply(&fsm.EndTargets{Run: t.Ref.Run, Ends: []model.TargetEnd{end}})
	case w.chance(12):
		w.tick("d")
	case w.chance(10):
		pick(w, w.changeWindow, w.changeWindow, w.configure, func() { w.applyAsUser(&fsm.Kill{Run: t.Ref.Run}) })()
	case t.Reboot.State == model.Waiting || w.chance(15):
		w.requestStep(t)
	default:
		w.finishStep(t)
	}
}

// interruptCommand starts job "d" on the target's machine, asks for the reboot, and then lets that job's command end.
func (w *world) interruptCommand(rebooting model.Target) {
	request := model.StartRequest{Job: "d", IdempotencyKey: w.newID(), Machines: []string{rebooting.Machine}}
	started, _ := w.apply(&fsm.StartRun{Request: request}).(fsm.RunStarted)
	w.advanceRun(started.Run) // sets the targets
	w.advanceRun(started.Run) // launches them

	w.store.View().TargetsOf(started.Run, 0, func(t model.Target) bool {
		t.Nonce = model.Nonce{1}
		wrapper := model.WrapperInfo{Launch: t.Launch, Machine: t.Machine, BootID: "b", PID1Start: "1"}
		ask := &fsm.StartTarget{Request: model.GrantRequest{
			Wrapper: wrapper, Ref: t.Ref, Nonce: t.Nonce, RequestNum: 1,
		}}
		w.apply(ask, report(t, model.Update{Kind: model.UpdateStarted}))
		w.requestStep(rebooting)
		w.apply(report(t, model.Update{Kind: model.UpdateResult, Seq: 1, Code: pick(w, 0, 143, 143)}))
		return true
	})
}

// stopRollout begins maintenance that covers the run's job, if that job reboots machines.
func (w *world) stopRollout(num uint64) {
	r, _ := w.store.View().Run(num)
	if job, _ := w.store.View().Definition(r.Digest); job.Reboot == nil {
		return
	}
	window := pick(w,
		model.Window{Scope: model.ScopeJob, Name: r.Job},
		model.Window{Scope: model.ScopeJob, Name: r.Job},
		model.Window{Scope: model.ScopeJob, Name: r.Job, Pause: true},
		model.Window{Scope: model.ScopeGroup, Name: "g"},
	)
	window.UntilMillis = w.now + pick[int64](w, 5000, 15_000)
	w.now += 100
	w.applyAsUser(&fsm.SetWindow{Window: window})
}

func (w *world) requestStep(t model.Target) {
	wrapper := model.WrapperInfo{Launch: t.Launch, Machine: t.Machine, BootID: "b", PID1Start: "1"}
	if t.Reboot.Step >= model.StepBoot || w.chance(8) {
		wrapper.BootID = pick(w, "b", "next")
		wrapper.PID1Start = pick(w, "1", "2", model.UnknownPID1Start)
	}
	nonce := model.Nonce{3, byte(len(w.entries))}
	ask := &fsm.StartTarget{Request: model.GrantRequest{Wrapper: wrapper, Ref: t.Ref, Nonce: nonce, RequestNum: 1}}
	w.apply(pick(w, []fsm.Command{ask}, []fsm.Command{ask, ask})...)
}

func (w *world) finishStep(t model.Target) {
	if w.chance(12) {
		cause := pick(w, model.EndExit, model.EndRepeated)
		w.apply(report(t, model.Update{Kind: model.UpdateDeclined, Cause: cause, Text: "declined"}))
		return
	}
	seq := t.NextSeq - t.Reboot.SeqOffset
	w.apply(report(t,
		model.Update{Kind: model.UpdateStarted},
		model.Update{Kind: model.UpdateOutput, Seq: seq, Data: []byte("step")},
		model.Update{Kind: model.UpdateResult, Seq: seq + 1, Code: pick(w, 0, 0, 0, 0, 0, 1, 126, 127)},
	))
}
