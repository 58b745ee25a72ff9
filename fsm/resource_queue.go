package fsm

import (
	"cmp"

	"github.com/syscollective/saltpeter/internal/model"
)

// A run that needs a slot of a resource waits in a queue. There are two kinds of queue:
//
//   - A per-machine resource has one queue on each machine. The oldest run goes first.
//   - A fleet-wide resource has a single queue. The run that holds the fewest slots goes first, and tied runs take
//     turns.
//
// When slots become free, the first runs in the queue are woken. Waking a run marks it as changed, which prompts the
// leader to try to launch it. Setting applier.usageChanged makes wakeFleetResourceQueues check the fleet-wide queues
// after the current Raft command.

// resourceQueueEntry is a run's place in the queue for a resource.
type resourceQueueEntry struct {
	// resource and machine identify the queue. For the queue that all machines share, machine is fleetWide.
	resource, machine string
	// rank and turn order a fleet-wide queue, lowest first. They are copies of the run's queueRank and queueTurn. Both
	// are 0 in a per-machine queue.
	rank int
	turn model.LaunchID
	// num is the number of the run.
	num uint64
}

// notQueued is the queueRank of a run that is in no fleet-wide resource queue.
const notQueued = 0

// less sorts the entries by queue, and then by their position in that queue.
func (e resourceQueueEntry) less(other resourceQueueEntry) bool {
	return cmp.Or(
		cmp.Compare(e.resource, other.resource),
		cmp.Compare(e.machine, other.machine),
		cmp.Compare(e.rank, other.rank),
		cmp.Compare(e.turn, other.turn),
		cmp.Compare(e.num, other.num),
	) < 0
}

// queueForResources makes the run wait in line for the resources that it needs. Targets before index firstTarget are
// not queued again.
func (a *applier) queueForResources(r *run, firstTarget uint32) {
	a.s.queueForResources(r, firstTarget)
	if len(a.s.resourcesOf(r)) > 0 {
		a.usageChanged = true
	}
}

// queueForResources adds the run to the queue of each resource that it needs. For per-machine resources, only the
// targets from index firstTarget onward are queued.
func (s *state) queueForResources(r *run, firstTarget uint32) {
	for _, resource := range s.resourcesOf(r) {
		if !s.isPerMachineResource(resource) {
			continue
		}
		// Each waiting target joins the queue on its own machine, once its start delay (splay) is over.
		for i := firstTarget; i < r.numTargetsPastSplayDelay(); i++ {
			if t := r.targetAt(i); t.State == model.Waiting {
				s.usage.queues.Set(resourceQueueEntry{resource: resource, machine: t.machineName(), num: r.Num})
			}
		}
	}
	s.updateFleetResourceQueues(r)
}

func (s *state) removeFromPerMachineQueues(r *run, t *target) {
	for _, resource := range s.resourcesOf(r) {
		if s.isPerMachineResource(resource) {
			s.usage.queues.Delete(resourceQueueEntry{resource: resource, machine: t.machineName(), num: r.Num})
		}
	}
}

// updateFleetResourceQueues updates r's place in the fleet-wide queues of its resources. It adds, moves or removes the
// run, depending on the run's current state.
func (s *state) updateFleetResourceQueues(r *run) {
	resources := s.resourcesOf(r)
	newRank := notQueued
	var newTurn model.LaunchID
	if len(resources) > 0 && s.isWaitingForSlot(r) {
		newRank = r.numTargetsHoldingSlots() + 1 // adding 1 keeps the rank above notQueued
		newTurn = s.resourceQueueTieBreaker(r)
	}
	if newRank == r.queueRank && newTurn == r.queueTurn {
		return
	}

	// A per-machine resource gets an entry too. wakeResourceQueue ignores that entry, because such a resource has no
	// fleet-wide limit.
	for _, resource := range resources {
		entry := resourceQueueEntry{resource: resource, machine: fleetWide, num: r.Num}
		if r.queueRank != notQueued {
			entry.rank, entry.turn = r.queueRank, r.queueTurn
			s.usage.queues.Delete(entry)
		}
		if newRank != notQueued {
			entry.rank, entry.turn = newRank, newTurn
			s.usage.queues.Set(entry)
		}
	}
	r.queueRank = newRank
	r.queueTurn = newTurn
}

// resourceQueueTieBreaker returns a sort key for the queued run r. The key breaks ties between runs that hold the same
// number of resource slots. The lowest key goes first.
func (s *state) resourceQueueTieBreaker(r *run) model.LaunchID {
	// In clusters that haven't activated Rules5, the oldest run always goes first.
	if !s.rulesActive(rotatesResourceQueues) {
		return 0
	}

	// Use the time of r's last launch, so that tied runs take turns. Before its first launch, use its creation time. A
	// launch ID is a time in microseconds.
	if len(r.Batches) > 0 {
		return r.Batches[len(r.Batches)-1].Launch
	}
	return model.LaunchID(r.ClaimedMillis * 1000)
}

