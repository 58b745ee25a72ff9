package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job can use resources, each of which has a limited number of slots, either fleet-wide or per machine. A target
// holds one slot of each of its job's resources from its launch until its result, even if it is lost meanwhile (see
// resource_lost.go). This file counts the slots in use. A target that finds no free slot waits in a queue (see
// resource_queue.go).
//
// The counts and the queues are derived from the runs and the settings, so snapshots don't store them.

// fleetWide takes the place of a machine name to select the slots or the queue that all machines share.
const fleetWide = ""

// resourceUsage tracks which resource slots are in use, and which runs wait for one.
type resourceUsage struct {
	// inUse holds the number of slots in use, for each resource and machine (see slotUsageKey).
	inUse orderedMap[string, int]
	// queues holds the queues of all resources in one tree.
	queues orderedSet[resourceQueueEntry]
}

func newResourceUsage() resourceUsage {
	return resourceUsage{
		inUse:  newOrderedMap[string, int](),
		queues: newOrderedSet(resourceQueueEntry.less),
	}
}

func (u resourceUsage) clone() resourceUsage {
	return resourceUsage{copyMap(u.inUse), copySet(u.queues)}
}

// slotUsageKey returns the key in resourceUsage.inUse for a resource. machine is a machine name, or fleetWide.
func slotUsageKey(resource, machine string) string { return resource + "\x00" + machine }

// isPerMachineResource reports whether each machine has its own slots of the resource.
func (s *state) isPerMachineResource(resource string) bool {
	return s.revision.Settings.Resources[resource].PerMachine
}

// holdsResourceSlots reports whether the target occupies resource slots, because its command may be running or about to
// start. It doesn't cover run.LostHolders.
func (t *target) holdsResourceSlots() bool {
	return t.State == model.Launched || t.State == model.Granted || t.State == model.Started ||
		t.hasFlag(flagReconnected)
}

// numTargetsHoldingSlots returns how many of the run's targets hold resource slots.
func (r *run) numTargetsHoldingSlots() int {
	inProgress := r.Counts[model.Launched] + r.Counts[model.Granted] + r.Counts[model.Started]
	reconnected := r.ReconnectedTargets // lost machines that came back with the command still running
	return int(inProgress) + reconnected + len(r.LostHolders)
}

// resourcesOf returns the names of the resources that r uses. It is cheap if the settings define no resources.
func (s *state) resourcesOf(r *run) []string {
	limits := s.revision.Settings.Resources
	if len(limits) == 0 {
		return nil
	}
	def := s.definitionByDigest(r.Digest)
	uses := def.job.Uses
	if _, limitsEveryJob := limits[model.AllJobsResource]; limitsEveryJob {
		uses = def.usesWithEveryJob // job.Uses plus AllJobsResource; nil for a one-off job
	}

	// Add the resources that the job has gained since r was created. This keeps r limited when a resource is renamed.
	// Clusters that haven't activated Rules5 don't add them.
	if !s.rulesActive(followsResourceChanges) {
		return uses
	}
	j, ok := s.jobs.Get(r.Job)
	jobWasEdited := ok && j.Active && j.Digest != r.Digest
	if !jobWasEdited || def.job.OneOff {
		return uses
	}
	for _, resource := range s.definitionByDigest(j.Digest).job.Uses {
		if !slices.Contains(uses, resource) {
			uses = append(slices.Clip(uses), resource) // Clip protects the definition's own slice
		}
	}
	return uses
}

// rebuildResourceUsage recomputes the slot counts and the queues of all resources from the runs.
func (s *state) rebuildResourceUsage() {
	s.usage = newResourceUsage()
	for _, num := range s.runsThatMayUseSlots() {
		r := s.mutableRun(num)
		if len(s.resourcesOf(r)) > 0 {
			for i := range r.numTargets() {
				if t := r.targetAt(i); t.holdsResourceSlots() {
					s.addSlotsInUse(r, t, +1)
				}
			}
			for _, i := range r.LostHolders {
				s.addSlotsInUse(r, r.targetAt(i), +1)
			}
		}

		// The new queues are empty, so forget r's place in the old ones.
		r.queueRank = notQueued
		r.queueTurn = 0
		const firstTarget = 0
		s.queueForResources(r, firstTarget)
	}
}

// runsThatMayUseSlots returns the numbers of all runs that might be holding or waiting for resource slots. Unfinished
// runs come first. A finished run is included only if one of its machines was lost and still holds slots.
func (s *state) runsThatMayUseSlots() []uint64 {
	nums := s.unfinishedRunNumbers()
	withLost := slices.Concat(s.reconnectedRuns.Keys(), s.lostHolderRuns.Keys())
	for _, num := range slices.Compact(slices.Sorted(slices.Values(withLost))) {
		if _, isUnfinished := s.unfinished.Get(num); !isUnfinished {
			nums = append(nums, num)
		}
	}
	return nums
}

// addSlotsInUse adds delta to the number of slots in use for each resource that r uses. It updates both the fleet-wide
// count and the count for t's machine.
func (s *state) addSlotsInUse(r *run, t *target, delta int) {
	for _, resource := range s.resourcesOf(r) {
		for _, key := range []string{slotUsageKey(resource, fleetWide), slotUsageKey(resource, t.machineName())} {
			count, _ := s.usage.inUse.Get(key)
			count += delta
			if count == 0 {
				s.usage.inUse.Delete(key)
			} else {
				s.usage.inUse.Set(key, count)
			}
		}
	}
}

// updateResourceUsage updates the slot counts and queues of shared resources after the target t has changed. oldState
// is the target's previous state, and wasHolding says whether the target held any slots before the change.
func (a *applier) updateResourceUsage(r *run, t *target, oldState model.TargetState, wasHolding bool) {
	if len(a.s.resourcesOf(r)) == 0 {
		return
	}
	a.usageChanged = true

	isHolding := t.holdsResourceSlots()
	switch {
	case isHolding && !wasHolding:
		a.s.addSlotsInUse(r, t, +1)
	case wasHolding && !isHolding:
		a.s.addSlotsInUse(r, t, -1)
	}

	wasWaiting := oldState == model.Waiting
	if wasWaiting && t.State != model.Waiting {
		a.s.removeFromPerMachineQueues(r, t)
	}
	wasInFleetQueues := r.queueRank != notQueued
	a.s.updateFleetResourceQueues(r) // may change r.queueRank

	// Another run may now be able to start on t's machine.
	gaveUpSlots := (wasHolding || wasWaiting) && !isHolding
	leftFleetQueues := wasInFleetQueues && r.queueRank == notQueued
	if gaveUpSlots || leftFleetQueues {
		a.wakePerMachineResourceQueues(r, t.machineName())
	}
}
