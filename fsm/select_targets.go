package fsm

import (
	"fmt"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
)

var noHostInfo = unique.Make(hostInfo{})

// selectTargets creates r's targets from its matched machines. The list of matches, r.draft, must be complete.
//
// It selects the first number_of_targets available machines. If the run names its machines, all of them are selected.
//
// A machine gets its result immediately if it is under maintenance, busy or down. So does a named machine that the job
// does not match. If enough machines are available, the busy and down machines are left out instead.
func (a *applier) selectTargets(r *run) {
	matched := r.draft
	def := a.s.definitionByDigest(r.Digest).job
	if r.replacesFailedMachines() {
		a.orderMachinesForRetry(r, matched, def.Retry.Lost)
	}
	r.draft, r.ReplaceAttempt = nil, ""
	r.State = saltpeter.RunRunning

	limit := a.s.targetLimit(r, def)
	targets := a.pickTargets(r, def, matched, limit)
	switch {
	case limit > 0 && r.Selected == limit:
		targets = slices.DeleteFunc(targets, func(t target) bool {
			return t.State == saltpeter.Unreachable || t.State == saltpeter.Overlapping
		})
	case limit > 0 && a.s.rulesActive(CodeRules5):
		targets = a.recordMachineShortage(r, targets, limit-r.Selected)
	case len(r.Machines) > 0, len(targets) == 0:
		targets = append(targets, a.unmatchedTargets(r, targets)...)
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
	if len(r.Machines) > 0 && a.s.rulesActive(CodeRules5) { // only now is it known whether r is a full run
		a.cancelSupersededRetries(a.s.mutableJob(r.Job), r)
	}
	for i := range r.numTargets() {
		a.s.updateFailuresFromTarget(r, r.targetAt(i))
		a.emitEventIfTargetEnded(r, i)
	}
	a.queueForResources(r, 0)
	a.markRunChanged(r.Num)
	a.finishRunIfDone(r)
}

// targetLimit returns how many machines r should run on, or 0 for all that it matches.
func (s *state) targetLimit(r *run, def *saltpeter.Job) int {
	if len(r.Machines) > 0 {
		return 0
	}
	if !r.replacesFailedMachines() {
		return def.NumberOfTargets
	}
	failed := len(r.Attempt.Instead)
	if !s.rulesActive(CodeRules5) {
		return failed
	}
	// More machines may have failed than the job needs, for example if number_of_targets was lowered since.
	stillNeeded := max(def.NumberOfTargets-r.Attempt.Before.Counted(), 1)
	return min(failed, stillNeeded)
}

// pickTargets creates targets for the matched machines. Available machines get a waiting target, until limit is reached
// (0 means no limit). Each unavailable machine gets a target that has already ended. It also sets r.Selected and
// r.AllSelected.
func (a *applier) pickTargets(r *run, def *saltpeter.Job, matched *partialMachineList, limit int) []target {
	var busy map[unique.Handle[string]]string
	if !def.AllowOverlap && (def.Overlap == saltpeter.OverlapMachine || a.s.rulesActive(CodeRules3)) {
		a.endSupersededRetries(r, matched.Machines)
		busy = a.s.machinesBusyWithOtherRuns(r)
	}
	r.AllSelected = !r.replacesFailedMachines()
	seen := make(map[string]bool, len(matched.Machines))
	targets := make([]target, 0, len(matched.Machines))
	for i, name := range matched.Machines {
		if seen[name] {
			continue
		}
		seen[name] = true
		t := a.newTarget(name, matched.Down[i])
		if busyRunID := busy[t.machine]; busyRunID != "" && !t.State.IsSkipped() {
			t.setStateAndExitCode(saltpeter.Overlapping)
			t.EndedMillis = a.env.Millis
			t.Text = fmt.Sprintf(a.s.wordingForClusterVersion(machineBusyFormat), busyRunID)
		}
		if t.State.IsSkipped() && limit == 0 { // with a limit, another machine may take its place
			t.setStateAndExitCode(a.s.stateForSkippedTarget(r, name, t.State))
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
	return targets
}

// recordMachineShortage handles a run that found fewer available machines than number_of_targets. The missing argument
// is the shortfall. Up to that many unavailable machines count as failed, chosen in this order:
//
//   - machines that failed in the previous attempt, and are now busy or under maintenance
//   - machines that are down
//   - machines that failed in the previous attempt, and no longer match the job
//
// Any further machines that are down are removed from the returned targets.
func (a *applier) recordMachineShortage(r *run, targets []target, missing int) []target {
	unmatched := a.unmatchedTargets(r, targets)
	for i := range targets {
		t := &targets[i]
		if missing > 0 && t.State.IsSkipped() && a.s.retriesFailureOn(r, t.machine.Value()) {
			t.setStateAndExitCode(saltpeter.NotStarted)
			missing--
		}
	}
	kept := targets[:0]
	for _, t := range targets {
		if t.State == saltpeter.Unreachable {
			if missing == 0 {
				continue
			}
			missing--
		}
		kept = append(kept, t)
	}
	return append(kept, unmatched[:min(missing, len(unmatched))]...)
}

// unmatchedTargets returns a target for each of r's requested machines that is missing from matched. These targets have
// already ended.
func (a *applier) unmatchedTargets(r *run, matched []target) (unmatched []target) {
	seen := make(map[string]bool, len(matched))
	for i := range matched {
		seen[matched[i].machine.Value()] = true
	}
	for _, name := range r.requestedMachines() {
		if seen[name] {
			continue
		}
		seen[name] = true
		t := newWaitingTarget(name)
		t.setStateAndExitCode(saltpeter.NotStarted)
		t.EndedMillis = a.env.Millis
		t.Text = notMatchedText
		a.s.setTargetEndReason(&t, saltpeter.ReasonNotMatched)
		if a.s.isRetryOfEditedJob(r) || r.Cause == saltpeter.CauseCatchUp { // the job no longer matches it
			t.setStateAndExitCode(saltpeter.Unmatched)
		}
		unmatched = append(unmatched, t)
	}
	return unmatched
}

// isRetryOfEditedJob reports whether r is a retry, and the job's definition has changed since the previous attempt. It
// always returns false until the cluster has upgraded to Rules5.
func (s *state) isRetryOfEditedJob(r *run) bool {
	repeated := s.runs.findByID(r.Parent)
	return s.rulesActive(CodeRules5) && r.retryNumber() > 0 && repeated != nil && repeated.Digest != r.Digest
}

// setStateAndExitCode sets the state and its standard exit code. It updates no counts, so t must not be part of a run
// yet.
func (t *target) setStateAndExitCode(state saltpeter.TargetState) {
	t.State = state
	t.Code = int32(state.Code())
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
		t.setStateAndExitCode(saltpeter.Unreachable)
		t.EndedMillis = a.env.Millis
		t.Text = "did not answer the ping before the launch"
	}
	return t
}
