package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// Resources returns each resource with the runs that hold its slots and the runs that wait for one.
func (v *View) Resources() (list []saltpeter.ResourceUse) {
	settings := &v.s.revision.Settings
	for _, name := range settings.ResourceNames() {
		use := saltpeter.ResourceUse{Name: name, Resource: settings.Resources[name]}
		v.s.unfinished.Scan(func(num uint64, _ struct{}) bool {
			v.addSlotUsage(&use, num)
			return true
		})
		v.s.reconnectedRuns.Scan(func(num uint64, _ struct{}) bool {
			if _, isUnfinished := v.s.unfinished.Get(num); !isUnfinished {
				v.addSlotUsage(&use, num)
			}
			return true
		})
		slices.SortStableFunc(use.Waiting, func(a, b saltpeter.SlotUsage) int {
			x := v.s.runs.findByID(a.Run)
			y := v.s.runs.findByID(b.Run)
			return cmp.Or(cmp.Compare(x.numTargetsHoldingSlots(), y.numTargetsHoldingSlots()),
				cmp.Compare(v.s.resourceQueueTieBreaker(x), v.s.resourceQueueTieBreaker(y)))
		})
		list = append(list, use)
	}
	return list
}

func (v *View) addSlotUsage(use *saltpeter.ResourceUse, num uint64) {
	r, _ := v.s.runs.Get(num)
	if !slices.Contains(v.s.resourcesOf(r), use.Name) {
		return
	}
	if n := r.numTargetsHoldingSlots(); n > 0 {
		use.Used += n
		use.Holders = append(use.Holders, saltpeter.SlotUsage{Run: r.ID, Job: r.Job, Machines: n})
	}
	waiting := int(r.Counts[saltpeter.Waiting])
	for i := r.numTargetsPastSplayDelay(); i < r.numTargets(); i++ {
		waiting -= boolToInt(r.targetAt(i).State == saltpeter.Waiting)
	}
	if waiting > 0 {
		use.Waiting = append(use.Waiting, saltpeter.SlotUsage{Run: r.ID, Job: r.Job, Machines: waiting})
	}
}

// UsesOf returns the names of the resources that a run uses.
func (v *View) UsesOf(num uint64) []string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil
	}
	return v.s.resourcesOf(r)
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

// maxReportedAhead caps the number of runs that are reported as being ahead in a resource queue.
const maxReportedAhead = 999

// WaitsFor describes what a run's machines are waiting for: another run of the job, a splay delay, or resources. It
// returns "" if they are not waiting.
func (v *View) WaitsFor(num uint64) string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return ""
	}
	if blocker := v.s.blockingRun(r); blocker != nil {
		return "the end of " + blocker.ID
	}
	if r.Splay != nil && r.Splay.NextMillis != 0 && r.firstTargetReadyToLaunch() == nil {
		return "the delay of splay"
	}
	uses := v.s.resourcesOf(r)
	if len(uses) == 0 || !v.s.isWaitingForSlot(r) || v.FindsPlace(num) {
		return ""
	}
	var parts []string
	for _, name := range uses {
		limit := v.s.revision.Settings.Resources[name]
		if limit.Most == 0 || !v.s.isBlockedByResource(r, name) {
			continue
		}
		part := name
		if name == saltpeter.AllJobsResource {
			part = "the limit for all jobs"
		}
		if ahead := v.s.countReservationsAhead(r, name, v.s.machineOfResourceQueue(r, name),
			maxReportedAhead); ahead > 0 {
			part += " (" + units.FormatOrdinal(ahead+1) + " in line)"
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, ", ")
}

// isBlockedByResource reports whether the waiting run r can't get a slot of the given resource for its next machine.
// That is the case if no slot is free, or if all free slots are reserved for runs ahead of r.
func (s *state) isBlockedByResource(r *run, resource string) bool {
	machine := s.machineOfResourceQueue(r, resource)
	free := s.freeResourceSlots(resource, machine)
	return free <= s.countReservationsAhead(r, resource, machine, free)
}

// machineOfResourceQueue returns the machine name that identifies r's queue for a resource. A per-machine resource has
// one queue per machine, and the result is r's next machine to launch. A fleet-wide resource has a single queue, and
// the result is "".
func (s *state) machineOfResourceQueue(r *run, resource string) string {
	if !s.revision.Settings.Resources[resource].Each {
		return ""
	}
	return r.firstTargetReadyToLaunch().machine.Value()
}
