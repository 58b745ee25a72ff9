package fsm

import (
	"cmp"
	"math"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// A job can use resources, each of which has a limited number of slots, either fleet-wide or per machine. A target
// holds one slot of each of its job's resources from its launch until its result. A target that finds no free slot
// waits in a queue, and releasing a slot wakes the runs that wait for it. All of this is derived from the runs and the
// settings, so snapshots don't store it.

// resourceUsage tracks the slots that are in use, and the runs that wait for one.
type resourceUsage struct {
	inUse  *btree.Map[string, int]   // number of slots in use, keyed by inUseKey
	queues *btree.BTreeG[queueEntry] // the waiting runs of all resources
}

func newResourceUsage() resourceUsage {
	less := func(a, b queueEntry) bool {
		return cmp.Or(
			cmp.Compare(a.resource, b.resource),
			cmp.Compare(a.machine, b.machine),
			cmp.Compare(a.rank, b.rank),
			cmp.Compare(a.turn, b.turn),
			cmp.Compare(a.num, b.num),
		) < 0
	}
	return resourceUsage{new(btree.Map[string, int]), btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func (u resourceUsage) clone() resourceUsage { return resourceUsage{u.inUse.Copy(), u.queues.Copy()} }

// queueEntry is a run's entry in the queue for a resource. For a fleet-wide resource, machine is empty, and runs are
// ordered by the number of slots that they hold (rank), then by turn. For a per-machine resource, the oldest run is
// first.
type queueEntry struct {
	resource, machine string
	rank              int
	turn              saltpeter.LaunchID
	num               uint64
}

func inUseKey(resource, machine string) string { return resource + "\x00" + machine }

// holdsSlots reports whether the target occupies resource slots, because its command may be running or about to start.
func (t *target) holdsSlots() bool {
	return t.State == saltpeter.Launched || t.State == saltpeter.Granted || t.State == saltpeter.Started ||
		t.hasFlag(flagReconnected)
}

// resourcesOf returns the resources that r uses. It returns nil immediately if the settings define no resources.
func (s *state) resourcesOf(r *run) []string {
	limits := s.revision.Settings.Resources
	if len(limits) == 0 {
		return nil
	}
	def := s.definition(r.Digest)
	uses := def.job.Uses
	if _, limitsEveryJob := limits[saltpeter.AllJobsResource]; limitsEveryJob {
		uses = def.usesWithEveryJob
	}
	if !s.follows(CodeRules5) {
		return uses
	}
	// Since Rules5, a run also uses the resources that its job has gained since the claim, so that it stays limited
	// when a resource is renamed.
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active || j.Digest == r.Digest || def.job.OneOff {
		return uses
	}
	for _, resource := range s.definition(j.Digest).job.Uses {
		if !slices.Contains(uses, resource) {
			uses = append(slices.Clip(uses), resource)
		}
	}
	return uses
}

// applyResourceChange recomputes the resource usage after the settings have changed, because a limit may now apply to
// all jobs or per machine.
func (a *applier) applyResourceChange(old *saltpeter.Settings) {
	if len(old.Resources)+len(a.s.revision.Settings.Resources) == 0 {
		return
	}
	a.s.rebuildUsage()
	a.wakeAllWaitingRuns()
}

// endRunsOfRemovedResources ends the waiting targets of runs whose job was removed together with one of its resources,
// because nothing would limit them any more. It must be called after applyResourceChange, and does nothing before
// Rules5.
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
		j, ok := a.s.jobs.Get(r.Job)
		if r.State.Final() || (ok && j.Active) {
			continue
		}
		for _, resource := range a.s.definition(r.Digest).job.Uses {
			if _, exists := a.s.revision.Settings.Resources[resource]; !exists {
				a.cancelWaitingTargets(a.s.mutRun(num), "the job and its resource "+resource+" were removed")
				break
			}
		}
	}
}

// cancelWaitingTargets ends the targets of r that have not been launched, or the whole run if it has no targets yet.
// Launched targets are not affected.
func (a *applier) cancelWaitingTargets(r *run, reason string) {
	if r.State == saltpeter.RunClaimed {
		r.Text, r.EndReason = reason, endCanceled
		a.finishRun(r, saltpeter.RunNoTargets)
		return
	}
	for i := range r.numTargets() {
		if r.targetAt(i).State == saltpeter.Waiting {
			a.endTarget(r, i, targetResult{state: saltpeter.NotStarted, text: reason})
		}
	}
	a.finishIfDone(r)
}

// wakeAllWaitingRuns marks every run that has waiting targets, or no targets yet, as changed, so that the leader checks
// it again.
func (a *applier) wakeAllWaitingRuns() {
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		if r, _ := a.s.runs.Get(num); r.Counts[saltpeter.Waiting] > 0 || r.State == saltpeter.RunClaimed {
			a.markChanged(num)
		}
		return true
	})
}

