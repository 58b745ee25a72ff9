package fsm

import (
	"math"
	"slices"
)

// This file decides how many resource slots a run may take right now. A free slot is not always available: each run
// that is further ahead in the resource's queue reserves one. Without these reservations, a run that needs two busy
// resources might never get both.
//
// A resource is of one of two kinds. A per-machine resource has separate slots and a separate queue on each machine. A
// fleet-wide resource has one set of slots and one queue. A machine parameter names the machine whose slots are meant,
// or is the constant fleetWide for the fleet's slots.

// unlimitedSlots stands in for the number of free slots when there is no limit.
const unlimitedSlots = math.MaxInt

// resourceSlotBudget calculates how many slots a run may take: those that are free and not reserved.
type resourceSlotBudget struct {
	s         *state
	run       *run
	resources []string
	// fleetSlots is how many machines the fleet-wide resources allow the run to launch.
	fleetSlots int
	// lostSlots is nil until describeLostSlot needs it.
	lostSlots map[string]string
}

// resourceSlotBudgetFor returns a budget that tells how many resource slots the run may take.
func (s *state) resourceSlotBudgetFor(r *run) resourceSlotBudget {
	budget := resourceSlotBudget{s: s, run: r, resources: s.resourcesOf(r), fleetSlots: unlimitedSlots}
	// Count the fleet-wide slots once, here. hasSlotFor checks the per-machine slots later.
	for _, resource := range budget.resources {
		free := s.freeResourceSlots(resource, fleetWide)
		if free == unlimitedSlots {
			continue // not a fleet-wide resource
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
			continue // not a per-machine resource
		}
		reserved := b.s.countReservationsAhead(b.run, resource, machine, free)
		if reserved >= free {
			return false
		}
	}
	return numPicked < b.fleetSlots
}

// freeResourceSlots returns how many slots of a resource are not in use, including reserved slots. For a per-machine
// resource, pass a machine name. For a resource that all machines share, pass fleetWide.
//
// It returns unlimitedSlots if the resource is not configured, or if the machine argument does not fit the kind of
// resource.
func (s *state) freeResourceSlots(resource, machine string) int {
	limit, ok := s.revision.Settings.Resources[resource]
	if !ok {
		return unlimitedSlots
	}
	limitIsPerMachine := limit.PerMachine
	slotIsPerMachine := machine != fleetWide
	if limitIsPerMachine != slotIsPerMachine {
		return unlimitedSlots
	}

	totalSlots := limit.Slots
	inUse, _ := s.usage.inUse.Get(slotUsageKey(resource, machine))
	return max(totalSlots-inUse, 0)
}

// countReservationsAhead returns how many slots of a resource are reserved for the runs queued ahead of r. It stops
// counting at the given limit.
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

// mayReserveResourceSlot reports whether a waiting run may reserve a free slot of a resource. The answer can be false
// only if the run uses both per-machine and fleet-wide resources, or keeps the order of its machines.
func (s *state) mayReserveResourceSlot(runNum uint64, machine string) bool {
	// Until the cluster activates Rules5, there is no such exception.
	if !s.rulesActive(restrictsReservations) {
		return true
	}
	r, _ := s.runs.Get(runNum)
	slotIsPerMachine := machine != fleetWide
	usesBothKinds := slices.ContainsFunc(s.resourcesOf(r), func(resource string) bool {
		limit, ok := s.revision.Settings.Resources[resource]
		limitIsPerMachine := limit.PerMachine
		return ok && limitIsPerMachine != slotIsPerMachine
	})

	// Reserve a per-machine slot only on the machine that is launched next. The run's other machines may wait for
	// hours.
	next := r.firstTargetReadyToLaunch()
	if slotIsPerMachine {
		return machine == next.machineName() || (!usesBothKinds && !s.mustGoBeforeLaterTargets(r, next))
	}

	// Reserve a fleet-wide slot only if the next machine can get its per-machine slots. Two runs could otherwise
	// deadlock, because the two kinds of queue are ordered differently.
	//
	// hasPerMachineSlots calls back into this function, but only for per-machine slots, so the recursion ends there.
	return !usesBothKinds || s.hasPerMachineSlots(r, next.machineName())
}

// hasPerMachineSlots reports whether r can get a slot of each of its per-machine resources on the machine.
func (s *state) hasPerMachineSlots(r *run, machine string) bool {
	perMachineOnly := resourceSlotBudget{s: s, run: r, resources: s.resourcesOf(r), fleetSlots: unlimitedSlots}
	const numPicked = 0
	return perMachineOnly.hasSlotFor(machine, numPicked)
}
