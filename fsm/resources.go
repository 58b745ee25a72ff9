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

// resourceUsage tracks which resource slots are in use, and which runs wait for one.
type resourceUsage struct {
	inUse  *btree.Map[string, int]           // number of slots in use, keyed by slotUsageKey
	queues *btree.BTreeG[resourceQueueEntry] // the waiting runs of all resources
}

func newResourceUsage() resourceUsage {
	less := func(a, b resourceQueueEntry) bool {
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

// resourceQueueEntry is a run's place in the queue for a resource. There are two kinds of queue:
//
//   - In a per-machine queue, the oldest run goes first.
//   - In a fleet-wide queue, the run with the fewest slots goes first. The lower turn wins a tie (see
//     resourceQueueTieBreaker). The machine field is empty.
type resourceQueueEntry struct {
	resource, machine string
	rank              int
	turn              saltpeter.LaunchID
	num               uint64
}

func slotUsageKey(resource, machine string) string { return resource + "\x00" + machine }

// holdsResourceSlots reports whether the target occupies resource slots, because its command may be running or about to
// start.
func (t *target) holdsResourceSlots() bool {
	return t.State == saltpeter.Launched || t.State == saltpeter.Granted || t.State == saltpeter.Started ||
		t.hasFlag(flagReconnected)
}

// resourcesOf returns the resources that r uses. It returns nil immediately if the settings define no resources.
func (s *state) resourcesOf(r *run) []string {
	limits := s.revision.Settings.Resources
	if len(limits) == 0 {
		return nil
	}
	def := s.definitionByDigest(r.Digest)
	uses := def.job.Uses
	if _, limitsEveryJob := limits[saltpeter.AllJobsResource]; limitsEveryJob {
		uses = def.usesWithEveryJob
	}
	if !s.rulesActive(CodeRules5) {
		return uses
	}
	// Since Rules5, a run also uses the resources that its job has gained since the claim, so that it stays limited
	// when a resource is renamed.
	j, ok := s.jobs.Get(r.Job)
	if !ok || !j.Active || j.Digest == r.Digest || def.job.OneOff {
		return uses
	}
	for _, resource := range s.definitionByDigest(j.Digest).job.Uses {
		if !slices.Contains(uses, resource) {
			uses = append(slices.Clip(uses), resource)
		}
	}
	return uses
}

// applyResourceChange recomputes the resource usage after the settings have changed. New settings can affect existing
// runs, by adding a limit for all jobs or per machine. It also makes the leader check all waiting runs again.
func (a *applier) applyResourceChange(old *saltpeter.Settings) {
	if len(old.Resources)+len(a.s.revision.Settings.Resources) == 0 {
		return
	}
	a.s.rebuildResourceUsage()
	a.wakeAllWaitingRuns()
}

// endRunsOfRemovedResources handles runs whose job and resource were both removed from the configuration. Nothing would
// limit these runs any more, so it cancels their waiting targets.
//
// It must be called after applyResourceChange. It does nothing before the Rules5 upgrade.
func (a *applier) endRunsOfRemovedResources() {
	if !a.s.rulesActive(CodeRules5) {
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
		for _, resource := range a.s.definitionByDigest(r.Digest).job.Uses {
			if _, exists := a.s.revision.Settings.Resources[resource]; !exists {
				a.cancelWaitingTargets(a.s.mutableRun(num), "the job and its resource "+resource+" were removed")
				break
			}
		}
	}
}

// cancelWaitingTargets ends the targets of r that have not been launched, or the whole run if it has no targets yet.
// Launched targets are not affected.
func (a *applier) cancelWaitingTargets(r *run, reason string) {
	if r.State == saltpeter.RunClaimed {
		r.Text, r.EndReason = reason, saltpeter.ReasonCanceled
		a.finishRun(r, saltpeter.RunNoTargets)
		return
	}
	for i := range r.numTargets() {
		if r.targetAt(i).State == saltpeter.Waiting {
			a.endTarget(r, i, notStartedResult(saltpeter.ReasonCanceled, reason))
		}
	}
	a.finishRunIfDone(r)
}

// wakeAllWaitingRuns makes the leader check every waiting run again. A run is waiting if it has targets that are not
// launched, or no targets yet.
func (a *applier) wakeAllWaitingRuns() {
	a.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
		if r, _ := a.s.runs.Get(num); r.Counts[saltpeter.Waiting] > 0 || r.State == saltpeter.RunClaimed {
			a.markRunChanged(num)
		}
		return true
	})
}

