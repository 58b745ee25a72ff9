package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// A job remembers the machines that it may have left down or broken, until it succeeds there. Its next run begins with
// them, and counts them as failed if they are still down. Otherwise each run would take one more batch down.

func (j *job) hasUnfinishedReboot(machine string) bool {
	_, found := slices.BinarySearch(j.UnfinishedReboots, machine)
	return found
}

// recordRebootOutcome updates the job's list for a target whose turn has ended in the given step.
func (a *applier) recordRebootOutcome(r *run, t *target, step model.RebootStep) {
	j := a.s.mutableJob(r.Job)
	list := j.UnfinishedReboots
	hasBegun := t.State != model.NotStarted && !t.State.IsSkipped() && a.s.remembersEveryUnfinishedTurn()
	switch k, isListed := slices.BinarySearch(list, t.machineName()); {
	case t.State == model.OK && isListed:
		j.UnfinishedReboots = slices.Concat(list[:k], list[k+1:])
	case t.State != model.OK && !isListed && (hasBegun || step >= model.StepBoot || t.State == model.Lost):
		j.UnfinishedReboots = slices.Concat(list[:k], []string{t.machineName()}, list[k:])
	}
}

// putUnfinishedRebootsFirst reorders the targets of a new run. It also forgets machines that have left the job.
func (a *applier) putUnfinishedRebootsFirst(r *run, targets []target, matched []string) {
	j := a.s.mutableJob(r.Job)
	rank := func(t *target) int { return boolToInt(!j.hasUnfinishedReboot(t.machineName())) }
	slices.SortStableFunc(targets, func(x, y target) int { return cmp.Compare(rank(&x), rank(&y)) })

	if len(r.Machines) == 0 {
		isMatched := sets.Of(matched)
		hasLeft := func(machine string) bool { return !isMatched[machine] }
		j.UnfinishedReboots = slices.DeleteFunc(slices.Clone(j.UnfinishedReboots), hasLeft)
	}
}

// preferUnfinishedReboots prepares the candidates of a run that picks up to limit machines. The remembered ones come
// first, and each that is down takes the place of one that is up.
func (a *applier) preferUnfinishedReboots(r *run, matched *partialMachineList, limit int) *partialMachineList {
	j, _ := a.s.jobs.Get(r.Job)
	var down, up, others, unavailable []int // indexes into matched
	for i, machine := range matched.Machines {
		switch {
		case a.s.windows.activeForMachine(machine, a.env.Millis) != nil,
			matched.Down[i] && !j.hasUnfinishedReboot(machine):
			unavailable = append(unavailable, i)
		case !j.hasUnfinishedReboot(machine):
			others = append(others, i)
		case matched.Down[i]:
			down = append(down, i)
		default:
			up = append(up, i)
		}
	}

	order := slices.Concat(down, up, others, unavailable)
	if len(down) > 0 {
		order = order[:min(limit, len(order))]
	}
	candidates := &partialMachineList{}
	for _, i := range order {
		candidates.Machines = append(candidates.Machines, matched.Machines[i])
		candidates.Down = append(candidates.Down, matched.Down[i])
	}
	return candidates
}

// countMachinesLeftDown returns how many of r's machines have been down since their turn in an earlier run.
func (s *state) countMachinesLeftDown(r *run) (count int) {
	j, _ := s.jobs.Get(r.Job)
	for _, machine := range j.UnfinishedReboots {
		if i, ok := r.findMachine(machine); ok {
			count += boolToInt(r.targetAt(i).State == model.Unreachable && r.targetAt(i).Batch == noBatch)
		}
	}
	return count
}
