package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// With "overlap: replace", a new run kills the commands of its job's earlier runs. It first waits until the leader has
// matched its machines, and kills only the commands on those machines. It then stays in state RunClaimed, without
// targets, until those commands have ended. After that, the leader matches its machines again.
//
// Clusters that haven't activated Rules5 instead kill the earlier runs entirely, as soon as the new run is created.

// replacesEarlierRuns reports whether r kills the earlier runs of its job and takes their place ("overlap: replace"). A
// retry never does.
func (s *state) replacesEarlierRuns(r *run) bool {
	return s.definitionOfRun(r).OverlapAction == model.QueueReplace && r.retryNumber() == 0
}

// replacesOnlyOnSharedMachines reports whether the given run replaces the job's earlier runs only on the machines that
// it shares with them. Their commands on other machines keep running.
func (s *state) replacesOnlyOnSharedMachines(r *run) bool {
	return s.rulesActive(replacesByMachine) && s.replacesEarlierRuns(r)
}

// earlierOverlappingRuns returns the numbers of the job's earlier active runs that may share a machine with r.
func (s *state) earlierOverlappingRuns(r *run) (nums []uint64) {
	s.eachActiveRun(r.Job, func(other *run) bool {
		if other.Num < r.Num && other.mayRunOnAny(s.overlapScope(r)) {
			nums = append(nums, other.Num)
		}
		return true
	})
	return nums
}

// killCommandsBeingReplaced makes way for the new run r. It kills the commands that the job's earlier runs still have
// on r's machines. r.draft must already hold the leader's complete list of those machines.
//
// It returns false if r can't proceed: r has ended, must wait for the commands to exit, or needs a new list of
// machines.
func (a *applier) killCommandsBeingReplaced(r *run) (canProceed bool) {
	matched := r.draft
	r.ReplaceAttempt = matched.Attempt // if the leader sends this list again, it is not used a second time

	// Switch r to the job's current definition. This ends r if it can no longer start.
	oldDigest := r.Digest
	if canStart := a.refreshQueuedRunDefinition(a.s.mutableJob(r.Job), r); !canStart {
		return false
	}
	if r.Digest != oldDigest {
		return false // the job was edited, so its machines must be matched again
	}

	// Don't kill earlier commands for a run that is too late to start.
	deadline := a.s.startDeadline(r)
	isTooLate := deadline != 0 && a.env.Millis >= deadline
	if isTooLate && len(a.s.earlierOverlappingRuns(r)) > 0 {
		a.s.setRunEndReason(r, model.ReasonTooLate, a.s.describeMissedStartDeadline(r))
		a.finishRun(r, model.RunLaunchFailed)
		return false
	}

	available := a.availableMachines(matched)
	picksItsMachines := a.s.definitionOfRun(r).NumberOfTargets > 0
	// The overlap scope is empty unless r is limited to certain machines.
	if picksItsMachines && len(a.s.overlapScope(r)) == 0 {
		// Any machine can do the job's work. If r can start somewhere, it replaces the commands on all machines.
		if reason := a.describeMaintenanceConflict(r); reason != "" {
			a.cancelWaitingTargets(r, reason) // r has no targets yet, so this cancels the whole run
			return false
		}
		canStartSomewhere := len(available) > 0
		a.killEarlierCommandsOn(func(string) bool { return canStartSomewhere }, r)
	} else {
		// r replaces commands only on the machines where it can start.
		a.killEarlierCommandsOn(func(machine string) bool { return available[machine] }, r)
	}

	if a.s.blockingRun(r) != nil {
		r.draft = nil // the leader matches the machines again after the wait
		return false
	}
	return true
}

// availableMachines returns the set of matched machines that are neither down nor under maintenance.
func (a *applier) availableMachines(matched *partialMachineList) map[string]bool {
	available := make(map[string]bool, len(matched.Machines))
	for i, name := range matched.Machines {
		if !matched.Down[i] && a.s.windows.activeForMachine(name, a.env.Millis) == nil {
			available[name] = true
		}
	}
	return available
}

