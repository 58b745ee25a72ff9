package fsm

import (
	"math"
	"slices"
)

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
