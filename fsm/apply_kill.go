package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// apply kills the run, or only the listed machines.
func (c *Kill) apply(a *applier) any {
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}
	if refusal := a.checkGroupAccess("job "+r.Job, r.Group); refusal != nil {
		return refusal
	}
	indexes, refusal := r.targetIndexes(c.Machines)
	if refusal != nil {
		return refusal
	}

	actor := cmp.Or(a.env.Actor, "somebody")
	killsWholeRun := len(c.Machines) == 0
	// Killing the whole run also cancels what would follow it: a retry, or a catch-up on unreachable machines.
	cancelsRetry := killsWholeRun && r.awaitsRetry()
	endsCatchUp := killsWholeRun && a.s.killWouldEndCatchUp(r, a.env.Millis)

	// Refuse if the run has finished and nothing is left to kill.
	if r.State.Final() {
		// A retried Kill command has the same timestamp as the original, and must succeed again.
		isRepeat := r.KilledBy == actor && r.KilledMillis == a.env.Millis
		canKill := cancelsRetry || endsCatchUp || a.canKillFinishedRun(r, indexes) || isRepeat
		if !canKill {
			return newRefusal(model.CodeConflict, "run %s is finished (%s)", r.ID, r.State)
		}
	}

	if killsWholeRun && r.KilledBy == "" {
		r.KilledBy = actor
		r.KilledMillis = a.env.Millis
		a.emitRunEvent(r, model.Event{Type: model.EventRunKilled, Actor: actor})
	}
	if endsCatchUp {
		a.s.endCatchUp(a.s.mutableJob(r.Job), r.describeKill())
	}
	if cancelsRetry {
		a.cancelRetry(r, "killed by "+actor)
	}
	if !killsWholeRun && a.s.usesStarts() {
		a.recordKillOfMachines(r, indexes, actor)
	}
	result := a.killTargets(r, indexes, actor)
	a.markRunChanged(r.Num)

	// A run in state RunClaimed has no targets yet, so it ends at once.
	if r.State == model.RunClaimed {
		a.finishRun(r, model.RunKilled)
	}
	a.finishRunIfDone(r)

	// If the run had already finished, update its outcome as if the kill had come in time.
	if r.State.Final() && r.State != model.RunLaunchFailed {
		a.recomputeOutcome(r)
	}
	return result
}

// killedByPrefix begins the text of a target that is being killed. The user or the replacing run follows.
const killedByPrefix = "killed by "

// recordKillOfMachines records who is killing the given targets of r. It leaves out those that have ended, or are
// already being killed.
func (a *applier) recordKillOfMachines(r *run, indexes []uint32, actor string) {
	var names []string
	for _, i := range indexes {
		t := r.targetAt(i)
		if !t.hasFlag(flagKilling) && (!t.State.Final() || t.commandMayBeRunning()) {
			names = append(names, t.machineName())
		}
	}
	if len(names) > 0 {
		text := strings.Join(names[:min(len(names), maxListedMachines)], ", ")
		event := model.Event{Type: model.EventMachineKilled, Actor: actor, Text: text, Counted: len(names)}
		a.emitRunEvent(r, event)
	}
}

// creditKill makes the result of target i say who killed it. If the command ended before the kill reached it,
// the target loses that name.
func (r *run) creditKill(i uint32, result *targetResult) {
	t := r.targetAt(i)
	switch {
	// Released rules and records mark a kill that names its user only by this text.
	case !t.hasFlag(flagKilling) || !strings.HasPrefix(t.Text, killedByPrefix):
	case result.state != model.Killed:
		r.mutableTarget(i).Text = ""
	case result.text != "":
		result.text = t.Text + "; " + result.text
	}
}

// targetIndexes returns the positions of the given machines among the run's targets. If no machines are given, it
// returns all positions.
func (r *run) targetIndexes(machines []string) ([]uint32, *Refusal) {
	var indexes []uint32
	if len(machines) == 0 {
		for i := range r.numTargets() {
			indexes = append(indexes, i)
		}
		return indexes, nil
	}

	for _, machine := range machines {
		i, ok := r.findMachine(machine)
		if !ok {
			return nil, newRefusal(model.CodeNotFound, "machine %q is not a target of %s", machine, r.ID)
		}
		indexes = append(indexes, i)
	}
	return indexes, nil
}

// canKillFinishedRun reports whether to accept a Kill command even though the run r has finished. It returns true if
// either of these holds for one of the given targets:
//
//   - The machine was lost, so the job may still be running there.
//   - The same Kill command has already killed the target. A repeated command must get the same result.
func (a *applier) canKillFinishedRun(r *run, indexes []uint32) bool {
	return slices.ContainsFunc(indexes, func(i uint32) bool {
		t := r.targetAt(i)
		return t.commandMayBeRunning() || a.wasKilledByThisKillCommand(t)
	})
}

// commandMayBeRunning reports whether t's machine was given permission to run the command and has not yet sent a
// result. It stays true if the machine goes silent and is marked as lost.
func (t *target) commandMayBeRunning() bool { return t.nonce != nil }

// wasKilledByThisKillCommand reports whether the current Kill command has ended t, without asking its wrapper.
func (a *applier) wasKilledByThisKillCommand(t *target) bool {
	// Commands are compared by timestamp, so a retried Kill counts as the same command.
	endsAtOnce := t.GrantedMillis == 0 || t.endReason() == model.ReasonRebootFailed
	return t.State == model.Killed && endsAtOnce && t.EndedMillis == a.env.Millis
}

// killTargets kills the given targets of r. A target that has no permission to start yet ends immediately. If a
// target's command may be running, the target is flagged, and its machine is asked to kill the command.
func (a *applier) killTargets(r *run, indexes []uint32, actor string) KillResult {
	var result KillResult
	for _, i := range indexes {
		state := r.targetAt(i).State
		if state == model.Waiting || state == model.Launched {
			a.endTarget(r, i, targetResult{state: model.Killed, text: "killed before it was started, by " + actor})
		}
		if p := r.rebootOf(i); p != nil {
			text := killedByPrefix + actor + " after its command, before it had passed its check"
			switch {
			case p.Step < model.StepBoot:
				text = killedByPrefix + actor + " after its command; it was not rebooted"
			case p.Step == model.StepBoot:
				text = killedByPrefix + actor + " during its reboot; check that it has come back"
			}
			a.abandonReboot(r, p, model.Killed, text)
		}

		t := r.targetAt(i)
		switch {
		case a.wasKilledByThisKillCommand(t): // just now, or before the command was retried
			result.Ended++
		case t.commandMayBeRunning():
			if a.s.usesStarts() && !t.State.Final() && !t.hasFlag(flagKilling) {
				r.mutableTarget(i).Text = killedByPrefix + actor
			}
			r.mutableTarget(i).Flags |= flagKilling
			a.updateLostHolder(r, i)
			a.changed.Kills = append(a.changed.Kills, r.targetRef(i))
			result.Pending++
		}
	}
	return result
}
