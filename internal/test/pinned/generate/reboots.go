package main

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

// addReboot gives the job the key "reboot", and removes the keys that the configuration refuses with it.
func addReboot(w *world, j *saltpeter.Job) {
	j.Reboot = &saltpeter.Reboot{
		If: pick(w, "", "needed"), Command: "go down", Check: pick(w, "", "healthy"), Timeout: time.Minute,
	}
	j.Batch.Size = pick(w, 1, 2)
	j.StopAfter.Machines = pick(w, 1, 2)
	j.UseWrapper = true
	j.AllowOverlap = false
	j.Overlap = ""
	if j.Queue == saltpeter.QueueReplace {
		j.Queue = ""
	}
}

// advanceReboot lets a machine ask for the next step of its reboot, report on a step, or fall silent.
func (w *world) advanceReboot(t saltpeter.Target) {
	switch {
	case w.chance(8):
		end := saltpeter.TargetEnd{
			Target: t.Ref.Target, From: t.State, State: pick(w, saltpeter.Lost, saltpeter.Failed), Text: "silent",
			Step: pick(w, t.Reboot.Step, t.Reboot.Step, saltpeter.StepIf),
		}
		w.apply(&fsm.EndTargets{Run: t.Ref.Run, Ends: []saltpeter.TargetEnd{end}})
	case w.chance(12):
		w.tick("d")
	case w.chance(10):
		pick(w, w.changeWindow, w.changeWindow, w.configure, func() { w.applyAsUser(&fsm.Kill{Run: t.Ref.Run}) })()
	case t.Reboot.State == saltpeter.Waiting || w.chance(15):
		w.requestStep(t)
	default:
		w.finishStep(t)
	}
}

func (w *world) requestStep(t saltpeter.Target) {
	wrapper := saltpeter.WrapperInfo{Launch: t.Launch, Machine: t.Machine, BootID: "b", InitStart: "1"}
	if t.Reboot.Step >= saltpeter.StepBoot || w.chance(8) {
		wrapper.BootID = pick(w, "b", "next")
		wrapper.InitStart = pick(w, "1", "2", saltpeter.UnknownInitStart)
	}
	nonce := saltpeter.Nonce{3, byte(len(w.entries))}
	ask := &fsm.StartTarget{Ask: saltpeter.GrantRequest{Sight: wrapper, Ref: t.Ref, Nonce: nonce, Ask: 1}}
	w.apply(pick(w, []fsm.Command{ask}, []fsm.Command{ask, ask})...)
}

func (w *world) finishStep(t saltpeter.Target) {
	if w.chance(12) {
		cause := pick(w, saltpeter.EndExit, saltpeter.EndRepeated)
		w.apply(report(t, saltpeter.Update{Kind: saltpeter.UpdateDeclined, Cause: cause, Text: "declined"}))
		return
	}
	seq := t.NextSeq - t.Reboot.SeqOffset
	w.apply(report(t,
		saltpeter.Update{Kind: saltpeter.UpdateStarted},
		saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: []byte("step")},
		saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: seq + 1, Code: pick(w, 0, 0, 0, 0, 0, 1, 126, 127)},
	))
}
