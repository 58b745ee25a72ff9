package fsm

import (
	"cmp"
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// A job may use resources, of which there are only so many places. Each machine holds one of each from its launch to its outcome. What finds none
// waits; whatever gives one back has those looked at again that wait for it. All of it follows from the runs and the settings: snapshots don't have it.

// usage is who holds places and who waits for them.
type usage struct {
	inUse *btree.Map[string, int]    // places that machines hold, by inUseKey
	lines *btree.BTreeG[placeInLine] // runs that wait
}

func newUsage() usage {
	before := func(a, b placeInLine) bool {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.machine, b.machine), cmp.Compare(a.rank, b.rank),
			cmp.Compare(a.turn, b.turn), cmp.Compare(a.num, b.num)) < 0
	}
	return usage{new(btree.Map[string, int]), btree.NewBTreeGOptions(before, btree.Options{NoLocks: true})}
}

func (u usage) copy() usage { return usage{u.inUse.Copy(), u.lines.Copy()} }

// placeInLine is a run's position in the queue for a resource. For a resource of all machines, the run that holds the
// fewest places is first, and then the one with the lowest turn. For a resource of one machine, the oldest run is.
type placeInLine struct {
	name, machine string
	rank          int
	turn          saltpeter.LaunchID
	num           uint64
}

func inUseKey(name, machine string) string { return name + "\x00" + machine }

// holds reports whether the command may run on a target, or be about to.
func (t *target) holds() bool {
	return t.State == saltpeter.Launched || t.State == saltpeter.Granted || t.State == saltpeter.Started || t.has(flagBack)
}

// usesOf gives the resources that a run uses and that are limited. There are none at no cost where nothing is.
func (s *state) usesOf(r *run) []string {
	limits := s.revision.Settings.Resources
	if len(limits) == 0 {
		return nil
	}
	def := s.definition(r.Digest)
	uses := def.job.Uses
	if _, all := limits[saltpeter.EveryJob]; all {
		uses = def.uses
	}
	if !s.follows(CodeRules5) {
		return uses
	}
	// A run also uses what its job has gained since the claim, so that it stays limited when a resource is renamed.
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active || j.Digest == r.Digest || def.job.OneOff {
		return uses
	}
	for _, name := range s.definition(j.Digest).job.Uses {
		if !slices.Contains(uses, name) {
			uses = append(slices.Clip(uses), name)
		}
	}
	return uses
}

// followResources counts anew where the settings have changed: another limit may be for all jobs, or for each machine.
func (a *applier) followResources(old *saltpeter.Settings) {
	if len(old.Resources)+len(a.s.revision.Settings.Resources) == 0 {
		return
	}
	a.s.countUsage()
	a.touchWaitingRuns()
}

// endRunsOfRemovedResources ends the waiting machines of runs whose job was removed together with one of its resources.
// Nothing would limit them any more. It must run after followResources.
func (a *applier) endRunsOfRemovedResources() {
	if !a.s.follows(CodeRules5) {
		return
	}
	var nums []uint64
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		nums = append(nums, num)
		return true
	})
	for _, num := range nums {
		r, _ := a.s.runs.Get(num)
		if j, ok := a.s.jobs.Get(r.Job); r.State.Final() || ok && j.Active {
			continue
		}
		for _, name := range a.s.definition(r.Digest).job.Uses {
			if _, exists := a.s.revision.Settings.Resources[name]; !exists {
				a.endWaiting(a.s.mutRun(num), "the job and its resource "+name+" were removed")
				break
			}
		}
	}
}

// endWaiting ends what a run has not launched yet. Commands that were launched go on.
func (a *applier) endWaiting(r *run, why string) {
	if r.State == saltpeter.RunClaimed {
		r.Text, r.Fate = why, fateNeedless
		a.finish(r, saltpeter.RunNoTargets)
		return
	}
	for i := range r.size() {
		if r.at(i).State == saltpeter.Waiting {
			a.end(r, i, ending{state: saltpeter.NotStarted, text: why})
		}
	}
	a.finishIfDone(r)
}

// touchWaitingRuns tells the leader to look again at all runs that wait, or have waiting machines.
func (a *applier) touchWaitingRuns() {
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		if r, _ := a.s.runs.Get(num); r.Counts[saltpeter.Waiting] > 0 || r.State == saltpeter.RunClaimed {
			a.touch(num)
		}
		return true
	})
}

// countUsage makes the usage of the runs.
func (s *state) countUsage() {
	s.usage = newUsage()
	var nums []uint64
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		nums = append(nums, num)
		return true
	})
	s.backs.Scan(func(num uint64, _ struct{}) bool {
		if _, also := s.unfinished.Get(num); !also {
			nums = append(nums, num)
		}
		return true
	})
	for _, num := range nums {
		r := s.mutRun(num)
		r.rank, r.turn = 0, 0
		for i := uint32(0); i < r.size() && len(s.usesOf(r)) > 0; i++ {
			if t := r.at(i); t.holds() {
				s.countUse(r, t, +1)
			}
		}
		s.enterLines(r, 0)
	}
}

