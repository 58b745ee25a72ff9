package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
)

var noHostInfo = unique.Make(hostInfo{})

func (c *SetTargets) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}
	alreadyUsed := r.ReplaceAttempt != "" && r.ReplaceAttempt == c.Attempt
	if r.State != saltpeter.RunClaimed || alreadyUsed {
		return Done{} // a complete list was already applied, or the run has ended
	}
	if blocker := a.s.blockingRun(r); blocker != nil {
		return newRefusal(saltpeter.CodeConflict, "%s waits for the end of %s", r.ID, blocker.ID)
	}
	draft := partialMachineList{Attempt: c.Attempt}
	if c.Part != 0 && r.draft != nil {
		draft = *r.draft
	}
	if draft.Attempt != c.Attempt || c.Part < 0 || draft.NextPart < c.Part {
		return newRefusal(saltpeter.CodeConflict, "part %d of the targets of %s arrived before the earlier parts",
			c.Part, r.ID)
	}
	if draft.NextPart == c.Part {
		down := make([]bool, len(c.Machines))
		for _, i := range c.Down {
			if i >= 0 && i < len(down) {
				down[i] = true
			}
		}
		draft.Machines = slices.Concat(draft.Machines, c.Machines)
		draft.Down = slices.Concat(draft.Down, down)
		draft.NextPart++
	}
	r.draft = &draft
	if !c.Last {
		return Done{}
	}
	ready := true
	if a.s.replacesOnlyOnSharedMachines(r) {
		ready = a.killCommandsBeingReplaced(r)
	}
	if ready {
		a.selectTargets(r)
	}
	return Done{}
}

// selectTargets turns the complete list of matched machines in r.draft into the run's targets.
//
//   - It selects the first number_of_targets available machines, or all of them if the run names its machines.
//   - A machine gets a result immediately if it is under maintenance, busy or down, or if it was named but did not
//     match.
//   - Busy and down machines are omitted if enough others were found.
func (a *applier) selectTargets(r *run) {
	draft := r.draft
	def := a.s.definitionByDigest(r.Digest).job
	limit := def.NumberOfTargets
	if len(r.Machines) > 0 {
		limit = 0
	}
	repick := r.Attempt != nil && len(r.Attempt.Instead) > 0
	if repick {
		limit = len(r.Attempt.Instead)
		a.orderMachinesForRetry(r, draft, def.Retry.Lost)
	}
	r.draft, r.ReplaceAttempt = nil, ""
	r.State = saltpeter.RunRunning
	seen := make(map[string]bool, len(draft.Machines))
	targets := make([]target, 0, len(draft.Machines))
	var busy map[unique.Handle[string]]string
	if !def.AllowOverlap && (def.Overlap == saltpeter.OverlapMachine || a.s.rulesActive(CodeRules3)) {
		a.endSupersededRetries(r, draft.Machines)
		busy = a.s.machinesBusyWithOtherRuns(r)
	}
	r.AllSelected = !repick
	for i, name := range draft.Machines {
		if seen[name] {
			continue
		}
		seen[name] = true
		t := a.newTarget(name, draft.Down[i])
		if busyRunID := busy[t.machine]; busyRunID != "" && !t.State.IsSkipped() {
			t.State = saltpeter.Overlapping
			t.Code = 0
			t.EndedMillis = a.env.Millis
			t.Text = fmt.Sprintf(a.s.textForActiveRules(machineBusyFormat), busyRunID)
		}
		if t.State.IsSkipped() {
			t.State = a.s.stateForSkippedTarget(r, name, t.State)
			t.Code = int32(t.State.Code())
		}
		switch {
		case t.State.Final():
			r.AllSelected = false
		case limit > 0 && r.Selected >= limit:
			r.AllSelected = false
			continue
		default:
			r.Selected++
		}
		targets = append(targets, t)
	}
	if r.Selected > 0 && r.Selected == limit {
		targets = slices.DeleteFunc(targets, func(t target) bool {
			return t.State == saltpeter.Unreachable || t.State == saltpeter.Overlapping
		})
	}
	missing := r.Machines
	if repick && len(targets) == 0 {
		missing = r.Attempt.Instead
	}
	for _, name := range missing {
		if !seen[name] {
			seen[name] = true
			t := newWaitingTarget(name)
			t.State = saltpeter.NotStarted
			t.Code = int32(saltpeter.NotStarted.Code())
			t.EndedMillis = a.env.Millis
			t.Text = notMatchedText
			a.s.setTargetEndReason(&t, saltpeter.ReasonNotMatched)
			if a.s.isRetryOfEditedJob(r) { // the edited job no longer matches this machine
				t.State, t.Code = saltpeter.Unmatched, 0
			}
			targets = append(targets, t)
		}
	}
	r.BatchSize = def.Batch.SizeFor(r.Selected)
	if a.s.waitsForSplayBeforeLaunch(r) {
		r.Splay = new(saltpeter.SplayProgress)
		sortBySplay(targets, def, r.BatchSize)
	}
	r.setTargets(targets)
	if a.s.rulesActive(CodeRules2) {
		r.DownAtStart = int(r.Counts[saltpeter.Unreachable])
	}
	if len(targets) > 0 {
		a.s.namedMachines -= len(r.requestedMachines())
	}
	a.s.targetCount += len(targets)
	for i := range r.numTargets() {
		a.s.updateFailuresFromTarget(r, r.targetAt(i))
		a.emitEventIfTargetEnded(r, i)
	}
	a.queueForResources(r, 0)
	a.markRunChanged(r.Num)
	a.finishRunIfDone(r)
}