// rebuildUsage recomputes the resource usage and the queues from the active runs.
func (s *state) rebuildUsage() {
	s.usage = newResourceUsage()
	var nums []uint64
	s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		nums = append(nums, num)
		return true
	})
	s.reconnectedRuns.Scan(func(num uint64, _ struct{}) bool {
		if _, isUnfinished := s.unfinished.Get(num); !isUnfinished {
			nums = append(nums, num)
		}
		return true
	})
	for _, num := range nums {
		r := s.mutRun(num)
		r.queueRank, r.queueTurn = 0, 0
		for i := uint32(0); i < r.numTargets() && len(s.resourcesOf(r)) > 0; i++ {
			if t := r.targetAt(i); t.holdsSlots() {
				s.addSlotsInUse(r, t, +1)
			}
		}
		s.enqueueTargets(r, 0)
	}
}

// addSlotsInUse adds delta to the number of slots in use for each of r's resources, both fleet-wide and on t's machine.
func (s *state) addSlotsInUse(r *run, t *target, delta int) {
	for _, resource := range s.resourcesOf(r) {
		for _, key := range []string{inUseKey(resource, ""), inUseKey(resource, t.machine.Value())} {
			if n, _ := s.usage.inUse.Get(key); n+delta != 0 {
				s.usage.inUse.Set(key, n+delta)
			} else {
				s.usage.inUse.Delete(key)
			}
		}
	}
}

// updateUsage updates the resource usage and the queues after t has changed. from is t's previous state, and heldSlots
// is whether it held slots before.
func (a *applier) updateUsage(r *run, t *target, from saltpeter.TargetState, heldSlots bool) {
	if len(a.s.resourcesOf(r)) == 0 {
		return
	}
	a.usageChanged = true
	if holdsSlots := t.holdsSlots(); holdsSlots != heldSlots {
		a.s.addSlotsInUse(r, t, boolToInt(holdsSlots)-boolToInt(heldSlots))
	}
	if from == saltpeter.Waiting && t.State != from {
		a.s.dequeueTarget(r, t)
	}
	oldRank := r.queueRank
	a.s.updateFleetQueues(r)
	gaveUpSlots := (heldSlots || from == saltpeter.Waiting) && !t.holdsSlots()
	leftQueues := oldRank > 0 && r.queueRank == 0
	if gaveUpSlots || leftQueues {
		a.wakeMachineQueues(r, t.machine.Value())
	}
}

// canLaunchNextBatch reports whether r's next batch may be launched. Normally the previous batch must have ended. If
// only resources or splay delays hold machines back, and not batch_size, each machine starts as soon as it has a slot;
// then it is enough that no target is still in state Launched. That shortcut for resources requires the wrapper,
// because without it the leader tracks one launch at a time.
func (s *state) canLaunchNextBatch(r *run) bool {
	counts := &r.Counts
	job := s.definition(r.Digest).job
	limitedBySlotsOnly := len(s.resourcesOf(r)) > 0 && job.Batch.Size == 0 && job.UseWrapper
	if r.Splay != nil || limitedBySlotsOnly {
		return counts[saltpeter.Launched] == 0
	}
	return counts[saltpeter.Launched]+counts[saltpeter.Granted]+counts[saltpeter.Started] == 0
}

// isWaitingForSlot reports whether r has a target that would be launched if a slot were free.
func (s *state) isWaitingForSlot(r *run) bool {
	if r.State != saltpeter.RunRunning || r.Counts[saltpeter.Waiting] == 0 || !s.canLaunchNextBatch(r) {
		return false
	}
	return r.Splay == nil || r.firstDueTarget() != nil
}

// slotsHeld returns how many of the run's targets hold resource slots.
func (r *run) slotsHeld() int {
	return int(r.Counts[saltpeter.Launched]+r.Counts[saltpeter.Granted]+r.Counts[saltpeter.Started]) + r.Backs
}