// countUse counts the places of a target.
func (s *state) countUse(r *run, t *target, by int) {
	for _, name := range s.usesOf(r) {
		for _, key := range []string{inUseKey(name, ""), inUseKey(name, t.machine.Value())} {
			if n, _ := s.usage.inUse.Get(key); n+by != 0 {
				s.usage.inUse.Set(key, n+by)
			} else {
				s.usage.inUse.Delete(key)
			}
		}
	}
}

// noteUse notes what a target's change means for resources: from and held are what it was before.
func (a *applier) noteUse(r *run, t *target, from saltpeter.TargetState, held bool) {
	if len(a.s.usesOf(r)) == 0 {
		return
	}
	a.usageChanged = true
	if holds := t.holds(); holds != held {
		a.s.countUse(r, t, btoi(holds)-btoi(held))
	}
	if from == saltpeter.Waiting && t.State != from {
		a.s.leaveLine(r, t)
	}
	was := r.rank
	a.s.lineUp(r)
	if held && !t.holds() || from == saltpeter.Waiting && !t.holds() || was > 0 && r.rank == 0 {
		a.wakeWaiting(r, t.machine.Value())
	}
}

// mayLaunch reports whether a run's next batch may be launched. Where a resource and no batch_size holds machines up, each starts as soon as it has
// its place; only the launch before must have arrived. Without the wrapper, one launch is followed at a time.
func (s *state) mayLaunch(r *run) bool {
	c, job := &r.Counts, s.definition(r.Digest).job
	if r.Splay != nil || len(s.usesOf(r)) > 0 && job.Batch.Size == 0 && job.UseWrapper {
		return c[saltpeter.Launched] == 0
	}
	return c[saltpeter.Launched]+c[saltpeter.Granted]+c[saltpeter.Started] == 0
}

// waits reports whether a run has machines that would start if they found a place.
func (s *state) waits(r *run) bool {
	return r.State == saltpeter.RunRunning && r.Counts[saltpeter.Waiting] > 0 && s.mayLaunch(r) &&
		(r.Splay == nil || r.firstDue() != nil)
}

// holding is how many machines of a run hold places.
func (r *run) holding() int {
	return int(r.Counts[saltpeter.Launched]+r.Counts[saltpeter.Granted]+r.Counts[saltpeter.Started]) + r.Backs
}

// lineUp puts a run where it belongs in the lines for what it uses.
func (s *state) lineUp(r *run) {
	uses, rank := s.usesOf(r), 0
	var turn saltpeter.LaunchID
	if len(uses) > 0 && s.waits(r) {
		rank, turn = r.holding()+1, s.turnOf(r)
	}
	if rank == r.rank && turn == r.turn {
		return
	}
	for _, name := range uses {
		if r.rank > 0 {
			s.usage.lines.Delete(placeInLine{name, "", r.rank, r.turn, r.Num})
		}
		if rank > 0 {
			s.usage.lines.Set(placeInLine{name, "", rank, turn, r.Num})
		}
	}
	r.rank, r.turn = rank, turn
}

// turnOf returns when a run was last launched or, before its first launch, claimed. Runs that hold equally many places
// are served in this order, so they take turns. Before Rules5 it is 0, and the oldest run always wins.
func (s *state) turnOf(r *run) saltpeter.LaunchID {
	if !s.follows(CodeRules5) {
		return 0
	}
	if len(r.Batches) > 0 {
		return r.Batches[len(r.Batches)-1].Launch
	}
	return saltpeter.LaunchID(r.ClaimedMillis * 1000)
}

// enterLines queues a run for its resources, with the targets from a position on that are due.
func (a *applier) enterLines(r *run, from uint32) {
	a.s.enterLines(r, from)
	a.usageChanged = a.usageChanged || len(a.s.usesOf(r)) > 0
}

func (s *state) enterLines(r *run, from uint32) {
	for _, name := range s.usesOf(r) {
		for i := from; s.revision.Settings.Resources[name].Each && i < r.dueEnd(); i++ {
			if t := r.at(i); t.State == saltpeter.Waiting {
				s.usage.lines.Set(placeInLine{name: name, machine: t.machine.Value(), num: r.Num})
			}
		}
	}
	s.lineUp(r)
}

func (s *state) leaveLine(r *run, t *target) {
	for _, name := range s.usesOf(r) {
		if s.revision.Settings.Resources[name].Each {
			s.usage.lines.Delete(placeInLine{name: name, machine: t.machine.Value(), num: r.Num})
		}
	}
}

