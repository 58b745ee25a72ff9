package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// With overlap: replace, a new run kills the commands of the job's earlier runs. Before Rules5, it killed those runs
// entirely as soon as it was claimed. Since Rules5, it waits for its list of machines, and kills only the commands on
// those machines. It then stays in state RunClaimed until they have ended, and the leader resolves its machines again.

// replacesEarlierRuns reports whether r kills and replaces earlier runs of its job (overlap: replace). A retry never
// does.
func (s *state) replacesEarlierRuns(r *run) bool {
	return s.definitionByDigest(r.Digest).job.Queue == saltpeter.QueueReplace && r.retryNumber() == 0
}

// replacesOnlyOnSharedMachines reports whether r kills earlier runs of its job only on the machines that r needs. Since
// the Rules5 upgrade, this is how "overlap: replace" works. Before the upgrade, earlier runs are killed on all
// machines.
func (s *state) replacesOnlyOnSharedMachines(r *run) bool {
	return s.rulesActive(CodeRules5) && s.replacesEarlierRuns(r)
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

// killCommandsBeingReplaced implements "overlap: replace" for the new run r. On each machine that r has matched, it
// kills the job's earlier commands. The list of matched machines, r.draft, must be complete.
//
// It returns true if r can proceed now, and false if r must wait or has been ended.
func (a *applier) killCommandsBeingReplaced(r *run) bool {
	draft, digest := r.draft, r.Digest
	r.ReplaceAttempt = draft.Attempt
	if !a.refreshQueuedRunDefinition(a.s.mutableJob(r.Job), r) || r.Digest != digest {
		return false
	}
	if deadline := a.s.startDeadline(r); deadline != 0 && a.env.Millis >= deadline &&
		len(a.s.earlierOverlappingRuns(r)) > 0 {
		// Don't kill earlier commands for a run that is too late to start.
		a.s.setRunEndReason(r, saltpeter.ReasonTooLate, a.s.describeMissedStartDeadline(r))
		a.finishRun(r, saltpeter.RunLaunchFailed)
		return false
	}
	available := make(map[string]bool, len(draft.Machines))
	for i, name := range draft.Machines {
		if !draft.Down[i] && a.s.windows.activeForMachine(name, a.env.Millis) == nil {
			available[name] = true
		}
	}
	isReplaced := func(machine string) bool { return available[machine] }
	if a.s.definitionByDigest(r.Digest).job.NumberOfTargets > 0 && len(a.s.overlapScope(r)) == 0 {
		// The machines are interchangeable, so the new run replaces the earlier commands on all machines.
		if reason := a.describeMaintenanceConflict(r); reason != "" {
			a.cancelWaitingTargets(r, reason)
			return false
		}
		isReplaced = func(string) bool { return len(available) > 0 }
	}
	for _, num := range a.s.earlierOverlappingRuns(r) {
		earlier := a.s.mutableRun(num)
		var indexes []uint32
		for i := range earlier.numTargets() {
			if t := earlier.targetAt(i); isReplaced(t.machine.Value()) && (t.isInProgress() || t.nonce != nil) {
				indexes = append(indexes, i)
			}
		}
		if len(indexes) > 0 {
			a.killReplacedTargets(earlier, indexes, r)
		}
	}
	if a.s.blockingRun(r) != nil {
		r.draft = nil
		return false
	}
	return true
}

// describeMaintenanceConflict returns a message if an earlier run of r's job is still running on a machine under
// maintenance. Otherwise it returns "".
func (a *applier) describeMaintenanceConflict(r *run) string {
	for _, num := range a.s.earlierOverlappingRuns(r) {
		earlier, _ := a.s.runs.Get(num)
		for i := range earlier.numTargets() {
			t := earlier.targetAt(i)
			if t.isInProgress() && t.nonce != nil &&
				a.s.windows.activeForMachine(t.machine.Value(), a.env.Millis) != nil {
				return earlier.ID + " still runs on " + t.machine.Value() + ", which is under maintenance"
			}
		}
	}
	return ""
}

// killReplacedRunsAtCreation kills the earlier runs that the newly created run r replaces. It is legacy behavior, and
// does nothing once the cluster has upgraded to Rules5.
func (a *applier) killReplacedRunsAtCreation(r *run) {
	if a.s.rulesActive(CodeRules5) || !a.s.replacesEarlierRuns(r) {
		return
	}
	for _, num := range a.s.earlierOverlappingRuns(r) {
		earlier := a.s.mutableRun(num)
		all, _ := earlier.targetIndexes(nil)
		a.killReplacedTargets(earlier, all, r)
	}
}

// killReplacedTargets kills the given targets of an earlier run, to make way for the replacement run. If these include
// all of the earlier run's unfinished targets, the whole run counts as killed.
func (a *applier) killReplacedTargets(earlier *run, indexes []uint32, replacement *run) {
	actor := saltpeter.KilledByNextStart + replacement.ID
	survivors := earlier.Counts.Unfinished()
	for _, i := range indexes {
		survivors -= boolToInt(!earlier.targetAt(i).State.Final())
	}
	if survivors == 0 && earlier.KilledBy == "" && !earlier.State.Final() { // a finished run keeps its outcome
		earlier.KilledBy = actor
		earlier.KilledMillis = a.env.Millis
		earlier.EndReason = saltpeter.ReasonReplaced
		a.emitRunEvent(earlier, saltpeter.Event{Type: saltpeter.EventRunKilled, Actor: actor})
	}
	a.killTargets(earlier, indexes, actor)
	a.markRunChanged(earlier.Num)
	if earlier.State == saltpeter.RunClaimed {
		a.finishRun(earlier, saltpeter.RunKilled)
	}
	a.finishRunIfDone(earlier)
}

// blocksReplacementOn reports whether a run that replaces r on the given machines must still wait. An empty list means
// all machines. It must wait in two cases:
//
//   - r has no targets yet.
//   - r's command is still being killed on one of the machines.
func (r *run) blocksReplacementOn(machines []string) bool {
	if r.State == saltpeter.RunClaimed {
		return true
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		isDying := t.hasFlag(flagKilling) && t.isInProgress()
		if isDying && (len(machines) == 0 || slices.Contains(machines, t.machine.Value())) {
			return true
		}
	}
	return false
}

// isInProgress reports whether the target's command is running or has yet to start.
func (t *target) isInProgress() bool { return !t.State.Final() || t.hasFlag(flagReconnected) }