// updateFleetQueues adds, moves or removes r in the fleet-wide queues of its resources, according to its current state.
func (s *state) updateFleetQueues(r *run) {
	uses, rank := s.resourcesOf(r), 0
	var turn saltpeter.LaunchID
	if len(uses) > 0 && s.isWaitingForSlot(r) {
		rank = r.slotsHeld() + 1
		turn = s.queueTurnOf(r)
	}
	if rank == r.queueRank && turn == r.queueTurn {
		return
	}
	for _, resource := range uses {
		if r.queueRank > 0 {
			s.usage.queues.Delete(queueEntry{resource, "", r.queueRank, r.queueTurn, r.Num})
		}
		if rank > 0 {
			s.usage.queues.Set(queueEntry{resource, "", rank, turn, r.Num})
		}
	}
	r.queueRank, r.queueTurn = rank, turn
}

// queueTurnOf returns when r was last launched or, before its first launch, when it was claimed. Runs that hold the
// same number of slots are served in this order, so they take turns. Before Rules5 it returns 0, so the oldest run
// always wins.
func (s *state) queueTurnOf(r *run) saltpeter.LaunchID {
	if !s.follows(CodeRules5) {
		return 0
	}
	if len(r.Batches) > 0 {
		return r.Batches[len(r.Batches)-1].Launch
	}
	return saltpeter.LaunchID(r.ClaimedMillis * 1000)
}

// enqueueTargets calls state.enqueueTargets, and records that the resource usage has changed.
func (a *applier) enqueueTargets(r *run, from uint32) {
	a.s.enqueueTargets(r, from)
	a.usageChanged = a.usageChanged || len(a.s.resourcesOf(r)) > 0
}

// enqueueTargets adds r to the per-machine queues for its due targets, starting at index from, and to the fleet-wide
// queues.
func (s *state) enqueueTargets(r *run, from uint32) {
	for _, resource := range s.resourcesOf(r) {
		for i := from; s.revision.Settings.Resources[resource].Each && i < r.dueEnd(); i++ {
			if t := r.targetAt(i); t.State == saltpeter.Waiting {
				s.usage.queues.Set(queueEntry{resource: resource, machine: t.machine.Value(), num: r.Num})
			}
		}
	}
	s.updateFleetQueues(r)
}

func (s *state) dequeueTarget(r *run, t *target) {
	for _, resource := range s.resourcesOf(r) {
		if s.revision.Settings.Resources[resource].Each {
			s.usage.queues.Delete(queueEntry{resource: resource, machine: t.machine.Value(), num: r.Num})
		}
	}
}

// eachQueuedRun calls yield, in queue order, for each run in a resource's queue that is ready to use a slot. An empty
// machine selects the fleet-wide queue.
func (s *state) eachQueuedRun(resource, machine string, yield func(num uint64) bool) {
	s.usage.queues.Ascend(queueEntry{resource: resource, machine: machine}, func(entry queueEntry) bool {
		if entry.resource != resource || entry.machine != machine {
			return false
		}
		if r, ok := s.runs.Get(entry.num); ok && (machine == "" || s.isWaitingForSlot(r)) {
			return yield(entry.num)
		}
		return true
	})
}

// reservesSlot reports whether a free slot is reserved for the waiting run num. The slot is on machine, or belongs to a
// fleet-wide resource if machine is empty. Without reservations, a run that needs two busy resources might never get
// both.
//
// Since Rules5, a run that uses both kinds of resource reserves less. It reserves a per-machine slot only on its next
// machine, because its other machines may wait for hours. It reserves no fleet-wide slot while that machine is blocked.
// The two kinds of queue are ordered differently, so two runs could otherwise deadlock.
func (s *state) reservesSlot(num uint64, machine string) bool {
	if !s.follows(CodeRules5) {
		return true
	}
	r, _ := s.runs.Get(num)
	uses := s.resourcesOf(r)
	isOtherKind := func(name string) bool {
		resource, limited := s.revision.Settings.Resources[name]
		return limited && resource.Each == (machine == "")
	}
	if !slices.ContainsFunc(uses, isOtherKind) {
		return true
	}
	next := r.firstDueTarget().machine.Value()
	if machine != "" {
		return machine == next
	}
	unlimited := slotBudget{s, r, uses, math.MaxInt}
	return unlimited.hasSlotFor(next, 0)
}

