package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// checkCombinedKeys checks that one command kept the guarantees of the job keys "uses", "splay",
// "number_of_targets" and "overlap: replace".
func checkCombinedKeys(t testingT, before, after *state, c Command, env Envelope) {
	t.Helper()
	if c.Code() == CodeRestore || c.Code() == CodeBeginEpoch {
		return
	}
	for _, r := range after.runs.all() {
		oldRun, ok := before.runs.Get(r.Num)
		if ok && oldRun.numTargets() == 0 && before.rulesActive(CodeRules5) {
			checkNumberOfTargets(t, after, r)
		}
		for i := uint32(0); ok && i < oldRun.numTargets(); i++ {
			old, current := oldRun.targetAt(i), r.targetAt(i)
			if old.State == model.Waiting && current.holdsResourceSlots() {
				checkLaunchedTarget(t, after, r, current.machine.Value(), env)
			}
			killed := (current.hasFlag(flagKilling) && !old.hasFlag(flagKilling)) ||
				(current.State == model.Killed && old.State == model.Waiting)
			if killed && c.Code() != CodeKill && before.rulesActive(CodeRules5) {
				checkReplacedTarget(t, before, r, current.machine.Value(), c, env)
			}
		}
	}
}

// checkNumberOfTargets checks that a run that picks its machines has no more of them than its job asks for.
func checkNumberOfTargets(t testingT, s *state, r *run) {
	t.Helper()
	limit := s.definitionByDigest(r.Digest).job.NumberOfTargets
	if used := r.Counts.Total() - r.Counts.Skipped(); limit > 0 && len(r.Machines) == 0 && used > limit {
		t.Fatalf("%s has %d machines, but number_of_targets is %d", r.ID, used, limit)
	}
}

// checkLaunchedTarget checks that a newly launched target exceeds no resource limit, and that its splay delay is over.
func checkLaunchedTarget(t testingT, s *state, r *run, machine string, env Envelope) {
	t.Helper()
	for _, name := range s.resourcesOf(r) {
		limit, limited := s.revision.Settings.Resources[name]
		holders := 0
		for _, other := range s.runs.all() {
			for i := range other.numTargets() {
				o := other.targetAt(i)
				shares := slices.Contains(s.resourcesOf(other), name) &&
					(!limit.PerMachine || o.machine.Value() == machine)
				holders += boolToInt(shares && (o.holdsResourceSlots() || slices.Contains(other.LostHolders, i)))
			}
		}
		if limited && holders > limit.Slots {
			t.Fatalf("%s on %s is holder %d of %s, which allows %d", r.ID, machine, holders, name, limit.Slots)
		}
	}
	if r.Splay == nil {
		return
	}
	// The simulation's clock can go backward, so only the recorded progress shows whether the delay was over.
	if i, _ := r.findMachine(machine); i >= r.Splay.NextTarget {
		t.Fatalf("%s was launched on %s at %d during its splay delay: %+v", r.ID, machine, env.Millis, r.Splay)
	}
}

// checkReplacedTarget checks a target that was killed without a Kill command. The only valid cause is a replacing run
// of the same job that starts on the target's machine, or that may pick any machine.
func checkReplacedTarget(t testingT, before *state, r *run, machine string, c Command, env Envelope) {
	t.Helper()
	setTargets, ok := c.(*SetTargets)
	if !ok {
		t.Fatalf("%T unexpectedly killed %s on %s", c, r.ID, machine)
	}
	next, _ := before.runs.Get(setTargets.Run)
	listed := slices.Contains(setTargets.Machines, machine) ||
		(next.draft != nil && slices.Contains(next.draft.Machines, machine))
	startsHere := listed && before.windows.activeForMachine(machine, env.Millis) == nil
	picksAnyMachine := before.definitionByDigest(next.Digest).job.NumberOfTargets > 0 &&
		len(before.overlapScope(next)) == 0
	if next.Job != r.Job || !before.replacesEarlierRuns(next) || (!startsHere && !picksAnyMachine) {
		t.Fatalf("%s killed %s on %s, where it doesn't start", next.ID, r.ID, machine)
	}
}
