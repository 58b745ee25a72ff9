package summary

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file predicts which runs will use the same machine at the same time. It replays the predicted starts in order,
// and tracks the set of runs that are active on each machine.
//
// A job may run on thousands of machines, and most of them then have the same runs. These machines share one set, which
// is computed once and reported as one conflict.

const (
	// maxCollisionMachines limits how many machines are named in the report of one conflict between runs.
	maxCollisionMachines = 3
	// maxPlanComparisons limits the work of finding upcoming runs that will overlap on the same machine. The search
	// uses one comparison for each machine or run that it examines.
	maxPlanComparisons = 500_000
	// maxConcurrentRuns limits how many overlapping runs are tracked for one machine.
	maxConcurrentRuns = 100
)

// concurrentRuns is a set of predicted runs that are active on a machine at the same time. Machines that have the same
// runs share one concurrentRuns.
type concurrentRuns struct {
	runs []*predictedRun // in order of their start
	// machines names the first few machines that got this set. Names are never removed, so there may be more of them
	// than machineCount.
	machines []string
	// machineCount is the number of machines to report for this set. It excludes machines that later got a larger set
	// with the same runs in it.
	machineCount int
}

// findMachineConflicts finds the times at which more than maxRuns runs share a machine for at least minOverlapMillis.
// It assumes that each job uses the machines of its last run.
func (f *runForecaster) findMachineConflicts(
	runs []*predictedRun, minOverlapMillis int64, maxRuns int,
) (found []predictedRunConflict) {
	for _, set := range f.findConcurrentRuns(runs, minOverlapMillis) {
		if len(set.runs) <= maxRuns || set.machineCount <= 0 {
			continue
		}
		lastToStart := set.runs[len(set.runs)-1]
		found = append(found, predictedRunConflict{
			At:           api.Time(lastToStart.at),
			Needed:       len(set.runs), // each run takes one slot of a per-machine resource
			Machines:     firstN(set.machines, set.machineCount),
			MachineCount: set.machineCount,
			runs:         set.runs,
		})
	}
	return found
}

// findConcurrentRuns returns each set of runs that will be active together on some machine. The runs must be sorted by
// start time.
func (f *runForecaster) findConcurrentRuns(runs []*predictedRun, minOverlapMillis int64) (sets []*concurrentRuns) {
	setByMachine := map[string]*concurrentRuns{}
	for _, run := range runs {
		// The machines are unknown if the job has no finished run (StatusRun), or if it picks them at random.
		if run.job.StatusRun == nil || run.job.Job.NumberOfTargets > 0 {
			continue
		}
		if f.comparisons >= maxPlanComparisons {
			f.truncated = true
			break
		}
		sets = append(sets, f.addRunToMachineSets(run, setByMachine, minOverlapMillis)...)
	}
	return sets
}

// addRunToMachineSets records that the given run is active on each of its machines. The setByMachine map holds each
// machine's set of concurrent runs. The method replaces the affected sets with new ones that include the run, and
// returns the new sets.
func (f *runForecaster) addRunToMachineSets(
	run *predictedRun, setByMachine map[string]*concurrentRuns, minOverlapMillis int64,
) (newSets []*concurrentRuns) {
	windows := f.summarizer.activeMachineWindows(run.at)
	// Machines that shared an old set share the new one too. The key nil stands for machines that had no runs so far.
	newSetByOld := map[*concurrentRuns]*concurrentRuns{}

	// Visit each machine of the job's last run.
	f.summarizer.View.TargetStates(run.job.StatusRun.Num, func(_ uint32, machine string, _ model.TargetState) bool {
		f.comparisons++
		if !run.running && f.summarizer.isMachineInWindows(windows, machine) {
			return true // maintenance will keep the run off this machine
		}

		oldSet := setByMachine[machine]
		newSet := newSetByOld[oldSet]
		if newSet == nil {
			newSet = oldSet.withOverlappingRun(run, minOverlapMillis)
			f.comparisons += len(newSet.runs)
			newSetByOld[oldSet] = newSet
			newSets = append(newSets, newSet)
		}
		setByMachine[machine] = newSet
		newSet.addMachine(machine)

		// If the set has only grown, as from {A, B} to {A, B, C}, report the machine only with the new set.
		if oldSet != nil && newSet.supersedes(oldSet) {
			oldSet.machineCount--
		}
		return true
	})
	return newSets
}

// withOverlappingRun returns a new set that holds the given run and the runs in c that overlap it. Runs of the same job
// are left out, and so are runs that overlap by less than minOverlapMillis. c may be nil.
func (c *concurrentRuns) withOverlappingRun(run *predictedRun, minOverlapMillis int64) *concurrentRuns {
	next := &concurrentRuns{}
	if c != nil {
		// If the set is full, drop its oldest run to make room.
		excess := max(len(c.runs)+1-maxConcurrentRuns, 0)
		for _, other := range c.runs[excess:] {
			if other.job != run.job && other.endMillisForOverlap()-run.at >= minOverlapMillis {
				next.runs = append(next.runs, other)
			}
		}
	}
	next.runs = append(next.runs, run)
	return next
}

// supersedes reports whether the set c should replace the old set in a report. It should if it contains all of the old
// set's runs, or if it has reached maxConcurrentRuns. The receiver must be a result of old.withOverlappingRun.
func (c *concurrentRuns) supersedes(old *concurrentRuns) bool {
	// c has only one run that old lacks, so it is longer exactly if it kept all of old's runs.
	return len(c.runs) > len(old.runs) || len(c.runs) >= maxConcurrentRuns
}

func (c *concurrentRuns) addMachine(machine string) {
	c.machineCount++
	if len(c.machines) < maxCollisionMachines {
		c.machines = append(c.machines, machine)
	}
}
