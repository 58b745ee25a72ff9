package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// Once the leader has found the machines that match a job, the run turns them into targets. Normally it runs on all of
// them. A job with number_of_targets picks only that many, unless the run names its machines in r.Machines. A retry of
// such a job picks again, and may use other machines in place of the failed ones, which r.Attempt.ReplacedMachines
// lists.
//
// A machine is unavailable if it is down, under maintenance, or busy with another run of the job. Its target gets a
// result immediately, and is never launched:
//   - A machine that is down becomes Unreachable.
//   - A machine under maintenance becomes InMaintenance, and a busy one becomes Overlapping. Both are skipped, which
//     means that they don't count toward the run's outcome. Where a skip must count, the state is NotStarted instead.

// selectTargets chooses the machines for a run, and creates a target for each one. It chooses from r.draft, which must
// already list all machines that match the job.
func (a *applier) selectTargets(r *run) {
	matched := r.draft
	def := a.s.definitionOfRun(r)
	if r.mayRetryOnOtherMachines() {
		a.orderMachinesForRetry(r, matched, def.Retry.IncludesLost)
	}
	r.draft = nil
	r.ReplaceAttempt = ""
	r.State = model.RunRunning

	// Pick the machines, and decide which of the unavailable ones count against the run.
	limit := a.s.targetLimit(r, def)
	hasLimit := limit > 0
	candidates := matched
	if hasLimit && def.Reboot != nil && a.s.remembersEveryUnfinishedTurn() {
		candidates = a.preferUnfinishedReboots(r, matched, limit)
	}
	targets := a.pickTargets(r, def, candidates, limit) // sets r.Selected to the number of machines that will run
	switch {
	case hasLimit && r.Selected == limit:
		// Enough machines are available, so leave out those that are down or busy.
		targets = slices.DeleteFunc(targets, func(t target) bool {
			return t.State == model.Unreachable || t.State == model.Overlapping
		})
	case hasLimit && a.s.rulesActive(countsOnlyShortfall):
		// Too few are available. In clusters that haven't activated Rules5, every machine that is down counts.
		targets = a.countShortfallAsFailures(r, targets, limit-r.Selected)
	case len(r.Machines) > 0, len(targets) == 0:
		// The run names its machines, or nothing matched. Each requested machine gets a result, even if the job doesn't
		// match it.
		targets = append(targets, a.unmatchedTargets(r, targets)...)
	}
	if def.Reboot != nil {
		a.putUnfinishedRebootsFirst(r, targets, matched.Machines)
	}
	a.storeSelectedTargets(r, def, targets)
	if r.isManual() && r.Counts[model.Unmatched] == r.numTargets() && len(a.s.departedMachines(r)) > 0 {
		r.EndReason = model.ReasonCanceled // nothing is left to repair, which is no failure
	}

	// A run that does all of the job's work makes pending retries unnecessary. For a run on named machines, that is
	// known only now. Clusters that haven't activated Rules5 decide it when the run is created.
	if len(r.Machines) > 0 && a.s.rulesActive(findsFullRunsByTargets) {
		a.cancelSupersededRetries(a.s.mutableJob(r.Job), r)
	}

	// Handle the targets that already have a result, and let the others wait for their launch.
	for i := range r.numTargets() {
		a.s.updateFailuresFromTarget(r, r.targetAt(i))
		a.emitEventIfTargetEnded(r, i)
	}
	if a.s.usesStarts() {
		a.recordBlockedMachines(r)
	}
	const firstTarget = 0
	a.queueForResources(r, firstTarget)
	a.markRunChanged(r.Num)
	a.finishRunIfDone(r)
}

