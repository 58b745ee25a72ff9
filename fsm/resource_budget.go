package fsm

import (
	"math"
	"slices"
)

// This file decides how many resource slots a run may take right now. A free slot is not always available: each run
// that is further ahead in the resource's queue reserves one. Without these reservations, a run that needs two busy
// resources might never get both.

// unlimitedSlots stands in for the number of free slots when there is no limit.
const unlimitedSlots = math.MaxInt

// resourceSlotBudget calculates how many slots of shared resources a run may take. A slot is not available if it is
// reserved for a run that is further ahead in the queue.
type resourceSlotBudget struct {
	s         *state
	run       *run
	resources []string
	// fleetSlots is how many machines the fleet-wide resources allow the run to launch.
	fleetSlots int
}

func (s *state) resourceSlotBudgetFor(r *run) resourceSlotBudget {
	budget := resourceSlotBudget{s: s, run: r, resources: s.resourcesOf(r), fleetSlots: unlimitedSlots}
	for _, resource := range budget.resources {
		free := s.freeResourceSlots(resource, fleetWide)
		if free == unlimitedSlots {
			continue
		}
		reserved := s.countReservationsAhead(r, resource, fleetWide, free)
		budget.fleetSlots = min(budget.fleetSlots, free-reserved)
	}
	return budget
}

// hasSlotFor reports whether the machine can get a slot of every resource that the run uses. numPicked is the number of
// machines already chosen for the same batch.
func (b *resourceSlotBudget) hasSlotFor(machine string, numPicked int) bool {
	for _, resource := range b.resources {
		free := b.s.freeResourceSlots(resource, machine)
		if free == unlimitedSlots {
			continue
		}
		reserved := b.s.countReservationsAhead(b.run, resource, machine, free)
		if reserved >= free {
			return false
		}
	}
	return numPicked < b.fleetSlots
}

// freeResourceSlots returns how many slots of a resource are unused. Reserved slots count as unused.
//
// Pass a machine's name to check a per-machine limit, or fleetWide to check a limit that all machines share. If the
// resource has no such limit, the result is unlimitedSlots.
func (s *state) freeResourceSlots(resource, machine string) int {
	limit, ok := s.revision.Settings.Resources[resource]
	if !ok {
		return unlimitedSlots
	}
	limitIsPerMachine := limit.Each
	slotIsPerMachine := machine != fleetWide
	if limitIsPerMachine != slotIsPerMachine {
		return unlimitedSlots
	}

	totalSlots := limit.Most
	inUse, _ := s.usage.inUse.Get(slotUsageKey(resource, machine))
	return max(totalSlots-inUse, 0)
}

// countReservationsAhead returns how many slots of a resource are reserved for the runs queued ahead of r. It stops
// counting at the given limit. Pass a machine name for that machine's queue, or fleetWide for the fleet's queue.
func (s *state) countReservationsAhead(r *run, resource, machine string, limit int) (n int) {
	s.eachRunQueuedForResource(resource, machine, func(num uint64) bool {
		if num == r.Num || n >= limit {
			return false
		}
		if s.mayReserveResourceSlot(num, machine) {
			n++
		}
		return true
	})
	return n
}

// mayReserveResourceSlot reports whether a waiting run may reserve a free slot of a resource. Runs further back in the
// queue can't take a reserved slot.
//
// The machine argument names the machine that has the slot. It is fleetWide if the whole fleet shares the slot.
func (s *state) mayReserveResourceSlot(runNum uint64, machine string) bool {
	// Only runs that use both per-machine and fleet-wide resources are restricted. Clusters that haven't activated
	// Rules5 don't restrict those either.
	if !s.rulesActive(CodeRules5) {
		return true
	}
	r, _ := s.runs.Get(runNum)
	uses := s.resourcesOf(r)
	slotIsPerMachine := machine != fleetWide
	isOtherKind := func(resource string) bool {
		limit, ok := s.revision.Settings.Resources[resource]
		return ok && limit.Each != slotIsPerMachine
	}
	if !slices.ContainsFunc(uses, isOtherKind) {
		return true
	}

	// Reserve a per-machine slot only on the machine that is launched next. The run's other machines may wait for
	// hours.
	nextMachine := r.firstTargetReadyToLaunch().machine.Value()
	if slotIsPerMachine {
		return machine == nextMachine
	}

	// Reserve a fleet-wide slot only if the next machine can get its per-machine slots. Two runs could otherwise
	// deadlock, because the two kinds of queue are ordered differently.
	perMachineOnly := resourceSlotBudget{s: s, run: r, resources: uses, fleetSlots: unlimitedSlots}
	const numPicked = 0
	return perMachineOnly.hasSlotFor(nextMachine, numPicked)
}
