package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A new run is in state RunClaimed, and has no targets (machines) yet. The leader asks Salt which machines match, and
// records them with SetTargets. If that fails or no machine matches, it proposes EndRun instead. Later, the leader
// proposes EndTargets for the machines that don't respond.
//
// If the run or target has moved on to another state in the meantime, the command skips it and still returns Done.

// apply records the run's machines, and launches the first batch if the command asks for that.
func (c *SetTargets) apply(a *applier) any {
	result := a.setTargets(c)
	_, accepted := result.(Done)
	if accepted && c.Launch && a.s.rulesActive(launchesWithTargets) {
		const firstBatch = 0
		return a.launchBatch(c.Run, firstBatch, launchWithWrapper)
	}
	return result
}

// setTargets stores the list of machines that match a run's job. The list may arrive in parts, one per command. After
// the last part, setTargets selects the run's targets from the list. It returns Done or a *Refusal.
func (a *applier) setTargets(c *SetTargets) any {
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}

	// c.Attempt identifies the list. r.ReplaceAttempt identifies the list, if any, that was used to kill the commands
	// of earlier runs (see below). That list is not used a second time.
	alreadyUsed := r.ReplaceAttempt != "" && r.ReplaceAttempt == c.ListID
	if r.State != model.RunClaimed || alreadyUsed {
		return Done{} // a complete list was already applied, or the run has ended
	}
	if blocker := a.s.blockingRun(r); blocker != nil {
		return newRefusal(model.CodeConflict, "%s waits for the end of %s", r.ID, blocker.ID)
	}

	// Part 0 starts a new list. Later parts continue the stored one.
	draft := partialMachineList{Attempt: c.ListID}
	if c.Part != 0 && r.draft != nil {
		draft = *r.draft
	}
	if draft.Attempt != c.ListID || c.Part < 0 || draft.NextPart < c.Part {
		return newRefusal(model.CodeConflict, "part %d of the targets of %s arrived before the earlier parts",
			c.Part, r.ID)
	}
	if draft.NextPart == c.Part { // otherwise this part is a repeat
		draft.Machines = slices.Concat(draft.Machines, c.Machines)
		draft.Down = slices.Concat(draft.Down, c.downFlags())
		draft.NextPart++
	}
	r.draft = &draft
	if !c.Last {
		return Done{}
	}

	// With "overlap: replace", the job's earlier commands on these machines must end first. If r has to wait for
	// that, the leader sends a new list afterward.
	if a.s.replacesOnlyOnSharedMachines(r) {
		if canProceed := a.killCommandsBeingReplaced(r); !canProceed {
			return Done{}
		}
	}
	if a.s.forgetsDepartedMachines() && len(c.DepartedMachines) > 0 {
		a.s.mutableJob(r.Job).mutableStartOf(r.Num).addDeparted(c.DepartedMachines)
	}
	a.selectTargets(r)
	return Done{}
}

// downFlags returns one flag for each machine in c.Machines, which is true if that machine is down.
func (c *SetTargets) downFlags() []bool {
	down := make([]bool, len(c.Machines))
	for _, i := range c.DownIndexes {
		if i >= 0 && i < len(down) {
			down[i] = true
		}
	}
	return down
}

// apply ends the listed targets with the results that the leader has inferred.
func (c *EndTargets) apply(a *applier) any {
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}

	// A waiting target that may no longer start, for example because of maintenance, is skipped instead of failed.
	// Clusters that haven't activated Rules5 fail it.
	maySkip := a.s.rulesActive(rechecksWaitingRuns) && r.State == model.RunRunning
	cancelReason := "" // why the whole run may no longer start
	deadlinePassed := false
	if maySkip {
		cancelReason = a.recordCancelReasonAfterWait(r) // also stores the reason in r.Text
		deadline := a.s.startDeadlineWithSplay(r)       // 0 if there is none
		deadlinePassed = deadline != 0 && a.env.Millis >= deadline
	}

	for _, end := range c.Ends {
		if end.Target >= r.numTargets() {
			continue
		}
		t := r.targetAt(end.Target)
		if t.State != end.From {
			continue // the target has changed since the leader decided
		}
		if p := r.rebootOf(end.Target); p != nil {
			a.applyInferredStepEnd(r, *p, end)
			continue
		}
		if maySkip && t.State == model.Waiting {
			if reason := a.targetSkipReason(t, cancelReason); reason != "" {
				a.skipTarget(r, end.Target, reason)
				continue
			}
		}
		a.applyInferredTargetEnd(r, t, end, deadlinePassed)
	}
	a.finishRunIfDone(r)
	return Done{}
}