// rebuildResourceUsage recomputes the resource usage and the queues from the active runs.
func (s *state) rebuildResourceUsage() {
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
		r := s.mutableRun(num)
		r.queueRank, r.queueTurn = 0, 0
		for i := uint32(0); i < r.numTargets() && len(s.resourcesOf(r)) > 0; i++ {
			if t := r.targetAt(i); t.holdsResourceSlots() {
				s.addSlotsInUse(r, t, +1)
			}
		}
		s.queueForResources(r, 0)
	}
}

// addSlotsInUse adds delta to the number of slots in use for each of r's resources, both fleet-wide and on t's machine.
func (s *state) addSlotsInUse(r *run, t *target, delta int) {
	for _, resource := range s.resourcesOf(r) {
		for _, key := range []string{slotUsageKey(resource, ""), slotUsageKey(resource, t.machine.Value())} {
			if n, _ := s.usage.inUse.Get(key); n+delta != 0 {
				s.usage.inUse.Set(key, n+delta)
			} else {
				s.usage.inUse.Delete(key)
			}
		}
	}
}

// updateResourceUsage updates the slot counts and resource queues after t has changed. oldState and heldSlots describe
// t before the change.
func (a *applier) updateResourceUsage(r *run, t *target, oldState saltpeter.TargetState, heldSlots bool) {
	if len(a.s.resourcesOf(r)) == 0 {
		return
	}
	a.usageChanged = true
	if holdsSlots := t.holdsResourceSlots(); holdsSlots != heldSlots {
		a.s.addSlotsInUse(r, t, boolToInt(holdsSlots)-boolToInt(heldSlots))
	}
	if oldState == saltpeter.Waiting && t.State != oldState {
		a.s.removeFromPerMachineQueues(r, t)
	}
	oldRank := r.queueRank
	a.s.updateFleetResourceQueues(r)
	gaveUpSlots := (heldSlots || oldState == saltpeter.Waiting) && !t.holdsResourceSlots()
	leftQueues := oldRank > 0 && r.queueRank == 0
	if gaveUpSlots || leftQueues {
		a.wakePerMachineResourceQueues(r, t.machine.Value())
	}
}

// canLaunchNextBatch reports whether r's next batch may be launched. Normally the previous batch must have ended.
//
// Some runs are launched in parts because of start delays (splay) or scarce resource slots, rather than batch_size.
// These runs only wait until every target has left the state Launched.
func (s *state) canLaunchNextBatch(r *run) bool {
	counts := &r.Counts
	job := s.definitionByDigest(r.Digest).job
	// Without the wrapper, the leader tracks only one launch at a time.
	limitedBySlotsOnly := len(s.resourcesOf(r)) > 0 && job.Batch.Size == 0 && job.UseWrapper
	if r.Splay != nil || limitedBySlotsOnly {
		return counts[saltpeter.Launched] == 0
	}
	return counts[saltpeter.Launched]+counts[saltpeter.Granted]+counts[saltpeter.Started] == 0
}

// isWaitingForSlot reports whether r has a target that would be launched if a resource slot were free.
func (s *state) isWaitingForSlot(r *run) bool {
	if r.State != saltpeter.RunRunning || r.Counts[saltpeter.Waiting] == 0 || !s.canLaunchNextBatch(r) {
		return false
	}
	return r.Splay == nil || r.firstTargetReadyToLaunch() != nil
}

// numTargetsHoldingSlots returns how many of the run's targets hold resource slots.
func (r *run) numTargetsHoldingSlots() int {
	return int(r.Counts[saltpeter.Launched]+r.Counts[saltpeter.Granted]+r.Counts[saltpeter.Started]) + r.Backs
}

// updateFleetResourceQueues updates r's place in the queues of its fleet-wide resources. Depending on its current
// state, r is added, moved or removed.
func (s *state) updateFleetResourceQueues(r *run) {
	uses, rank := s.resourcesOf(r), 0
	var turn saltpeter.LaunchID
	if len(uses) > 0 && s.isWaitingForSlot(r) {
		rank = r.numTargetsHoldingSlots() + 1
		turn = s.resourceQueueTieBreaker(r)
	}
	if rank == r.queueRank && turn == r.queueTurn {
		return
	}
	for _, resource := range uses {
		if r.queueRank > 0 {
			s.usage.queues.Delete(resourceQueueEntry{resource, "", r.queueRank, r.queueTurn, r.Num})
		}
		if rank > 0 {
			s.usage.queues.Set(resourceQueueEntry{resource, "", rank, turn, r.Num})
		}
	}
	r.queueRank, r.queueTurn = rank, turn
}