// storeSelectedTargets stores the targets in r, in launch order, and updates the counters that depend on them.
func (a *applier) storeSelectedTargets(r *run, def *model.Job, targets []target) {
	r.BatchSize = def.Batch.SizeFor(r.Selected)
	if a.s.waitsForSplayBeforeLaunch(r) {
		r.Splay = new(model.SplayProgress)
		sortBySplay(targets, def, r.BatchSize)
	}
	r.setTargets(targets)

	// Clusters that haven't activated Rules2 don't record this count.
	if a.s.rulesActive(recordsDownAtStart) {
		r.DownAtStart = int(r.Counts[model.Unreachable])
	}
	// namedMachines counts a run's requested machines only while the run has no targets.
	if len(targets) > 0 {
		a.s.namedMachines -= len(r.requestedMachines())
	}
	a.s.targetCount += len(targets)
}

// targetLimit returns the number of machines that the run should use. Zero means all matching machines.
func (s *state) targetLimit(r *run, def *model.Job) int {
	// A run on named machines uses all of them.
	if len(r.Machines) > 0 {
		return 0
	}
	if !r.mayRetryOnOtherMachines() {
		return def.NumberOfTargets
	}

	// r is a retry that picks one machine for each that failed. Clusters that haven't activated Rules5 always pick that
	// many.
	failed := len(r.Attempt.ReplacedMachines)
	if !s.rulesActive(limitsRetryPicks) {
		return failed
	}
	// More machines may have failed than the job needs, for example if number_of_targets was lowered since.
	notRetried := r.Attempt.EarlierCounts.Counted() // machines whose result from an earlier attempt still counts
	stillNeeded := max(def.NumberOfTargets-notRetried, 1)
	return min(failed, stillNeeded)
}

// pickTargets creates the run's targets from the matched machines. The target for an available machine starts in the
// waiting state. The target for an unavailable machine starts in a final state. A nonzero limit caps the number of
// waiting targets.
//
// It sets r.Selected to the number of waiting targets. It sets r.AllSelected if the run will use every matched machine.
func (a *applier) pickTargets(r *run, def *model.Job, matched *partialMachineList, limit int) []target {
	// Find the machines on which other runs of the job are in progress, and the IDs of those runs. Clusters that
	// haven't activated Rules3 do this only for "overlap: machine".
	var busy map[unique.Handle[string]]string
	skipsBusyMachines := def.OverlapScope == model.OverlapMachine || a.s.rulesActive(checksOverlapByMachine)
	if skipsBusyMachines && !def.AllowOverlap {
		a.preemptOlderRetries(r, matched.Machines) // may free machines on which an older retry has not started yet
		busy = a.s.machinesBusyWithOtherRuns(r)
		a.s.addLostMachinesWithoutLock(busy, r.Job, a.env.Millis)
	}
	isOvertaken := a.s.findOvertakenMachines(r)

	r.AllSelected = !r.mayRetryOnOtherMachines() // such a retry only stands in for the failed machines
	seen := make(map[string]bool, len(matched.Machines))
	targets := make([]target, 0, len(matched.Machines))
	for i, name := range matched.Machines {
		if seen[name] {
			continue
		}
		seen[name] = true

		// A run that picks its machines avoids one that is rebooting. Any other run decides at the machine's turn.
		isDown := matched.Down[i]
		if a.s.describeDowntime(name) != "" {
			isDown = limit > 0
		}
		t := a.newTarget(name, isDown)
		busyRunID := busy[t.machine]
		if busyRunID != "" && !t.State.IsSkipped() { // maintenance takes precedence
			t.setStateAndExitCode(model.Overlapping)
			t.EndedMillis = a.env.Millis
			t.Text = fmt.Sprintf(a.s.wordingForClusterVersion(machineBusyFormat), busyRunID)
		}
		if isOvertaken(name) {
			t.setStateAndExitCode(model.Overlapping)
			t.EndedMillis = a.env.Millis
			t.Text = overtakenText
		}
		// Skipping a machine can count as a failure for a retry. With a limit, another machine may take its place.
		if t.State.IsSkipped() && limit == 0 {
			t.setStateAndExitCode(a.s.stateForSkippedTarget(r, name, t.State))
		}

		switch {
		case t.State.Final(): // unavailable
			r.AllSelected = false
		case limit > 0 && r.Selected >= limit:
			r.AllSelected = false
			continue // available but not needed, so it gets no target
		default:
			r.Selected++
		}
		targets = append(targets, t)
	}
	return targets
}