// isWaitingForSlot reports whether r has a target that would be launched if a resource slot were free.
func (s *state) isWaitingForSlot(r *run) bool {
	if r.State != model.RunRunning || r.Counts[model.Waiting] == 0 || !s.canLaunchNextBatch(r) {
		return false
	}
	// With start delays (splay), some waiting target's delay must be over.
	return r.Splay == nil || r.firstTargetReadyToLaunch() != nil
}

// canLaunchNextBatch reports whether the run can launch its next batch of machines. The answer depends on the progress
// of the earlier batches.
func (s *state) canLaunchNextBatch(r *run) bool {
	launched := r.Counts[model.Launched] // launched, but without permission to start yet
	running := r.Counts[model.Granted] + r.Counts[model.Started]

	// Some runs are launched in parts only because of start delays (splay) or scarce resource slots. Their earlier
	// commands may keep running. That needs the wrapper: without it, the leader tracks only one launch at a time.
	def := s.definitionOfRun(r)
	limitedBySlotsOnly := len(s.resourcesOf(r)) > 0 && def.Batch.Size == 0 && def.UseWrapper
	if r.Splay != nil || limitedBySlotsOnly {
		return launched == 0
	}

	// Otherwise the previous batch must have ended.
	return launched+running == 0
}

// eachRunQueuedForResource calls yield, in queue order, for each run that is waiting for the resource and is ready to
// start. Pass a machine name to read that machine's queue, or fleetWide to read the shared queue.
func (s *state) eachRunQueuedForResource(resource, machine string, yield func(num uint64) bool) {
	front := resourceQueueEntry{resource: resource, machine: machine}
	s.usage.queues.Ascend(front, func(entry resourceQueueEntry) bool {
		if entry.resource != resource || entry.machine != machine {
			return false
		}
		// A fleet-wide queue holds only runs that are ready. A per-machine queue also holds the targets of later
		// batches.
		r, ok := s.runs.Get(entry.num)
		isReady := ok && (machine == fleetWide || s.isWaitingForSlot(r))
		if !isReady {
			return true
		}
		return yield(entry.num)
	})
}

// wakePerMachineResourceQueues prompts the leader to launch runs that are waiting for r's resources on the given
// machine. An empty machine name means all of r's machines.
//
// Call it after r releases a resource or stops waiting for one.
func (a *applier) wakePerMachineResourceQueues(r *run, machine string) {
	for _, resource := range a.s.resourcesOf(r) {
		a.usageChanged = true
		if !a.s.isPerMachineResource(resource) {
			continue
		}
		if machine != "" {
			a.wakeResourceQueue(resource, machine)
			continue
		}
		for i := range r.numTargets() {
			a.wakeResourceQueue(resource, r.targetAt(i).machineName())
		}
	}
}

// wakeFleetResourceQueues checks the runs that are queued for a fleet-wide resource. If a run can now get its resource,
// the leader is prompted to launch that run. It is called after each command.
func (a *applier) wakeFleetResourceQueues() {
	if !a.usageChanged {
		return
	}
	// Check all queues, because a change on one machine can affect the reservations of any other resource.
	resource, ok := a.s.firstQueuedResourceFrom("")
	for ok {
		a.wakeResourceQueue(resource, fleetWide)
		resource, ok = a.s.firstQueuedResourceFrom(resource + "\x00") // the lowest string after this name
	}
	a.usageChanged = false
}

// firstQueuedResourceFrom returns the first resource for which a run is waiting. It searches in order of name, starting
// at minName (inclusive).
func (s *state) firstQueuedResourceFrom(minName string) (resource string, ok bool) {
	s.usage.queues.Ascend(resourceQueueEntry{resource: minName}, func(entry resourceQueueEntry) bool {
		resource, ok = entry.resource, true
		return false
	})
	return resource, ok
}

// wakeResourceQueue prompts the leader to launch runs that are waiting for a resource, one run for each free slot. The
// machine argument selects the queue. It is either a machine's name or fleetWide.
func (a *applier) wakeResourceQueue(resource, machine string) {
	free := a.s.freeResourceSlots(resource, machine)
	if free == unlimitedSlots || free == 0 {
		return
	}
	a.s.eachRunQueuedForResource(resource, machine, func(num uint64) bool {
		a.markRunChanged(num)
		// The run normally reserves the slot. If it also needs the other kind of resource, it may have to leave the
		// slot to the next run.
		if a.s.mayReserveResourceSlot(num, machine) {
			free--
		}
		return free > 0
	})
}
