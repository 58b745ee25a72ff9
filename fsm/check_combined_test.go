package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// checkCombinedKeys checks what one command did against the promises of uses, splay and overlap: replace.
func checkCombinedKeys(t failer, before, after *state, c Command, env Envelope) {
	t.Helper()
	if c.Code() == CodeRestore || c.Code() == CodeBeginEpoch {
		return
	}
	for _, r := range after.runs.all() {
		was, ok := before.runs.Get(r.Num)
		for i := uint32(0); ok && i < was.numTargets(); i++ {
			old, now := was.targetAt(i), r.targetAt(i)
			if old.State == saltpeter.Waiting && now.holdsSlots() {
				checkLaunchedTarget(t, after, r, now.machine.Value(), env)
			}
			killed := now.hasFlag(flagKilling) && !old.hasFlag(flagKilling) ||
				now.State == saltpeter.Killed && old.State == saltpeter.Waiting
			if killed && c.Code() != CodeKill && before.follows(CodeRules5) {
				checkReplacedTarget(t, before, r, now.machine.Value(), c, env)
			}
		}
	}
}

// checkLaunchedTarget checks that a launch exceeds no limit, and takes no place before the splay delay is over.
func checkLaunchedTarget(t failer, s *state, r *run, machine string, env Envelope) {
	t.Helper()
	for _, name := range s.resourcesOf(r) {
		limit, limited := s.revision.Settings.Resources[name]
		holders := 0
		for _, other := range s.runs.all() {
			for i := range other.numTargets() {
				o := other.targetAt(i)
				shares := slices.Contains(s.resourcesOf(other), name) && (!limit.Each || o.machine.Value() == machine)
				holders += boolToInt(shares && o.holdsSlots())
			}
		}
		if limited && holders > limit.Most {
			t.Fatalf("%s on %s is holder %d of %s, which allows %d", r.ID, machine, holders, name, limit.Most)
		}
	}
	if r.Splay == nil {
		return
	}
	// The clock of a random world can go back, so only the recorded progress says that the delay was over.
	if i, _ := r.findMachine(machine); i >= r.Splay.Due {
		t.Fatalf("%s was launched on %s at %d during its delay: %+v", r.ID, machine, env.Millis, r.Splay)
	}
}

// checkReplacedTarget checks that a command that nobody killed by hand makes room for a start on its machine.
func checkReplacedTarget(t failer, before *state, r *run, machine string, c Command, env Envelope) {
	t.Helper()
	set, ok := c.(*SetTargets)
	if !ok {
		t.Fatalf("%T killed %s on %s", c, r.ID, machine)
	}
	next, _ := before.runs.Get(set.Run)
	listed := slices.Contains(set.Machines, machine) ||
		next.draft != nil && slices.Contains(next.draft.Machines, machine)
	starts := listed && before.windows.activeForMachine(machine, env.Millis) == nil
	anywhere := before.definition(next.Digest).job.NumberOfTargets > 0 && len(next.Machines) == 0
	if next.Job != r.Job || !before.isReplacing(next) || !starts && !anywhere {
		t.Fatalf("%s killed %s on %s, where it doesn't start", next.ID, r.ID, machine)
	}
}
