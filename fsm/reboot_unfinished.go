package fsm

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sets"
)

// A job remembers the machines that it may have left down or broken, until it succeeds there. Its next run begins with
// them, and counts them as failed if they are still down. Otherwise each run would take one more batch down.

func (j *job) hasUnfinishedReboot(machine string) bool {
	_, found := slices.BinarySearch(j.UnfinishedReboots, machine)
	return found
}

// recordRebootOutcome updates the job's list for a target whose turn has ended in the given step.
func (a *applier) recordRebootOutcome(r *run, t *target, step saltpeter.RebootStep) {
	j := a.s.mutableJob(r.Job)
	list := j.UnfinishedReboots
	switch k, isListed := slices.BinarySearch(list, t.machineName()); {
	case t.State == saltpeter.OK && isListed:
		j.UnfinishedReboots = slices.Concat(list[:k], list[k+1:])
	case t.State != saltpeter.OK && !isListed && (step >= saltpeter.StepBoot || t.State == saltpeter.Lost):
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

// countMachinesLeftDown returns how many of r's machines have been down since an earlier run rebooted them.
func (s *state) countMachinesLeftDown(r *run) (count int) {
	j, _ := s.jobs.Get(r.Job)
	for _, machine := range j.UnfinishedReboots {
		if i, ok := r.findMachine(machine); ok {
			count += boolToInt(r.targetAt(i).State == saltpeter.Unreachable && r.targetAt(i).Batch == noBatch)
		}
	}
	return count
}
