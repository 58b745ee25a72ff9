package fsm

import (
	"math"
	"slices"
)

// This file decides how many resource slots a run may take right now. A free slot is not always available: each run
// that is further ahead in the resource's queue reserves one. Without these reservations, a run that needs two busy
// resources might never get both.

// unlimitedSlots is the number of free slots where no limit applies.
const unlimitedSlots = math.MaxInt

// resourceSlotBudget determines how many resource slots a run may take. It excludes the slots that are reserved for
// runs further ahead in a queue.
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

// freeResourceSlots returns the number of unused slots of a resource, including reserved ones. machine is a machine
// name, or fleetWide for the slots that all machines share. The result is unlimitedSlots if the resource has no limit
// of that kind.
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

// countReservationsAhead returns how many slots of a resource are reserved for the runs ahead of r in the queue, up to
// limit. machine selects the queue: it is a machine name, or fleetWide.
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

// mayReserveResourceSlot reports whether the waiting run with number runNum may keep a free resource slot from the runs
// behind it in the queue. machine is the slot's machine, or fleetWide.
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
