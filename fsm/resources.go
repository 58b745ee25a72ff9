package fsm

import (
	"cmp"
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

func slotUsageKey(resource, machine string) string { return resource + "\x00" + machine }

// holdsResourceSlots reports whether the target occupies resource slots, because its command may be running or about to
// start.
func (t *target) holdsResourceSlots() bool {
	return t.State == saltpeter.Launched || t.State == saltpeter.Granted || t.State == saltpeter.Started ||
		t.hasFlag(flagReconnected)
}

// numTargetsHoldingSlots returns how many of the run's targets hold resource slots.
func (r *run) numTargetsHoldingSlots() int {
	return int(r.Counts[saltpeter.Launched]+r.Counts[saltpeter.Granted]+r.Counts[saltpeter.Started]) + r.Backs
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
