package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// With overlap: replace, a start kills the job's earlier commands. Before Rules5 it killed whole runs as soon as it was
// claimed. Since Rules5 it waits for its list of machines, and kills only the commands on those. It then stays claimed
// until they have ended, and the leader resolves its machines again.

// isReplacing reports whether a run replaces earlier ones. A retry never does.
func (s *state) isReplacing(r *run) bool {
	return s.definition(r.Digest).job.Queue == saltpeter.QueueReplace && r.retries() == 0
}

// replacesByMachine reports whether a run replaces earlier commands once its machines are known.
func (s *state) replacesByMachine(r *run) bool { return s.follows(CodeRules5) && s.isReplacing(r) }

// earlierRuns returns the numbers of the job's earlier runs that may be on a run's machines.
func (s *state) earlierRuns(r *run) (nums []uint64) {
	s.eachGoing(r.Job, func(o *run) bool {
		if o.Num < r.Num && o.meets(r) {
			nums = append(nums, o.Num)
		}
		return true
	})
	return nums
}

// replaceAtClaim kills the earlier runs under the rules before Rules5.
func (a *applier) replaceAtClaim(r *run) {
	if a.s.follows(CodeRules5) || !a.s.isReplacing(r) {
		return
	}
	for _, num := range a.s.earlierRuns(r) {
		earlier := a.s.mutRun(num)
		all, _ := earlier.selectTargets(nil)
		a.killReplaced(earlier, all, r)
	}
}

// replaceOnMachines is called with the complete list of a run's machines. It kills the earlier commands on them, and
// reports whether the run can take this list as its targets.
func (a *applier) replaceOnMachines(r *run) bool {
	draft, digest := r.draft, r.Digest
	r.UsedAttempt = draft.Attempt
	if !a.refreshQueued(a.s.mutJob(r.Job), r) || r.Digest != digest {
		return false
	}
	if by := a.s.startBy(r); by != 0 && a.env.Millis >= by && len(a.s.earlierRuns(r)) > 0 {
		r.Text = a.s.tooLate(r) // it would kill commands, and then start none
		a.finish(r, saltpeter.RunLaunchFailed)
		return false
	}
	starts := make(map[string]bool, len(draft.Machines))
	for i, name := range draft.Machines {
		if !draft.Down[i] && a.s.windows.activeForMachine(name, a.env.Millis) == nil {
			starts[name] = true
		}
	}
	isReplaced := func(machine string) bool { return starts[machine] }
	if a.s.definition(r.Digest).job.NumberOfTargets > 0 && len(r.Machines) == 0 {
		// The machines are interchangeable, so the start replaces the earlier commands wherever they are.
		if why := a.maintainedEarlierRun(r); why != "" {
			a.endWaiting(r, why)
			return false
		}
		isReplaced = func(string) bool { return len(starts) > 0 }
	}
	for _, num := range a.s.earlierRuns(r) {
		earlier := a.s.mutRun(num)
		var which []uint32
		for i := range earlier.size() {
			if t := earlier.at(i); isReplaced(t.machine.Value()) && (t.isLeft() || t.nonce != nil) {
				which = append(which, i)
			}
		}
		if len(which) > 0 {
			a.killReplaced(earlier, which, r)
		}
	}
	if a.s.heldBy(r) != nil {
		r.draft = nil
		return false
	}
	return true
}

// maintainedEarlierRun names an earlier command that runs on a machine under maintenance, or returns "".
func (a *applier) maintainedEarlierRun(r *run) string {
	for _, num := range a.s.earlierRuns(r) {
		earlier, _ := a.s.runs.Get(num)
		for i := range earlier.size() {
			t := earlier.at(i)
			if t.isLeft() && t.nonce != nil && a.s.windows.activeForMachine(t.machine.Value(), a.env.Millis) != nil {
				return earlier.ID + " still runs on " + t.machine.Value() + ", which is under maintenance"
			}
		}
	}
	return ""
}

// killReplaced kills targets of an earlier run. The run itself counts as killed if it has no others left.
func (a *applier) killReplaced(earlier *run, which []uint32, next *run) {
	by := saltpeter.KilledByNextStart + next.ID
	spared := earlier.Counts.Unfinished()
	for _, i := range which {
		spared -= btoi(!earlier.at(i).State.Final())
	}
	if spared == 0 && earlier.KilledBy == "" && !earlier.State.Final() { // a finished run keeps its outcome
		earlier.KilledBy, earlier.KilledMillis, earlier.Fate = by, a.env.Millis, fateReplaced
		a.runEvent(earlier, saltpeter.Event{Type: saltpeter.EventRunKilled, Actor: by})
	}
	a.kill(earlier, which, by)
	a.touch(earlier.Num)
	if earlier.State == saltpeter.RunClaimed {
		a.finish(earlier, saltpeter.RunKilled)
	}
	a.finishIfDone(earlier)
}

// blocksReplacement reports whether a later start that replaces this run must wait: this run has no machines yet, or
// one of its commands is being killed. If the later start names its machines, only those count.
func (r *run) blocksReplacement(next *run) bool {
	if r.State == saltpeter.RunClaimed {
		return true
	}
	for i := range r.size() {
		t := r.at(i)
		isDying := t.has(flagKilling) && t.isLeft()
		if isDying && (len(next.Machines) == 0 || slices.Contains(next.Machines, t.machine.Value())) {
			return true
		}
	}
	return false
}

// isLeft reports whether the target's command runs or is still to start.
func (t *target) isLeft() bool { return !t.State.Final() || t.has(flagBack) }