// resourceQueueTieBreaker returns r's sort key for ties in a resource queue. Runs tie if they hold equally many slots.
//
// The key is the time of r's last launch, or r's creation time before the first launch. The lowest key goes first, so
// tied runs take turns. Before the Rules5 upgrade, the key is always 0, and the oldest run wins.
func (s *state) resourceQueueTieBreaker(r *run) saltpeter.LaunchID {
	if !s.rulesActive(CodeRules5) {
		return 0
	}
	if len(r.Batches) > 0 {
		return r.Batches[len(r.Batches)-1].Launch
	}
	return saltpeter.LaunchID(r.ClaimedMillis * 1000)
}

// queueForResources adds r to the queues of its resources, and records that the resource usage has changed. It ignores
// r's targets before index from.
func (a *applier) queueForResources(r *run, from uint32) {
	a.s.queueForResources(r, from)
	a.usageChanged = a.usageChanged || len(a.s.resourcesOf(r)) > 0
}

// queueForResources adds r to the queues of its resources. For a per-machine resource, each waiting target is queued
// separately, starting at index firstTarget. A target is queued only once its splay (start delay) has elapsed.
func (s *state) queueForResources(r *run, firstTarget uint32) {
	for _, resource := range s.resourcesOf(r) {
		for i := firstTarget; s.revision.Settings.Resources[resource].Each && i < r.numTargetsPastSplayDelay(); i++ {
			if t := r.targetAt(i); t.State == saltpeter.Waiting {
				s.usage.queues.Set(resourceQueueEntry{resource: resource, machine: t.machine.Value(), num: r.Num})
			}
		}
	}
	s.updateFleetResourceQueues(r)
}

func (s *state) removeFromPerMachineQueues(r *run, t *target) {
	for _, resource := range s.resourcesOf(r) {
		if s.revision.Settings.Resources[resource].Each {
			s.usage.queues.Delete(resourceQueueEntry{resource: resource, machine: t.machine.Value(), num: r.Num})
		}
	}
}

// eachRunQueuedForResource calls yield, in queue order, for each run that waits for the resource and is ready to use a
// slot. An empty machine name selects the fleet-wide queue.
func (s *state) eachRunQueuedForResource(resource, machine string, yield func(num uint64) bool) {
	s.usage.queues.Ascend(resourceQueueEntry{resource: resource, machine: machine},
		func(entry resourceQueueEntry) bool {
			if entry.resource != resource || entry.machine != machine {
				return false
			}
			if r, ok := s.runs.Get(entry.num); ok && (machine == "" || s.isWaitingForSlot(r)) {
				return yield(entry.num)
			}
			return true
		})
}

// mayReserveResourceSlot reports whether the waiting run runNum may reserve a free resource slot on the given machine.
// An empty machine name means a fleet-wide slot.
//
// Normally it may. Without reservations, a run that needs two busy resources might never get both. Since the Rules5
// upgrade, reservations are restricted for runs that mix per-machine and fleet-wide resources.
func (s *state) mayReserveResourceSlot(runNum uint64, machine string) bool {
	if !s.rulesActive(CodeRules5) {
		return true
	}
	r, _ := s.runs.Get(runNum)
	uses := s.resourcesOf(r)
	isOtherKind := func(name string) bool {
		resource, limited := s.revision.Settings.Resources[name]
		return limited && resource.Each == (machine == "")
	}
	if !slices.ContainsFunc(uses, isOtherKind) {
		return true
	}
	next := r.firstTargetReadyToLaunch().machine.Value()
	if machine != "" {
		// Reserve only on the machine that is launched next. The run's other machines may wait for hours.
		return machine == next
	}
	// Reserve a fleet-wide slot only if the next machine can get its per-machine slots. Two runs could otherwise
	// deadlock, because the two kinds of queue are ordered differently.
	unlimited := resourceSlotBudget{s, r, uses, math.MaxInt}
	return unlimited.hasSlotFor(next, 0)
}

