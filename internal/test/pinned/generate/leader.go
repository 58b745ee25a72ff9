package main

import (
	"slices"
	"time"

	"github.com/syscollective/saltpeter/app/alerts"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

var machines = []string{"m1", "m2", "m3"}

// step lets something happen, and then usually lets the leader react.
func (w *world) step() {
	switch n := w.random.IntN(100); {
	case n < 9:
		w.tick(pick(w, "a", "a", "a", "d"))
	case n < 64:
		w.advanceMachine()
	case n < 72:
		w.now += pick[int64](w, 1000, 6000, 11_000, 31_000)
	case n < 78:
		w.store.View().CatchUpCandidates(w.now, func(job string, awaited []string) {
			w.apply(&fsm.CatchUp{Job: job, Machines: awaited[w.random.IntN(len(awaited)):]})
		})
	default:
		w.operate()
	}

	if w.has("slow leader", 40) && w.chance(60) {
		return
	}
	w.fireTimers()
	w.reportProblems()
	w.store.View().UnfinishedRuns(func(r *model.Run) bool {
		w.advanceRun(r.Num)
		return true
	})
}

func (w *world) tick(job string) {
	status, ok := w.store.View().Job(job)
	if !ok {
		return
	}
	w.now += 3000
	claim := model.Claim{Job: job, Digest: status.Digest, Tick: w.now / 1000, Cause: model.CauseTick}
	if w.has("backlog", 20) && w.chance(50) {
		claim.DelayedRun = w.pickRun().Num
		claim.Skip = pick(w, 0, 0, model.SkipOverload)
	}
	claims := []model.Claim{claim}
	if w.has("missed starts", 35) && w.chance(35) {
		earlier := claim
		earlier.Tick -= 2
		earlier.Cause = model.CauseMisfire
		earlier.Skip = pick(w, 0, model.SkipMissed, model.SkipMissed, model.SkipNoLauncher)
		if w.chance(15) {
			earlier.Skip = model.SkipChanged
		}
		if w.has("recoveries", 50) && w.chance(40) {
			earlier.Skip = model.SkipRecovered
		}
		earlier.LastTick, earlier.Count = earlier.Tick+1, 2
		claims = pick(w, []model.Claim{earlier}, []model.Claim{earlier, claim})
	}
	w.apply(&fsm.ClaimRuns{Claims: claims})
	if w.chance(3) {
		w.apply(&fsm.ClaimRuns{Claims: claims})
	}
}

func (w *world) fireTimers() {
	if due, _ := w.store.View().DuePlannedStarts(w.now, 9); len(due) > 0 {
		w.apply(&fsm.StartPlanned{IDs: due})
	}
	if due, _ := w.store.View().DueRetries(w.now, 9); len(due) > 0 {
		w.apply(&fsm.RetryRuns{Runs: due})
	}
	if overdue := alerts.OverdueRuns(w.store.View(), time.UnixMilli(w.now)); overdue != nil {
		w.apply(overdue)
	}
	if w.has("impatient leader", 30) && w.chance(10) {
		runs := []uint64{w.pickRun().Num}
		w.apply(pick(w, &fsm.MarkLate{Failing: runs}, &fsm.MarkLate{Hanging: runs}))
	}
}

// advanceRun proposes the next command for an unfinished run, if it needs one.
func (w *world) advanceRun(num uint64) {
	view := w.store.View()
	r, ok := view.Run(num)
	if !ok || r.State.Final() {
		return
	}
	job, _ := view.Definition(r.Digest)
	deadline, reason := view.StartDeadline(num)
	isLate := deadline != 0 && w.now >= deadline

	switch {
	case view.BlockingRun(num) != nil:
		if isLate {
			w.apply(&fsm.EndRun{Run: num, State: model.RunLaunchFailed, Text: reason})
		}
	case r.State == model.RunClaimed:
		w.setTargets(r, job)
	case isLate && r.Counts[model.Waiting] > 0:
		end := &fsm.EndTargets{Run: num}
		view.TargetsOf(num, 0, func(t model.Target) bool {
			end.Ends = append(end.Ends, model.TargetEnd{
				Target: t.Ref.Target, From: model.Waiting, State: model.NotStarted, Text: reason,
			})
			return true
		})
		w.apply(end)
	case !w.canLaunch(r):
	case w.has("held machines", 40) && w.chance(30):
		w.endWaitingMachine(num)
	case job.UseWrapper:
		w.apply(&fsm.LaunchBatch{Run: num, Batch: len(r.Batches)})
	default:
		w.apply(&fsm.ExecuteBatch{Run: num, Batch: len(r.Batches)})
	}
}

// endWaitingMachine ends one of the run's machines without launching it, as the leader does with a held machine.
func (w *world) endWaitingMachine(num uint64) {
	var waiting []model.Target
	w.store.View().TargetsOf(num, 0, func(t model.Target) bool {
		if t.State == model.Waiting {
			waiting = append(waiting, t)
		}
		return true
	})
	w.apply(endTarget(pick(w, waiting...), pick(w, model.NotStarted, model.Unreachable)))
}

func (w *world) setTargets(r *model.Run, job *model.Job) {
	if w.has("failed launches", 35) && w.chance(30) {
		state := pick(w, model.RunLaunchFailed, model.RunLaunchFailed, model.RunNoTargets)
		w.apply(&fsm.EndRun{Run: r.Num, State: state, Text: "salt"})
		return
	}

	c := &fsm.SetTargets{Run: r.Num, ListID: w.newID(), Last: true, Machines: slices.Clone(machines)}
	switch {
	case len(r.Machines) > 0:
		c.Machines = slices.Clone(r.Machines)
		if w.has("machines leave", 50) && !slices.Contains(r.Machines, "m3") {
			c.DepartedMachines = []string{"m3"}
		}
	case r.Job != "a":
		c.Machines = c.Machines[:1]
	case w.has("two machines", 40) || w.chance(10):
		c.Machines = c.Machines[:2]
	}
	if job.NumberOfTargets > 0 || job.Batch.Size > 0 {
		w.random.Shuffle(len(c.Machines), func(i, j int) {
			c.Machines[i], c.Machines[j] = c.Machines[j], c.Machines[i]
		})
		if w.has("machines down", 60) && w.chance(40) {
			c.DownIndexes = pick(w, []int{0}, []int{1}, []int{0, 1, 2})
		}
	}
	c.Launch = job.UseWrapper && job.Splay == 0 && len(job.Uses) == 0 && w.chance(70)
	w.apply(c)
}

func (w *world) canLaunch(r *model.Run) bool {
	view := w.store.View()
	usesResources, hasSlot := len(view.ResourcesOfRun(r.Num)) > 0, view.HasFreeSlot(r.Num)
	switch {
	case r.Counts[model.Launched] > 0 || r.Counts[model.Waiting] == 0:
		return false
	case r.Splay != nil:
		return hasSlot || r.Splay.NextMillis != 0 && r.Splay.NextMillis <= w.now
	case r.Counts[model.Granted]+r.Counts[model.Started] > 0:
		return usesResources && hasSlot
	default:
		return !usesResources || hasSlot
	}
}

// advanceMachine lets one machine start its command, report, or fall silent.
func (w *world) advanceMachine() {
	var open []model.Target
	view := w.store.View()
	view.Runs(0, func(r *model.Run) bool {
		view.TargetsOf(r.Num, 0, func(t model.Target) bool {
			isActive := !t.State.Final() && t.State != model.Waiting
			if isActive || t.HasGrantHolder && !t.HasWrapperResult && w.chance(15) {
				open = append(open, t)
			}
			return true
		})
		return true
	})
	if len(open) == 0 {
		return
	}

	t := pick(w, open...)
	if w.has("stopped rollouts", 50) && w.chance(12) {
		w.stopRollout(t.Ref.Run)
	}
	switch {
	case t.Reboot != nil:
		w.advanceReboot(t)
	case t.State == model.Launched:
		w.startCommand(t)
	default:
		w.continueCommand(t)
	}
}

func (w *world) startCommand(t model.Target) {
	t.Nonce = model.Nonce{1}
	wrapper := model.WrapperInfo{Launch: t.Launch, Machine: t.Machine, BootID: "b"}
	if w.chance(97) {
		wrapper.PID1Start = "1"
	}
	ask := &fsm.StartTarget{Request: model.GrantRequest{Wrapper: wrapper, Ref: t.Ref, Nonce: t.Nonce, RequestNum: 1}}
	started := model.Update{Kind: model.UpdateStarted}
	if w.has("durations", 50) {
		started.AtMillis = pick[uint64](w, 0, 0, 7000)
	}
	switch {
	case w.has("rollbacks", 15) && w.chance(20):
		w.apply(ask, report(t, model.Update{Kind: model.UpdateDeclined, Cause: model.EndRepeated}))
	case w.has("machines down", 60) && w.chance(30):
		w.apply(endTarget(t, pick(w, model.Unreachable, model.Unreachable, model.Unreachable,
			model.Unreachable, model.NotStarted, model.Unmatched)))
		if w.chance(10) {
			w.apply(ask)
		}
	case w.chance(3):
		w.apply(&fsm.RefuseLock{Refusal: model.LockRefusal{Wrapper: wrapper, Ref: t.Ref, Text: "held"}})
	case w.chance(4): // two hosts have the same name
		second := *ask
		second.Request.Nonce, second.Request.Wrapper.BootID = model.Nonce{2}, "other"
		w.apply(ask, ask, &second)
	case w.chance(8):
		w.apply(ask)
	case w.chance(45) && !w.runsFunction(t):
		w.apply(ask, report(t, started, w.result(t)))
	default:
		w.apply(ask, report(t, append([]model.Update{started}, w.firstOutput(t)...)...))
	}
}

func (w *world) continueCommand(t model.Target) {
	switch {
	case w.has("lost machines", 45) && !t.State.Final() && w.chance(35):
		w.apply(endTarget(t, model.Lost))
	case w.has("reboots", 40) && w.chance(25):
		w.apply(endTarget(t, model.Failed))
	case t.Reconnected && w.chance(30): // silent again
		w.apply(endTarget(t, t.State))
	case t.State.Final() && w.chance(40):
		w.apply(report(t, model.Update{Kind: model.UpdateStarted}))
	case w.chance(8):
		w.apply(report(t, pick(w,
			model.Update{Kind: model.UpdateSoftTimeout},
			model.Update{Kind: model.UpdateRemark, Text: "remark"},
			model.Update{Kind: model.UpdateDeclined, Cause: pick(w, model.EndExit, model.EndKill)},
			model.Update{Kind: model.UpdateSkip, Seq: t.NextSeq, SeqSpan: 2, SkippedBytes: 7},
			model.Update{Kind: model.UpdateOutput, Seq: t.NextSeq + 1},
			model.Update{Kind: model.UpdateOutput, Seq: t.NextSeq, Data: make([]byte, 30)},
		)))
	default:
		w.apply(report(t, w.result(t)))
	}
}

func (w *world) result(t model.Target) model.Update {
	result := model.Update{Kind: model.UpdateResult, Seq: max(t.NextSeq, 1)}
	if w.has("durations", 50) {
		result.AtMillis = pick[uint64](w, 10, 3000, 20_000)
	}
	switch {
	case t.Killing && w.chance(80):
		result.Code, result.Cause = 143, model.EndKill
	case w.chance(15) || w.has("many failures", 50) && w.chance(30) || w.runsFunction(t) && w.chance(60):
		result.Code, result.Cause = 1, pick(w, model.EndExit, model.EndExit, model.EndTimeout)
	}
	return result
}

func report(t model.Target, updates ...model.Update) fsm.Command {
	return &fsm.Report{Reports: []model.Report{{Ref: t.Ref, Nonce: t.Nonce, Updates: updates}}}
}

func endTarget(t model.Target, state model.TargetState) fsm.Command {
	end := model.TargetEnd{Target: t.Ref.Target, From: t.State, State: state, Text: "silent"}
	return &fsm.EndTargets{Run: t.Ref.Run, Ends: []model.TargetEnd{end}}
}
