package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Resources returns each resource with the runs that hold its slots and the runs that wait for one.
func (v *View) Resources() (list []model.ResourceUse) {
	settings := &v.s.revision.Settings
	names := settings.ResourceNames()
	if len(names) == 0 {
		return nil
	}

	runNums := v.s.runsThatMayUseSlots()
	for _, name := range names {
		use := model.ResourceUse{Name: name, Resource: settings.Resources[name]}
		for _, num := range runNums {
			v.addSlotUsage(&use, num)
		}
		// On each machine, the oldest run goes first. The waiting runs are already in that order.
		if !v.s.isPerMachineResource(name) {
			slices.SortStableFunc(use.Waiting, v.compareQueuePositions)
		}
		list = append(list, use)
	}
	return list
}

// compareQueuePositions compares two runs by their position in the queue for a fleet-wide resource. The run that holds
// fewer slots comes first.
func (v *View) compareQueuePositions(a, b model.SlotUsage) int {
	runA := v.s.runs.findByID(a.Run)
	runB := v.s.runs.findByID(b.Run)
	return cmp.Or(
		cmp.Compare(runA.numTargetsHoldingSlots(), runB.numTargetsHoldingSlots()),
		cmp.Compare(v.s.resourceQueueTieBreaker(runA), v.s.resourceQueueTieBreaker(runB)),
	)
}

// addSlotUsage adds a run to a resource's usage report, if the run uses that resource. The run is listed in use.Holders
// if some of its machines hold a slot, and in use.Waiting if some are waiting for one.
func (v *View) addSlotUsage(use *model.ResourceUse, num uint64) {
	r, _ := v.s.runs.Get(num)
	if !slices.Contains(v.s.resourcesOf(r), use.Name) {
		return
	}
	if n := r.numTargetsHoldingSlots(); n > 0 {
		use.Used += n
		holder := model.SlotUsage{Run: r.ID, Job: r.Job, Machines: n, Lost: len(r.LostHolders)}
		use.Holders = append(use.Holders, holder)
	}

	if n := r.numTargetsWaitingPastSplayDelay(); n > 0 {
		use.Waiting = append(use.Waiting, model.SlotUsage{Run: r.ID, Job: r.Job, Machines: n})
	}
}

// numTargetsWaitingPastSplayDelay counts the waiting targets whose start delay (splay) is over. Only those need a slot.
func (r *run) numTargetsWaitingPastSplayDelay() int {
	// The targets whose delay is not over come last in the run's list.
	stillDelayed := 0
	for i := r.numTargetsPastSplayDelay(); i < r.numTargets(); i++ {
		if r.targetAt(i).State == model.Waiting {
			stillDelayed++
		}
	}
	return int(r.Counts[model.Waiting]) - stillDelayed
}

// ResourcesOfRun returns the names of the resources that a run uses.
func (v *View) ResourcesOfRun(num uint64) []string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return nil
	}
	return v.s.resourcesOf(r)
}

// HasFreeSlot reports whether a run that is waiting for resource slots can now get them on at least one machine,
// or has a machine that must not wait for them.
func (v *View) HasFreeSlot(num uint64) bool {
	r, ok := v.s.runs.Get(num)
	if !ok || !v.s.isWaitingForSlot(r) {
		return false
	}
	slots := v.s.resourceSlotBudgetFor(r)
	const numPicked = 0 // one target is enough, so no other takes a slot first

	// No target before launchCursor is waiting, and the targets whose delay is over come first.
	for i := r.launchCursor; i < r.numTargetsPastSplayDelay(); i++ {
		switch t := r.targetAt(i); {
		case t.State != model.Waiting:
		case slots.hasSlotFor(t.machineName(), numPicked), slots.describeLostSlot(t.machineName()) != "":
			return true
		case v.s.mustGoBeforeLaterTargets(r, t):
			return false
		}
	}
	return false
}

// NextLaunchEndsTargets reports whether a run should stop waiting for a slot, because launching its next batch at
// nowMillis would end the machine that it waits for.
func (v *View) NextLaunchEndsTargets(num uint64, nowMillis int64) bool {
	s := v.s
	r, ok := s.runs.Get(num)
	if !ok || !s.isWaitingForSlot(r) {
		return false
	}
	next := r.firstTargetReadyToLaunch()
	delaysOthers := s.mustGoBeforeLaterTargets(r, next) && !s.hasPerMachineSlots(r, next.machineName())
	if delaysOthers && s.windows.activeForMachine(next.machineName(), nowMillis) != nil {
		return true
	}
	if len(r.Batches) == 0 {
		return false
	}
	return s.describeReachedFailureLimit(r) != "" || s.describeAbsentJob(r) != "" ||
		s.findStoppingWindow(r, nowMillis) != nil
}

// maxReportedAhead caps the count of runs that are ahead of a waiting run in a resource queue. The count is used to
// show users their place in line.
const maxReportedAhead = 999

// WaitReason describes what a run's machines are waiting for: another run of the job, their start delay (splay), or
// resources. It returns "" if they are not waiting.
func (v *View) WaitReason(num uint64) string {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return ""
	}
	if blocker := v.s.blockingRun(r); blocker != nil {
		return "the end of " + blocker.ID
	}
	hasPendingDelay := r.Splay != nil && r.Splay.NextMillis != 0 // NextMillis is when the next delay ends
	if hasPendingDelay && r.firstTargetReadyToLaunch() == nil {
		return "the delay of splay"
	}

	// List the resources that have no slot for r.
	uses := v.s.resourcesOf(r)
	if len(uses) == 0 || !v.s.isWaitingForSlot(r) || v.HasFreeSlot(num) {
		return ""
	}
	var parts []string
	for _, resource := range uses {
		isLimited := v.s.revision.Settings.Resources[resource].Slots != 0 // Most is the number of slots
		if isLimited && v.s.isBlockedByResource(r, resource) {
			parts = append(parts, v.s.describeResourceWait(r, resource))
		}
	}
	return strings.Join(parts, ", ")
}

// describeResourceWait names a resource that r waits for, and gives r's place in the queue, such as "db (3rd in line)".
func (s *state) describeResourceWait(r *run, resource string) string {
	text := resource
	if resource == model.AllJobsResource {
		text = "the limit for all jobs"
	}
	machine := s.machineOfResourceQueue(r, resource)
	if ahead := s.countReservationsAhead(r, resource, machine, maxReportedAhead); ahead > 0 {
		text += " (" + units.FormatOrdinal(ahead+1) + " in line)"
	}
	if holder := s.describeLostHolder(resource, machine); holder != "" {
		text += " (" + holder + ")"
	}
	return text
}

// isBlockedByResource reports whether the run must wait for the given resource before it can start on its next machine.
// The run must wait if every slot of the resource is either in use or reserved for a run further ahead in the queue.
func (s *state) isBlockedByResource(r *run, resource string) bool {
	machine := s.machineOfResourceQueue(r, resource)
	free := s.freeResourceSlots(resource, machine)
	limit := free // there is no need to count further
	reserved := s.countReservationsAhead(r, resource, machine, limit)
	return reserved >= free
}

// machineOfResourceQueue tells which of a resource's queues the run is waiting in. If the whole fleet shares one queue,
// the result is fleetWide. If each machine has its own queue, the result is the name of the run's next machine.
//
// The run must be waiting for a resource slot. Such a run always has a machine that is ready to launch.
func (s *state) machineOfResourceQueue(r *run, resource string) string {
	if !s.isPerMachineResource(resource) {
		return fleetWide
	}
	return r.firstTargetReadyToLaunch().machineName()
}
