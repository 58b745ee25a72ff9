package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// A lost machine may still be running the command, so it keeps its resource slots until its result arrives, it is known
// to have rebooted, the timeout has passed, or a user kills it. The passing of time changes no state, so the leader
// proposes a Retain command to free the slots after the timeout.

// mustKeepLostSlots reports whether target i is lost, and must hold its slots at nowMillis. A machine that has
// reconnected holds them as a running one does.
func (s *state) mustKeepLostSlots(r *run, i uint32, nowMillis int64) bool {
	t := r.targetAt(i)
	isSilent := t.State == model.Lost && !t.hasFlag(flagReconnected) && t.endReason() != model.ReasonRestored
	return isSilent && s.keepsSlotsOfLostMachines() && len(s.resourcesOf(r)) > 0 && s.mayStillRun(r, t, nowMillis)
}

// updateLostHolder takes or frees the slots that target i holds as a lost machine.
func (a *applier) updateLostHolder(r *run, i uint32) {
	s := a.s
	k, isListed := slices.BinarySearch(r.LostHolders, i)
	switch {
	case isListed == s.mustKeepLostSlots(r, i, a.env.Millis):
		return
	case isListed:
		r.LostHolders = slices.Concat(r.LostHolders[:k], r.LostHolders[k+1:])
		s.addSlotsInUse(r, r.targetAt(i), -1)
	default:
		r.LostHolders = slices.Concat(r.LostHolders[:k], []uint32{i}, r.LostHolders[k:])
		s.addSlotsInUse(r, r.targetAt(i), +1)
	}

	if len(r.LostHolders) > 0 {
		s.lostHolderRuns.Set(r.Num, struct{}{})
	} else {
		s.lostHolderRuns.Delete(r.Num)
	}
	s.updateFleetResourceQueues(r)
	a.wakePerMachineResourceQueues(r, r.targetAt(i).machineName())
	a.markRunChanged(r.Num)
}

// findExpiredLostHolders returns the lost targets that hold slots, and no longer must at nowMillis.
func (s *state) findExpiredLostHolders(nowMillis int64) (expired []model.TargetRef) {
	for _, num := range s.lostHolderRuns.Keys() {
		r, _ := s.runs.Get(num)
		for _, i := range r.LostHolders {
			if !s.mustKeepLostSlots(r, i, nowMillis) {
				expired = append(expired, r.targetRef(i))
			}
		}
	}
	return expired
}

// describeLostSlot returns why the run can't start on a machine, if lost commands hold all its slots of a per-machine
// resource. The run doesn't wait for those, or one machine that is down would stop the job on all others.
func (b *resourceSlotBudget) describeLostSlot(machine string) string {
	if b.lostSlots != nil || b.s.lostHolderRuns.Len() == 0 {
		return b.lostSlots[machine]
	}

	b.lostSlots = make(map[string]string)
	held := make(map[string]int)
	for _, num := range b.s.lostHolderRuns.Keys() {
		holder, _ := b.s.runs.Get(num)
		for _, resource := range b.s.resourcesOf(holder) {
			if !b.s.isPerMachineResource(resource) || !slices.Contains(b.resources, resource) {
				continue
			}
			for _, i := range holder.LostHolders {
				name := holder.targetAt(i).machineName()
				key := slotUsageKey(resource, name)
				held[key]++
				if held[key] >= b.s.revision.Settings.Resources[resource].Slots {
					b.lostSlots[name] = "a slot of " + resource + " is " + describeLostHold(holder, name)
				}
			}
		}
	}
	return b.lostSlots[machine]
}

func describeLostHold(r *run, machine string) string {
	return "held by " + machine + ", which is lost and may still be running; release it: " +
		plain.SpctlCommand("kill", r.ID, "-m", machine)
}

// describeLostHolder names a lost target that holds a slot of the resource, and says how to free it. It returns "" if
// there is none. machine is a machine's name or fleetWide.
func (s *state) describeLostHolder(resource, machine string) string {
	for _, num := range s.lostHolderRuns.Keys() {
		r, _ := s.runs.Get(num)
		if !slices.Contains(s.resourcesOf(r), resource) {
			continue
		}
		for _, i := range r.LostHolders {
			if name := r.targetAt(i).machineName(); machine == fleetWide || machine == name {
				return describeLostHold(r, name)
			}
		}
	}
	return ""
}
