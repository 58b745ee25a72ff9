package fsm

import "github.com/syscollective/saltpeter/internal/model"

// A target is one machine's part in a run. It normally ends when the machine reports its result. If the machine falls
// silent, the leader ends the target with an assumed result instead. The machine may come back later, and its actual
// result then replaces the assumed one.

// targetResult is a result that is about to be recorded for a target.
type targetResult struct {
	state model.TargetState
	// code is the command's exit code. It is used only if state is Failed.
	code   int
	signal int
	text   string
	reason model.EndReason
	// assumed is true if the leader inferred the result, because the machine reported none.
	assumed bool
	// final is true if the machine's wrapper will send no further updates. It is stored as flagDone.
	final bool
}

// notStartedResult returns the result of a target on which the command will not be started.
func notStartedResult(reason model.EndReason, text string) targetResult {
	return targetResult{state: model.NotStarted, reason: reason, text: text}
}

// endTarget records the result of target i, unless the target's current state does not allow that result. It does not
// finish the run: the caller must call finishRunIfDone after its last call to endTarget.
func (a *applier) endTarget(r *run, i uint32, result targetResult) {
	oldState := r.targetAt(i).State
	if !oldState.CanBecome(result.state) {
		return
	}

	t := a.setTargetState(r, i, result.state)
	t.EndedMillis = a.env.Millis
	if result.text != "" { // otherwise keep the wrapper's earlier note
		t.Text = result.text
	}
	a.setExitCodeAndResultFlags(r, t, result)
	a.forgetReboot(r, i)
	a.updateLostHolder(r, i)
	a.s.updateFailuresFromTarget(r, t)
	a.emitEventIfTargetEnded(r, i)
}

// replaceAssumedResult records the real result of target i when it arrives late, after the leader has already assumed a
// result. It emits a second result event and recomputes the run's outcome. The target's end time does not change.
func (a *applier) replaceAssumedResult(r *run, i uint32, result targetResult) {
	assumedState := r.targetAt(i).State
	t := a.setTargetState(r, i, result.state)
	r.assumedCount--
	a.s.updateAssumedResultIndex(r)

	t.Text = result.text
	a.setExitCodeAndResultFlags(r, t, result)
	t.Flags |= flagReplaced
	const stillRunning = false
	a.setReconnected(r, t, stillRunning)
	a.updateLostHolder(r, i)
	if t.State == model.OK && !a.s.usesStarts() {
		a.s.clearMachineFailure(r.Job, t.machineName(), r.Num)
	}
	if r.State.Final() && a.s.usesStarts() {
		a.recordLateResult(a.s.mutableJob(r.Job), r, i)
	}

	const replacesAssumed = true
	a.emitMachineResultEvent(r, i, replacesAssumed)
	a.emitLateOutputEvent(r, i)

	if r.State.Final() {
		a.recomputeOutcome(r)
	}
	a.propagateLateResultToRetries(r, i, assumedState)
}

// setTargetState changes the state of target i, and returns the target. It also updates the run's counts and resource
// usage. The caller must have checked that the change is allowed.
func (a *applier) setTargetState(r *run, i uint32, newState model.TargetState) *target {
	t := r.mutableTarget(i)
	oldState := t.State
	heldSlotsBefore := t.holdsResourceSlots()

	r.Counts[oldState]--
	r.Counts[newState]++
	t.State = newState

	// Granted means that the machine may start the command. It then no longer has to make up for a run that it missed.
	if newState == model.Granted {
		a.s.removeCatchUpMachine(r.Job, t.machineName())
	}
	a.updateResourceUsage(r, t, oldState, heldSlotsBefore)
	a.markRunChanged(r.Num)
	return t
}

// setExitCodeAndResultFlags stores the result's exit code, signal, reason and flags in t. If the result is a guess
// because the machine never reported one, the method also increments r.assumedCount.
func (a *applier) setExitCodeAndResultFlags(r *run, t *target, result targetResult) {
	t.Code = int32(result.state.Code()) // each state has a standard code, such as 124 for TimedOut
	if result.state == model.Failed {
		t.Code = int32(result.code)
	}
	t.Signal = uint8(result.signal)
	if result.state == model.Killed && result.reason == 0 && a.s.definitionOfRun(r).Reboot != nil {
		result.reason = model.ReasonRolloutKilled
	}
	a.s.setTargetEndReason(t, result.reason)

	t.Flags &^= flagAssumed
	if result.assumed {
		t.Flags |= flagAssumed
		r.assumedCount++
		a.s.updateAssumedResultIndex(r)
	} else {
		// Only a real result ends a pending kill. After an assumed one, the command may still be running.
		t.Flags &^= flagKilling
	}
	if result.final {
		t.Flags |= flagDone
		t.nonce = nil // it identified the wrapper that was allowed to start the command
	}
}

// setReconnected sets or clears a target's reconnected flag. The flag means that the cluster lost contact with the
// machine, but the machine is back and still running the command. A run stays active while any of its targets has the
// flag.
func (a *applier) setReconnected(r *run, t *target, reconnected bool) {
	if t.hasFlag(flagReconnected) == reconnected {
		return
	}
	heldSlotsBefore := t.holdsResourceSlots()
	j := a.s.mutableJob(r.Job) // nil if the state has no such job
	wasActive := r.isActive()

	// r.Backs counts the run's reconnected targets.
	if reconnected {
		t.Flags |= flagReconnected
		r.ReconnectedTargets++
		a.s.reconnectedRuns.Set(r.Num, struct{}{})
	} else { // the result has arrived, or the machine has fallen silent again
		t.Flags &^= flagReconnected
		r.ReconnectedTargets--
		if r.ReconnectedTargets == 0 {
			a.s.reconnectedRuns.Delete(r.Num)
		}
	}

	becameActive := !wasActive && r.isActive()
	becameInactive := wasActive && !r.isActive()
	a.s.updateActiveRunIndex(r)
	if j != nil && becameActive {
		j.ActiveRuns++
	}
	if j != nil && becameInactive {
		j.ActiveRuns--
	}
	oldState := t.State // the state has not changed, but the flag also decides whether t holds slots
	a.updateResourceUsage(r, t, oldState, heldSlotsBefore)
	a.markRunChanged(r.Num)

	switch {
	case becameInactive:
		// Let the queued runs start that were waiting only for r.
		a.releaseQueuedRuns(r)
	case !reconnected:
		// The machine is free again, so have the leader recheck the queued runs.
		a.wakeQueuedRuns(r)
	}
}