// countAhead returns how many runs ahead of r in a resource's queue reserve a slot, up to limit.
func (s *state) countAhead(r *run, resource, machine string, limit int) (n int) {
	s.eachQueuedRun(resource, machine, func(num uint64) bool {
		if num == r.Num || n >= limit {
			return false
		}
		n += boolToInt(s.reservesSlot(num, machine))
		return true
	})
	return n
}

// freeSlots returns the number of unused slots of a resource, ignoring reservations. An empty machine means fleet-wide.
// It returns math.MaxInt if the resource has no limit of that kind.
func (s *state) freeSlots(resource, machine string) int {
	config, ok := s.revision.Settings.Resources[resource]
	if !ok || config.Each != (machine != "") {
		return math.MaxInt
	}
	n, _ := s.usage.inUse.Get(inUseKey(resource, machine))
	return max(config.Most-n, 0)
}

// slotBudget describes the slots that are available to a run, after reserving one for each run that is ahead of it in a
// queue.
type slotBudget struct {
	s          *state
	run        *run
	resources  []string
	fleetSlots int
}

func (s *state) slotBudgetFor(r *run) slotBudget {
	budget := slotBudget{s, r, s.resourcesOf(r), math.MaxInt}
	for _, resource := range budget.resources {
		if free := s.freeSlots(resource, ""); free != math.MaxInt {
			budget.fleetSlots = min(budget.fleetSlots, free-s.countAhead(r, resource, "", free))
		}
	}
	return budget
}

// hasSlotFor reports whether machine can get a slot of every resource, given that picked other machines of the run are
// already in this batch.
func (b *slotBudget) hasSlotFor(machine string, picked int) bool {
	for _, resource := range b.resources {
		free := b.s.freeSlots(resource, machine)
		if free != math.MaxInt && free <= b.s.countAhead(b.run, resource, machine, free) {
			return false
		}
	}
	return picked < b.fleetSlots
}

// wakeMachineQueues wakes the runs that wait for r's per-machine resources on machine, after r has released a slot or
// left a queue. An empty machine means all of r's machines.
func (a *applier) wakeMachineQueues(r *run, machine string) {
	for _, resource := range a.s.resourcesOf(r) {
		a.usageChanged = true
		if !a.s.revision.Settings.Resources[resource].Each {
			continue
		}
		if machine != "" {
			a.wakeQueue(resource, machine)
			continue
		}
		for i := range r.numTargets() {
			a.wakeQueue(resource, r.targetAt(i).machine.Value())
		}
	}
}

// wakeFleetQueues is called after each command. If the resource usage has changed, it wakes the first runs in every
// fleet-wide queue. All queues are checked, because a change on one machine can affect which runs reserve slots of any
// other resource.
func (a *applier) wakeFleetQueues() {
	for from, more := "", a.usageChanged; more; {
		more = false
		a.s.usage.queues.Ascend(queueEntry{resource: from}, func(entry queueEntry) bool {
			a.wakeQueue(entry.resource, "")
			from, more = entry.resource+"\x00", true // continue at the next resource
			return false
		})
	}
	a.usageChanged = false
}

// wakeQueue marks the first runs in a resource's queue as changed, as many as there are free slots, so that the leader
// launches them.
func (a *applier) wakeQueue(resource, machine string) {
	free := a.s.freeSlots(resource, machine)
	if free == math.MaxInt || free == 0 {
		return
	}
	a.s.eachQueuedRun(resource, machine, func(num uint64) bool {
		a.markChanged(num)
		free -= boolToInt(a.s.reservesSlot(num, machine))
		return free > 0
	})
}

// FindsPlace reports whether a waiting target of the run could get its resource slots and start now.
func (v *View) FindsPlace(num uint64) bool {
	r, ok := v.s.runs.Get(num)
	if !ok || !v.s.isWaitingForSlot(r) {
		return false
	}
	slots := v.s.slotBudgetFor(r)
	for i := r.launchCursor; i < r.dueEnd(); i++ {
		if t := r.targetAt(i); t.State == saltpeter.Waiting && slots.hasSlotFor(t.machine.Value(), 0) {
			return true
		}
	}
	return false
}

// UsesOf returns the names of the resources that a run uses.
func (v *View) UsesOf(num uint64) []string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil
	}
	return v.s.resourcesOf(r)
}
