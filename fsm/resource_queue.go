package fsm

import (
	"math"

	"github.com/syscollective/saltpeter"
)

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

// isWaitingForSlot reports whether r has a target that would be launched if a resource slot were free.
func (s *state) isWaitingForSlot(r *run) bool {
	if r.State != saltpeter.RunRunning || r.Counts[saltpeter.Waiting] == 0 || !s.canLaunchNextBatch(r) {
		return false
	}
	return r.Splay == nil || r.firstTargetReadyToLaunch() != nil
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
