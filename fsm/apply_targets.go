package fsm

import (
	"fmt"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
)

var noHostInfo = unique.Make(hostInfo{})

func (c *SetTargets) apply(a *applier) any {
	result := a.setTargets(c)
	if _, accepted := result.(Done); accepted && c.Launch && a.s.rulesActive(CodeRules5) {
		return a.launchBatch(c.Run, 0, false)
	}
	return result
}

func (a *applier) setTargets(c *SetTargets) any {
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

// selectTargets creates r's targets from the machines that the run matched. The list of those machines, r.draft, must
// be complete.
//
//   - It selects the first number_of_targets available machines. If the run names its machines, it selects all of them.
//   - Some machines get their result immediately: those that are under maintenance, busy or down, and those that the
//     run names but the job does not match.
//   - Busy and down machines get no target if enough other machines are available.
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
			if a.s.isRetryOfEditedJob(r) || r.Cause == saltpeter.CauseCatchUp { // the job no longer matches it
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
		dropReason = a.recheckRunWaitingForResource(r)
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

// isValidEndForSilentMachine reports whether the leader may change a target from oldState to newState because its
// machine does not respond. A target that has permission to start may only become Lost (exit code 253). A target that
// is still waiting for permission may become NotStarted (254) or Unreachable (255).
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

func rejectMissingRun(num uint64) *Refusal {
	return newRefusal(saltpeter.CodeNotFound, "run number %d not found", num)
}