func newWaitingTarget(name string) target {
	return target{machine: unique.Make(name), host: noHostInfo, targetStatus: targetStatus{Batch: -1, NextSeq: 1}}
}

// newTarget returns the target for a matched machine. Normally the target is waiting for its launch. If the machine is
// under maintenance or down, the target already has its result.
func (a *applier) newTarget(name string, down bool) target {
	t := newWaitingTarget(name)
	if w := a.s.windows.activeForMachine(name, a.env.Millis); w != nil {
		t.State = saltpeter.InMaintenance
		t.EndedMillis = a.env.Millis
		t.Text = describeWindow(w)
	} else if down {
		t.State = saltpeter.Unreachable
		t.Code = int32(saltpeter.Unreachable.Code())
		t.EndedMillis = a.env.Millis
		t.Text = "did not answer the ping before the launch"
	}
	return t
}

// emitEventIfTargetEnded appends the result of target i to the change feed. It does nothing if the target has no result
// yet.
func (a *applier) emitEventIfTargetEnded(r *run, i uint32) {
	t := r.targetAt(i)
	switch {
	case t.State == saltpeter.InMaintenance:
		a.emitTargetEvent(r, i, saltpeter.Event{Type: saltpeter.EventMachineMaintenance, Text: t.Text})
	case t.State.Final():
		a.emitMachineResultEvent(r, i, false)
	}
}

// emitMachineResultEvent appends the result of target i to the change feed. replacesAssumed is true if the result
// corrects one that the leader had assumed earlier.
func (a *applier) emitMachineResultEvent(r *run, i uint32, replacesAssumed bool) {
	t := r.targetAt(i)
	a.emitTargetEvent(r, i, saltpeter.Event{
		Type:    saltpeter.EventMachineResult,
		Code:    int(t.Code),
		State:   t.State.String(),
		Text:    t.Text,
		Again:   replacesAssumed,
		Stored:  t.StoredBytes,
		LeftOut: t.TruncatedBytes,
	})
}

func (c *LaunchBatch) apply(a *applier) any { return a.launchBatch(c.Run, c.Batch, false) }

func (c *ExecuteBatch) apply(a *applier) any { return a.launchBatch(c.Run, c.Batch, true) }