// countReservationsAhead returns how many slots of a resource are reserved for runs ahead of r in the queue. It stops
// counting at limit.
func (s *state) countReservationsAhead(r *run, resource, machine string, limit int) (n int) {
	s.eachRunQueuedForResource(resource, machine, func(num uint64) bool {
		if num == r.Num || n >= limit {
			return false
		}
		n += boolToInt(s.mayReserveResourceSlot(num, machine))
		return true
	})
	return n
}

// freeResourceSlots returns the number of unused slots of a resource, including reserved ones. It counts the slots on
// the given machine, or the fleet-wide slots if the machine name is empty. It returns math.MaxInt if the resource has
// no such limit.
func (s *state) freeResourceSlots(resource, machine string) int {
	config, ok := s.revision.Settings.Resources[resource]
	if !ok || config.Each != (machine != "") {
		return math.MaxInt
	}
	n, _ := s.usage.inUse.Get(slotUsageKey(resource, machine))
	return max(config.Most-n, 0)
}

// resourceSlotBudget describes how many resource slots a run may take. Slots that are reserved for runs further ahead
// in a queue are excluded.
type resourceSlotBudget struct {
	s          *state
	run        *run
	resources  []string
	fleetSlots int
}

func (s *state) resourceSlotBudgetFor(r *run) resourceSlotBudget {
	budget := resourceSlotBudget{s, r, s.resourcesOf(r), math.MaxInt}
	for _, resource := range budget.resources {
		if free := s.freeResourceSlots(resource, ""); free != math.MaxInt {
			budget.fleetSlots = min(budget.fleetSlots, free-s.countReservationsAhead(r, resource, "", free))
		}
	}
	return budget
}

// hasSlotFor reports whether the machine can get a slot of every resource that the run uses. numPicked is the number of
// machines already chosen for the same batch.
func (b *resourceSlotBudget) hasSlotFor(machine string, numPicked int) bool {
	for _, resource := range b.resources {
		free := b.s.freeResourceSlots(resource, machine)
		if free != math.MaxInt && free <= b.s.countReservationsAhead(b.run, resource, machine, free) {
			return false
		}
	}
	return numPicked < b.fleetSlots
}

// wakePerMachineResourceQueues wakes the runs that wait for one of r's per-machine resources on the given machine. An
// empty machine name means all of r's machines. Call it after r has released a slot or left a queue.
func (a *applier) wakePerMachineResourceQueues(r *run, machine string) {
	for _, resource := range a.s.resourcesOf(r) {
		a.usageChanged = true
		if !a.s.revision.Settings.Resources[resource].Each {
			continue
		}
		if machine != "" {
			a.wakeResourceQueue(resource, machine)
			continue
		}
		for i := range r.numTargets() {
			a.wakeResourceQueue(resource, r.targetAt(i).machine.Value())
		}
	}
}

// wakeFleetResourceQueues wakes the first runs in every fleet-wide resource queue, if the resource usage has changed.
// It is called after each command.
//
// It checks all queues, because a change on one machine can affect the reservations of any other resource.
func (a *applier) wakeFleetResourceQueues() {
	for from, more := "", a.usageChanged; more; {
		more = false
		a.s.usage.queues.Ascend(resourceQueueEntry{resource: from}, func(entry resourceQueueEntry) bool {
			a.wakeResourceQueue(entry.resource, "")
			from, more = entry.resource+"\x00", true // continue at the next resource
			return false
		})
	}
	a.usageChanged = false
}

// wakeResourceQueue wakes one run for each free slot of a resource, starting at the front of the queue. Waking marks a
// run as changed, which prompts the leader to launch it.
func (a *applier) wakeResourceQueue(resource, machine string) {
	free := a.s.freeResourceSlots(resource, machine)
	if free == math.MaxInt || free == 0 {
		return
	}
	a.s.eachRunQueuedForResource(resource, machine, func(num uint64) bool {
		a.markRunChanged(num)
		free -= boolToInt(a.s.mayReserveResourceSlot(num, machine))
		return free > 0
	})
}

// FindsPlace reports whether a waiting target of the run could get its resource slots and start now.
func (v *View) FindsPlace(num uint64) bool {
	r, ok := v.s.runs.Get(num)
	if !ok || !v.s.isWaitingForSlot(r) {
		return false
	}
	slots := v.s.resourceSlotBudgetFor(r)
	for i := r.launchCursor; i < r.numTargetsPastSplayDelay(); i++ {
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