// inLine gives the runs in a line that would take a place, the first ones first.
func (s *state) inLine(name, machine string, yield func(num uint64) bool) {
	s.usage.lines.Ascend(placeInLine{name: name, machine: machine}, func(p placeInLine) bool {
		if p.name != name || p.machine != machine {
			return false
		}
		if o, ok := s.runs.Get(p.num); ok && (machine == "" || s.waits(o)) {
			return yield(p.num)
		}
		return true
	})
}

// reserves reports whether a free place is kept for a waiting run, on a machine or, if that is empty, of a fleet-wide
// resource. Without reservations, a run that needs two busy resources might never get both.
//
// Since Rules5, a run that uses both kinds reserves less. It reserves a per-machine place only on its next machine,
// because the others may wait for hours. It reserves no fleet-wide place while that machine is blocked: the two kinds
// of queue are ordered differently, so two runs could otherwise wait for each other forever.
func (s *state) reserves(num uint64, machine string) bool {
	if !s.follows(CodeRules5) {
		return true
	}
	r, _ := s.runs.Get(num)
	uses := s.usesOf(r)
	isOtherKind := func(name string) bool {
		resource, limited := s.revision.Settings.Resources[name]
		return limited && resource.Each == (machine == "")
	}
	if !slices.ContainsFunc(uses, isOtherKind) {
		return true
	}
	next := r.firstDue().machine.Value()
	if machine != "" {
		return machine == next
	}
	anyRoom := room{s, r, uses, math.MaxInt}
	return anyRoom.takes(next, 0)
}

// ahead counts the runs before another in a line, up to most.
func (s *state) ahead(r *run, name, machine string, most int) (n int) {
	s.inLine(name, machine, func(num uint64) bool {
		if num == r.Num || n >= most {
			return false
		}
		n += btoi(s.reserves(num, machine))
		return true
	})
	return n
}

// free gives how many places there are, whoever waits for them.
func (s *state) free(name, machine string) int {
	res, ok := s.revision.Settings.Resources[name]
	if !ok || res.Each != (machine != "") {
		return math.MaxInt
	}
	n, _ := s.usage.inUse.Get(inUseKey(name, machine))
	return max(res.Most-n, 0)
}

// room is what a run finds free: one place is kept for each that comes before it.
type room struct {
	s    *state
	r    *run
	uses []string
	n    int
}

func (s *state) roomFor(r *run) room {
	out := room{s, r, s.usesOf(r), math.MaxInt}
	for _, name := range out.uses {
		if free := s.free(name, ""); free != math.MaxInt {
			out.n = min(out.n, free-s.ahead(r, name, "", free))
		}
	}
	return out
}

// takes reports whether a machine finds a place, where so many others of the run have been picked.
func (m *room) takes(machine string, picked int) bool {
	for _, name := range m.uses {
		if free := m.s.free(name, machine); free != math.MaxInt && free <= m.s.ahead(m.r, name, machine, free) {
			return false
		}
	}
	return picked < m.n
}

// wakeWaiting has those looked at again that can have what a run gave back on a machine, or by leaving a line; on all of its machines if none is named.
func (a *applier) wakeWaiting(r *run, machine string) {
	for _, name := range a.s.usesOf(r) {
		a.usageChanged = true
		if !a.s.revision.Settings.Resources[name].Each {
			continue
		}
		if machine != "" {
			a.wakeLine(name, machine)
			continue
		}
		for i := range r.size() {
			a.wakeLine(name, r.at(i).machine.Value())
		}
	}
}

// wakeFleetLines is called after each command. If the usage has changed, it wakes the first runs in every fleet-wide
// queue, since a change on one machine can decide which runs reserve places of any other resource.
func (a *applier) wakeFleetLines() {
	for from, more := "", a.usageChanged; more; {
		more = false
		a.s.usage.lines.Ascend(placeInLine{name: from}, func(p placeInLine) bool {
			a.wakeLine(p.name, "")
			from, more = p.name+"\x00", true // continue at the next resource
			return false
		})
	}
	a.usageChanged = false
}

// wakeLine wakes the first in a line, as many as there are places.
func (a *applier) wakeLine(name, machine string) {
	n := a.s.free(name, machine)
	if n == math.MaxInt || n == 0 {
		return
	}
	a.s.inLine(name, machine, func(num uint64) bool {
		a.touch(num)
		n -= btoi(a.s.reserves(num, machine))
		return n > 0
	})
}

// FindsPlace reports whether a machine of a run that waits would start now.
func (v *View) FindsPlace(num uint64) bool {
	r, ok := v.s.runs.Get(num)
	if !ok || !v.s.waits(r) {
		return false
	}
	room := v.s.roomFor(r)
	for i := r.cursor; i < r.dueEnd(); i++ {
		if t := r.at(i); t.State == saltpeter.Waiting && room.takes(t.machine.Value(), 0) {
			return true
		}
	}
	return false
}

// UsesOf gives the limited resources that a run uses.
func (v *View) UsesOf(num uint64) []string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil
	}
	return v.s.usesOf(r)
}