// launchBatch launches a run's next batch of machines. If grantNow is true, the targets also get permission to start
// right away (see ExecuteBatch).
func (a *applier) launchBatch(run uint64, batch int, grantNow bool) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	s := a.s
	r := s.mutableRun(run)
	switch {
	case r == nil:
		return rejectMissingRun(run)
	case batch >= 0 && batch < len(r.Batches): // a repeated command
		r.decodeTargetsInPlace()
		return BatchLaunched{Launch: launchRequestForBatch(r, batch)}
	case r.State != saltpeter.RunRunning:
		return BatchLaunched{}
	case batch != len(r.Batches) || !s.canLaunchNextBatch(r):
		return newRefusal(saltpeter.CodeConflict, "batch %d of %s is not next", batch, r.ID)
	}
	a.releaseTargetsPastSplayDelay(r)
	if batch > 0 {
		a.enforceStopAfterFailures(r)
	}
	picked := a.pickNextBatchTargets(r)
	if len(picked) == 0 {
		allSkipped := r.Counts.Skipped() == r.Counts.Total()
		if r.Text == "" && batch == 0 && allSkipped && s.rulesActive(CodeRules5) {
			r.Text = "its machines came under maintenance while they waited"
		}
		a.finishRunIfDone(r)
		return BatchLaunched{}
	}
	s.LastLaunch = max(s.LastLaunch+1, saltpeter.LaunchID(a.env.Millis*1000))
	s.runs.byLaunch.Set(int64(s.LastLaunch), r.Num)
	// Views share the slice, but appending is safe because the new element is beyond their length.
	r.Batches = append(r.Batches, saltpeter.RunBatch{Launch: s.LastLaunch, Millis: a.env.Millis, Targets: picked})
	for _, i := range picked {
		a.setTargetState(r, i, saltpeter.Launched).Batch = int32(batch)
		if grantNow {
			a.grantWithoutWrapper(r, i)
		}
		a.emitTargetEvent(r, i, saltpeter.Event{Type: saltpeter.EventMachineStarted})
	}
	if r.StartedMillis == 0 {
		r.StartedMillis = a.env.Millis
	}
	return BatchLaunched{Launch: launchRequestForBatch(r, batch)}
}

// grantWithoutWrapper gives target i permission to start right away. It is for commands that run without a wrapper,
// where nothing would request that permission.
func (a *applier) grantWithoutWrapper(r *run, i uint32) {
	t := a.setTargetState(r, i, saltpeter.Granted)
	nonce := saltpeter.WrapperlessNonce(r.Batches[t.Batch].Launch)
	t.nonce = &nonce
	t.GrantedMillis = a.env.Millis
}

// pickNextBatchTargets returns the indexes of the waiting targets to launch next. Targets without a free resource slot
// keep waiting.
//
// As a side effect, it ends targets that are now under maintenance. If the whole run may no longer start, it ends all
// waiting targets.
func (a *applier) pickNextBatchTargets(r *run) []uint32 {
	picked := make([]uint32, 0, max(0, min(r.BatchSize, int(r.numTargets()-r.launchCursor))))
	slots := a.s.resourceSlotBudgetFor(r)
	dropReason := a.recordWaitingRunCancelReason(r)
	blocked := false // set once a target has to keep waiting; the cursor then stops advancing
	end := r.numTargetsPastSplayDelay()
	if dropReason != "" {
		end = r.numTargets()
	}
	for i := r.launchCursor; i < end && len(picked) < r.BatchSize; i++ {
		if t := r.targetAt(i); t.State == saltpeter.Waiting {
			skipReason := a.targetSkipReason(t, dropReason)
			switch {
			case skipReason != "":
				a.skipTarget(r, i, skipReason)
			case slots.hasSlotFor(t.machine.Value(), len(picked)):
				picked = append(picked, i)
			default:
				blocked = true
			}
		}
		if !blocked {
			r.launchCursor = i + 1
		}
	}
	return picked
}