// applyInferredTargetEnd ends the target t with a result that the leader inferred, for example because the machine went
// silent. It ignores a result that the leader is not allowed to infer. deadlinePassed is true if the run's start_within
// deadline has passed.
func (a *applier) applyInferredTargetEnd(r *run, t *target, end model.TargetEnd, deadlinePassed bool) {
	oldState, newState := end.From, end.State
	// A machine declines a launch if its own Salt data doesn't match the job's targets.
	declined := oldState == model.Launched && newState == model.Unmatched &&
		a.s.rulesActive(letsMachinesDecline)
	mayInfer := isValidEndForSilentMachine(oldState, newState) || declined || canInferWrapperlessResult(t, newState)

	switch {
	case mayInfer:
		result := targetResult{state: newState, text: end.Text, assumed: commandMayHaveRun(oldState)}
		if oldState == model.Waiting && newState == model.NotStarted && deadlinePassed {
			result.reason = model.ReasonTooLate
		}
		if oldState == model.Waiting && len(r.Batches) == 0 && !deadlinePassed && a.s.exemptsHeldMachines() {
			r.DownAtStart++
		}
		a.endTarget(r, end.Target, result)
	case newState == model.Failed && a.s.canEndTargetAfterReboot(t): // the leader proposes Failed for a reboot
		a.endRebootedTarget(r, end.Target, end.Text)
	case oldState == newState && t.hasFlag(flagReconnected):
		// A lost machine had reconnected, and is now silent again.
		const reconnected = false
		a.setReconnected(r, r.mutableTarget(end.Target), reconnected)
		a.updateLostHolder(r, end.Target)
	}
}

// isValidEndForSilentMachine reports whether a target may move from oldState to newState when its machine stops
// responding. The new state must be Lost if the machine already had permission to start (Granted or Started). If it
// had none, the new state must be NotStarted or Unreachable.
func isValidEndForSilentMachine(oldState, newState model.TargetState) bool {
	switch oldState {
	case model.Waiting, model.Launched:
		return newState == model.NotStarted || newState == model.Unreachable
	case model.Granted, model.Started:
		return newState == model.Lost
	default:
		return false
	}
}

// commandMayHaveRun reports whether a machine that stopped responding in lastState may have run the command. That is
// possible only if the machine had permission to start.
func commandMayHaveRun(lastState model.TargetState) bool {
	return lastState == model.Granted || lastState == model.Started
}

// canInferWrapperlessResult reports whether the leader may mark the target as timed out or killed without a report from
// the machine. This is allowed only for a command that has no wrapper to send such a report.
func canInferWrapperlessResult(t *target, newState model.TargetState) bool {
	if t.nonce == nil || !t.nonce.IsWrapperless() {
		return false
	}
	switch newState {
	case model.TimedOut:
		return t.State == model.Started
	case model.Killed:
		return t.hasFlag(flagKilling) && (t.State == model.Granted || t.State == model.Started)
	default:
		return false
	}
}

// apply ends a run that has no targets yet.
func (c *EndRun) apply(a *applier) any {
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}
	isValidState := c.State == model.RunLaunchFailed || c.State == model.RunNoTargets
	if r.State != model.RunClaimed || !isValidState {
		return Done{}
	}

	// If r is still queued behind another run, it has missed its deadline for starting (start_within). It doesn't fail
	// if it would have been canceled anyway. Clusters that haven't activated Rules5 don't check this.
	if a.s.rulesActive(rechecksWaitingRuns) && a.s.blockingRun(r) != nil {
		if reason := a.waitingRunCancelReason(a.s.mutableJob(r.Job), r); reason != "" {
			a.cancelWaitingTargets(r, reason)
			return Done{}
		}
		if c.State == model.RunLaunchFailed {
			r.EndReason = model.ReasonTooLate
		}
	}

	r.Text = c.Text
	if c.State == model.RunLaunchFailed {
		a.emitRunEvent(r, model.Event{Type: model.EventLauncherError, Text: c.Text})
	}
	a.finishRun(r, c.State)
	return Done{}
}

// emitEventIfTargetEnded appends the result of target i to the change feed. It does nothing if the target has no result
// yet.
func (a *applier) emitEventIfTargetEnded(r *run, i uint32) {
	t := r.targetAt(i)
	switch {
	case t.State == model.InMaintenance:
		a.emitTargetEvent(r, i, model.Event{Type: model.EventMachineMaintenance, Text: t.Text})
	case t.State.Final():
		const replacesAssumed = false
		a.emitMachineResultEvent(r, i, replacesAssumed)
	}
}

// emitMachineResultEvent appends the result of the run's i-th machine to the change feed. Set replacesAssumed if the
// leader had earlier guessed the machine's result, and the real result has now arrived.
func (a *applier) emitMachineResultEvent(r *run, i uint32, replacesAssumed bool) {
	t := r.targetAt(i)
	a.emitTargetEvent(r, i, model.Event{
		Type:         model.EventMachineResult,
		Code:         int(t.Code),
		State:        t.State.String(),
		Text:         t.Text,
		IsLateResult: replacesAssumed,
		StoredBytes:  t.StoredBytes,
		LeftOutBytes: t.TruncatedBytes,
	})
}

func rejectMissingRun(num uint64) *Refusal {
	return newRefusal(model.CodeNotFound, "run number %d not found", num)
}
