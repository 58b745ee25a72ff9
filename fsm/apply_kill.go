package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
)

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
	cancelsRetry := r.awaitsRetry() && len(c.Machines) == 0 // killing the whole run also cancels its retry
	isRepeat := r.KilledBy == actor && r.KilledMillis == a.env.Millis
	endsCatchUp := len(c.Machines) == 0 && a.s.killWouldEndCatchUp(r, a.env.Millis)
	if r.State.Final() && !cancelsRetry && !endsCatchUp && !a.canKillFinishedRun(r, indexes) && !isRepeat {
		return newRefusal(saltpeter.CodeConflict, "run %s is finished (%s)", r.ID, r.State)
	}
	if len(c.Machines) == 0 && r.KilledBy == "" {
		r.KilledBy = actor
		r.KilledMillis = a.env.Millis
		a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventRunKilled, Actor: actor})
	}
	if endsCatchUp {
		a.s.endCatchUp(a.s.mutableJob(r.Job), r.describeKill())
	}
	if cancelsRetry {
		a.cancelRetry(r, "killed by "+actor)
	}
	result := a.killTargets(r, indexes, actor)
	a.markRunChanged(r.Num)
	if r.State == saltpeter.RunClaimed {
		a.finishRun(r, saltpeter.RunKilled)
	}
	a.finishRunIfDone(r)
	// A late kill has the same effect on the run's outcome as a timely one.
	if r.State.Final() && r.State != saltpeter.RunLaunchFailed {
		a.recomputeOutcome(r)
	}
	return result
}

// canKillFinishedRun reports whether to accept a Kill command for the given targets of the finished run r. It returns
// true in two cases:
//
//   - A lost machine may still be running the job.
//   - The Kill command is a repeat, and must get the same result as the first time.
func (a *applier) canKillFinishedRun(r *run, indexes []uint32) bool {
	return slices.ContainsFunc(indexes, func(i uint32) bool {
		return r.targetAt(i).nonce != nil || a.wasKilledByThisKillCommand(r.targetAt(i))
	})
}

// wasKilledByThisKillCommand reports whether the current Kill command ended t while t was still waiting for permission
// to start. A repeat of the command has the same timestamp, and counts as the same command.
func (a *applier) wasKilledByThisKillCommand(t *target) bool {
	return t.State == saltpeter.Killed && t.GrantedMillis == 0 && t.EndedMillis == a.env.Millis
}

// killTargets kills the given targets. A target that has no permission to start yet ends immediately. The others are
// flagged, so that their commands get killed.
func (a *applier) killTargets(r *run, indexes []uint32, actor string) KillResult {
	var result KillResult
	for _, i := range indexes {
		if t := r.targetAt(i); t.State == saltpeter.Waiting || t.State == saltpeter.Launched {
			a.endTarget(r, i, targetResult{state: saltpeter.Killed, text: "killed before it was started, by " + actor})
		}
		t := r.targetAt(i)
		switch {
		case a.wasKilledByThisKillCommand(t):
			result.Ended++
		case t.nonce != nil:
			// Granted, started, or lost and possibly still running.
			r.mutableTarget(i).Flags |= flagKilling
			a.changed.Kills = append(a.changed.Kills, saltpeter.TargetRef{Run: r.Num, Target: i})
			result.Pending++
		}
	}
	return result
}

// targetIndexes returns the indexes of the targets for machines, or of all targets if machines is empty.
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
			return nil, newRefusal(saltpeter.CodeNotFound, "machine %q is not a target of %s", machine, r.ID)
		}
		indexes = append(indexes, i)
	}
	return indexes, nil
}