// recordWaitingRunCancelReason returns why r may no longer start, or "" if it may. It only checks runs that are still
// waiting for their first resource slot. Once the cluster has upgraded to Rules5, it also stores the reason in r.Text.
func (a *applier) recordWaitingRunCancelReason(r *run) string {
	if len(a.s.resourcesOf(r)) == 0 || len(r.Batches) > 0 {
		return ""
	}
	reason := a.waitingRunCancelReason(a.s.mutableJob(r.Job), r)
	if reason != "" && a.s.rulesActive(CodeRules5) {
		r.Text = reason // otherwise the run's text would blame machine maintenance
	}
	return reason
}

// targetSkipReason returns why the waiting target t must be skipped, or "" if it may start. If runCancelReason is set,
// it returns that. Otherwise it checks whether the machine is under maintenance.
func (a *applier) targetSkipReason(t *target, runCancelReason string) string {
	if runCancelReason != "" {
		return runCancelReason
	}
	if w := a.s.windows.activeForMachine(t.machine.Value(), a.env.Millis); w != nil {
		return describeWindow(w)
	}
	return ""
}

// skipTarget ends the waiting target i without launching it, normally in the state InMaintenance.
func (a *applier) skipTarget(r *run, i uint32, reason string) {
	r.AllSelected = false
	state := a.s.stateForSkippedTarget(r, r.targetAt(i).machine.Value(), saltpeter.InMaintenance)
	a.endTarget(r, i, targetResult{state: state, text: reason})
}

func launchRequestForBatch(r *run, batch int) *saltpeter.Launch {
	b := r.Batches[batch]
	launch := &saltpeter.Launch{ID: b.Launch, Run: r.Num, RunID: r.ID, Job: r.Job, Targets: b.Targets,
		Variables:  r.Variables(),
		AllMatched: r.AllSelected && len(r.Machines) == 0 && len(b.Targets) == int(r.numTargets())}
	for _, i := range b.Targets {
		launch.Machines = append(launch.Machines, r.targetAt(i).machine.Value())
	}
	return launch
}

func (c *EndTargets) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}
	// Since Rules5, a waiting machine that is under maintenance is skipped, rather than failed for missing
	// start_within.
	maySkip := a.s.rulesActive(CodeRules5) && r.State == saltpeter.RunRunning
	dropReason := ""
	deadlinePassed := false
	if maySkip {
		dropReason = a.recordWaitingRunCancelReason(r)
		deadline := a.s.startDeadlineWithSplay(r)
		deadlinePassed = deadline != 0 && a.env.Millis >= deadline
	}
	for _, end := range c.Ends {
		if end.Target >= r.numTargets() {
			continue
		}
		t := r.targetAt(end.Target)
		if t.State != end.From {
			continue
		}
		skipReason := ""
		if maySkip && end.From == saltpeter.Waiting {
			skipReason = a.targetSkipReason(t, dropReason)
		}
		isUnmatched := end.From == saltpeter.Launched && end.State == saltpeter.Unmatched && a.s.rulesActive(CodeRules2)
		switch {
		case skipReason != "":
			a.skipTarget(r, end.Target, skipReason)
		case isValidEndForSilentMachine(end.From, end.State), isUnmatched, canInferWrapperlessResult(t, end.State):
			result := targetResult{state: end.State, text: end.Text, assumed: commandMayHaveRun(end.From)}
			if end.From == saltpeter.Waiting && end.State == saltpeter.NotStarted && deadlinePassed {
				result.reason = saltpeter.ReasonTooLate
			}
			a.endTarget(r, end.Target, result)
		case end.State == saltpeter.Failed && a.s.canEndTargetAfterReboot(t):
			a.endRebootedTarget(r, end.Target, end.Text)
		case end.From == end.State && t.hasFlag(flagReconnected):
			// The grant holder had reconnected, and is now silent again.
			a.setReconnected(r, r.mutableTarget(end.Target), false)
		}
	}
	a.finishRunIfDone(r)
	return Done{}
}