// countShortfallAsFailures handles a run that has too few available machines for its number_of_targets setting. The
// shortfall argument says how many machines are missing. The method counts up to that many unavailable machines as
// failed, and returns the run's final list of targets.
func (a *applier) countShortfallAsFailures(r *run, targets []target, shortfall int) []target {
	unmatched := a.unmatchedTargets(r, targets)

	// First count the machines that failed in the previous attempt, and are now busy or under maintenance.
	for i := range targets {
		t := &targets[i]
		if shortfall > 0 && t.State.IsSkipped() && a.s.isRetryForFailureOn(r, t.machineName()) {
			t.setStateAndExitCode(model.NotStarted)
			shortfall--
		}
	}

	// Then count the machines that are down. Leave out those beyond the shortfall.
	kept := targets[:0]
	for _, t := range targets {
		if t.State == model.Unreachable {
			if shortfall == 0 {
				continue
			}
			shortfall--
		}
		kept = append(kept, t)
	}

	// Finally count the machines that failed in the previous attempt, and no longer match the job.
	numUnmatched := min(shortfall, len(unmatched))
	return append(kept, unmatched[:numUnmatched]...)
}

// unmatchedTargets creates a target for each machine that r requested but the job did not match. The new targets are
// already in a final state, so nothing runs on those machines.
func (a *applier) unmatchedTargets(r *run, matched []target) (unmatched []target) {
	seen := make(map[string]bool, len(matched))
	for i := range matched {
		seen[matched[i].machineName()] = true
	}
	hasLeft := sets.Of(a.s.departedMachines(r))
	// The requested machines are r.Attempt.ReplacedMachines or r.Machines.
	for _, name := range r.requestedMachines() {
		if seen[name] {
			continue
		}
		seen[name] = true
		t := newWaitingTarget(name)
		t.setStateAndExitCode(model.NotStarted)
		t.EndedMillis = a.env.Millis
		t.Text = notMatchedText
		a.s.setTargetEndReason(&t, model.ReasonNotMatched)
		// If the job has stopped matching the machine since an earlier run, the machine is skipped and does not fail.
		if a.s.isRetryOfEditedJob(r) || r.Cause == model.CauseCatchUp || hasLeft[name] {
			t.setStateAndExitCode(model.Unmatched)
		}
		unmatched = append(unmatched, t)
	}
	return unmatched
}

// isRetryOfEditedJob reports whether r is a retry whose job was edited after the previous attempt.
func (s *state) isRetryOfEditedJob(r *run) bool {
	// Clusters that haven't activated Rules5 treat such a retry like any other.
	if !s.rulesActive(detectsEditsBeforeRetry) || r.retryNumber() <= 0 {
		return false
	}
	previous := s.runs.findByID(r.Parent)
	return previous != nil && previous.Digest != r.Digest
}

// setStateAndExitCode sets t's state, and the exit code that goes with that state. It does not update a run's counts,
// so t must not be part of a run yet.
func (t *target) setStateAndExitCode(state model.TargetState) {
	t.State = state
	t.Code = int32(state.Code())
}

func newWaitingTarget(name string) target {
	return target{
		machine: unique.Make(name),
		host:    noHostInfo,
		Batch:   noBatch, NextSeq: 1,
	}
}

// newTarget returns the record that tracks one machine in a run. The record normally begins in the waiting state. If
// the machine is under maintenance or down, the record begins in a final state instead.
func (a *applier) newTarget(name string, down bool) target {
	t := newWaitingTarget(name)
	if w := a.s.windows.activeForMachine(name, a.env.Millis); w != nil {
		t.State = model.InMaintenance
		t.EndedMillis = a.env.Millis
		t.Text = describeWindow(w)
	} else if down {
		t.setStateAndExitCode(model.Unreachable)
		t.EndedMillis = a.env.Millis
		t.Text = cmp.Or(a.s.describeDowntime(name), "did not answer the ping before the launch")
	}
	return t
}