// killEarlierCommandsOn kills the commands of a job's earlier runs, so that a new run can replace them. It affects only
// the machines for which isReplaced returns true.
func (a *applier) killEarlierCommandsOn(isReplaced func(machine string) bool, replacement *run) {
	for _, num := range a.s.earlierOverlappingRuns(replacement) {
		earlier := a.s.mutableRun(num)
		var indexes []uint32
		for i := range earlier.numTargets() {
			t := earlier.targetAt(i)
			needsKill := t.isInProgress() || t.commandMayBeRunning() // the latter includes lost machines
			if needsKill && isReplaced(t.machineName()) {
				indexes = append(indexes, i)
			}
		}
		if len(indexes) > 0 {
			a.killReplacedTargets(earlier, indexes, replacement)
		}
	}
}

// describeMaintenanceConflict returns a message if an earlier run of r's job is still running on a machine under
// maintenance. Otherwise it returns "".
func (a *applier) describeMaintenanceConflict(r *run) string {
	for _, num := range a.s.earlierOverlappingRuns(r) {
		earlier, _ := a.s.runs.Get(num)
		for i := range earlier.numTargets() {
			t := earlier.targetAt(i)
			isRunning := t.isInProgress() && t.commandMayBeRunning() // allowed to start, and not lost
			if isRunning && a.s.windows.activeForMachine(t.machineName(), a.env.Millis) != nil {
				return earlier.ID + " still runs on " + t.machineName() + ", which is under maintenance"
			}
		}
	}
	return ""
}

// killReplacedRunsAtCreation is called when the run r is created. If r replaces earlier runs, it kills those runs on
// all of their machines.
//
// This is legacy behavior. It does nothing once the cluster has been upgraded to Rules5.
func (a *applier) killReplacedRunsAtCreation(r *run) {
	if a.s.rulesActive(replacesByMachine) || !a.s.replacesEarlierRuns(r) {
		return
	}
	for _, num := range a.s.earlierOverlappingRuns(r) {
		earlier := a.s.mutableRun(num)
		allTargets, _ := earlier.targetIndexes(nil) // nil selects all machines, and can't fail
		a.killReplacedTargets(earlier, allTargets, r)
	}
}

// killReplacedTargets kills the earlier run on some of its machines, so that the replacement run can start there. The
// indexes select the machines. If this leaves no unfinished machine, the whole earlier run is marked as killed.
func (a *applier) killReplacedTargets(earlier *run, indexes []uint32, replacement *run) {
	actor := model.KilledByNextStart + replacement.ID

	// Count the unfinished targets that are not being killed.
	survivors := earlier.Counts.Unfinished()
	for _, i := range indexes {
		if !earlier.targetAt(i).State.Final() {
			survivors--
		}
	}

	// A run that was already killed or has finished keeps its outcome.
	if survivors == 0 && earlier.KilledBy == "" && !earlier.State.Final() {
		earlier.KilledBy = actor
		earlier.KilledMillis = a.env.Millis
		earlier.EndReason = model.ReasonReplaced
		a.emitRunEvent(earlier, model.Event{Type: model.EventRunKilled, Actor: actor})
	} else if a.s.usesStarts() {
		a.recordKillOfMachines(earlier, indexes, actor)
	}

	a.killTargets(earlier, indexes, actor)
	a.markRunChanged(earlier.Num)
	if earlier.State == model.RunClaimed { // it has no targets to wait for
		a.finishRun(earlier, model.RunKilled)
	}
	a.finishRunIfDone(earlier)
}

// blocksReplacementOn reports whether a new run must wait before it replaces this run on the given machines. The new
// run must wait if this run has no targets yet, or is still being killed on one of those machines. An empty list means
// all machines.
func (r *run) blocksReplacementOn(machines []string) bool {
	if r.State == model.RunClaimed {
		return true // r can't be killed on these machines until it has targets
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		isBeingKilled := t.hasFlag(flagKilling) && t.isInProgress()
		if isBeingKilled && (len(machines) == 0 || slices.Contains(machines, t.machineName())) {
			return true
		}
	}
	return false
}

// isInProgress reports whether the target's command is running or has yet to start. This includes a target that was
// declared lost, if its wrapper has since reconnected.
func (t *target) isInProgress() bool { return !t.State.Final() || t.hasFlag(flagReconnected) }