// isValidEndForSilentMachine reports whether the leader may move a silent machine's target from oldState to newState. A
// target that has permission to start may only become Lost (253). A target that is still waiting for permission may
// become NotStarted (254) or Unreachable (255).
func isValidEndForSilentMachine(oldState, newState saltpeter.TargetState) bool {
	switch oldState {
	case saltpeter.Waiting, saltpeter.Launched:
		return newState == saltpeter.NotStarted || newState == saltpeter.Unreachable
	case saltpeter.Granted, saltpeter.Started:
		return newState == saltpeter.Lost
	default:
		return false
	}
}

// commandMayHaveRun reports whether the command may have run on a machine that fell silent in lastState. If so, the
// leader can only assume a result. If not, the result is certain: the machine never got permission to start, and never
// will.
func commandMayHaveRun(lastState saltpeter.TargetState) bool {
	return lastState == saltpeter.Granted || lastState == saltpeter.Started
}

// canInferWrapperlessResult reports whether the leader may assume that t timed out or was killed. This is allowed only
// for commands that Salt runs without a wrapper, because nothing else would report their result.
func canInferWrapperlessResult(t *target, to saltpeter.TargetState) bool {
	if t.nonce == nil || !t.nonce.IsWrapperless() {
		return false
	}
	switch to {
	case saltpeter.TimedOut:
		return t.State == saltpeter.Started
	case saltpeter.Killed:
		return t.hasFlag(flagKilling) && (t.State == saltpeter.Granted || t.State == saltpeter.Started)
	default:
		return false
	}
}

func (c *EndRun) apply(a *applier) any {
	if refusal := a.checkLeaderTerm(); refusal != nil {
		return refusal
	}
	r := a.s.mutableRun(c.Run)
	if r == nil {
		return rejectMissingRun(c.Run)
	}
	isValidState := c.State == saltpeter.RunLaunchFailed || c.State == saltpeter.RunNoTargets
	if r.State != saltpeter.RunClaimed || !isValidState {
		return Done{}
	}
	if a.s.rulesActive(CodeRules5) && a.s.blockingRun(r) != nil { // a queued start has missed start_within
		if reason := a.waitingRunCancelReason(a.s.mutableJob(r.Job), r); reason != "" {
			a.cancelWaitingTargets(r, reason)
			return Done{}
		}
		if c.State == saltpeter.RunLaunchFailed {
			r.EndReason = saltpeter.ReasonTooLate
		}
	}
	r.Text = c.Text
	if c.State == saltpeter.RunLaunchFailed {
		a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventLauncherError, Text: c.Text})
	}
	a.finishRun(r, c.State)
	return Done{}
}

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
	if r.State.Final() && !cancelsRetry && !a.canKillFinishedRun(r, indexes) && !isRepeat {
		return newRefusal(saltpeter.CodeConflict, "run %s is finished (%s)", r.ID, r.State)
	}
	if len(c.Machines) == 0 && r.KilledBy == "" {
		r.KilledBy = actor
		r.KilledMillis = a.env.Millis
		a.emitRunEvent(r, saltpeter.Event{Type: saltpeter.EventRunKilled, Actor: actor})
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

// canKillFinishedRun reports whether the given targets may be killed although their run has finished. A kill is
// accepted if a lost machine may still be running the command. A repeated Kill command is also accepted, because it
// must return the same result.
func (a *applier) canKillFinishedRun(r *run, indexes []uint32) bool {
	return slices.ContainsFunc(indexes, func(i uint32) bool {
		return r.targetAt(i).nonce != nil || a.wasKilledByThisKillCommand(r.targetAt(i))
	})
}

// wasKilledByThisKillCommand reports whether the current Kill command ended t before t could start. An earlier copy of
// the same command also counts.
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

func rejectMissingRun(num uint64) *Refusal {
	return newRefusal(saltpeter.CodeNotFound, "run number %d not found", num)
}
