package fsm

import (
	"math"
	"unique"

	"github.com/syscollective/saltpeter/internal/model"
)

// A run is active while its command may still run on some machine. Only active runs can keep their job from starting
// again. The state has an index of them, activeRuns, so that finding them does not depend on the size of the history.

// isActive reports whether the run is still in progress. A finished run counts too, if a lost machine has reconnected
// and is still running the command.
func (r *run) isActive() bool {
	return !r.State.Final() || r.ReconnectedTargets > 0 // Backs counts the lost machines that came back
}

// jobRunKey identifies a run in an index that is sorted by job name, then by run number.
type jobRunKey struct {
	job string
	num uint64
}

func newJobRunIndex() orderedSet[jobRunKey] {
	less := func(a, b jobRunKey) bool { return a.job < b.job || (a.job == b.job && a.num < b.num) }
	return newOrderedSet(less)
}

// updateActiveRunIndex adds r to the index of active runs if r is active, and otherwise removes it from the index.
func (s *state) updateActiveRunIndex(r *run) {
	if r.isActive() {
		s.activeRuns.Set(jobRunKey{r.Job, r.Num})
	} else {
		s.activeRuns.Delete(jobRunKey{r.Job, r.Num})
	}
}

// eachActiveRun calls yield for each active run of the named job, oldest first.
func (s *state) eachActiveRun(job string, yield func(*run) bool) {
	// Ascend starts at the job's first run, and would continue into the runs of the next job.
	treeOfSet(s.activeRuns).Ascend(jobRunKey{job: job}, func(key jobRunKey) bool {
		r, ok := s.runs.Get(key.num)
		return key.job == job && ok && yield(r)
	})
}

// countActiveRunsExcept returns the number of j's active runs, not counting ignoredRun. ignoredRun may be nil.
func (j *job) countActiveRunsExcept(ignoredRun *run) int {
	if ignoredRun != nil && ignoredRun.isActive() {
		return j.ActiveRuns - 1
	}
	return j.ActiveRuns
}

// busyMachines returns the machines on which the job is in progress. It maps each machine's name to the ID of its run.
func (s *state) busyMachines(job string) map[unique.Handle[string]]string {
	// Ask on behalf of an imaginary run that is newer than all real ones.
	futureRun := &run{Num: math.MaxUint64, Job: job}
	return s.machinesBusyWithOtherRuns(futureRun)
}

// machinesBusyWithOtherRuns finds the machines that are busy with another run of the same job as r. It maps each
// machine to the ID of that other run.
func (s *state) machinesBusyWithOtherRuns(r *run) map[unique.Handle[string]]string {
	busy := make(map[unique.Handle[string]]string)
	s.eachActiveRun(r.Job, func(other *run) bool {
		if other.Num != r.Num {
			other.eachBusyMachine(func(machine unique.Handle[string]) bool {
				busy[machine] = other.ID
				return true
			})
		}

		// An older run that has yet to launch will reach the machines that it names before r does. Clusters that
		// haven't activated Rules3 ignore such a run.
		if s.rulesActive(checksOverlapByMachine) && other.State == model.RunClaimed && other.Num < r.Num {
			for _, name := range other.Machines {
				busy[unique.Make(name)] = other.ID
			}
		}
		return true
	})
	return busy
}

// eachBusyMachine calls yield for each machine on which the run's command is running or has yet to start.
func (r *run) eachBusyMachine(yield func(unique.Handle[string]) bool) {
	// Count down the busy machines, to stop after the last one.
	remaining := r.Counts.Unfinished() + r.ReconnectedTargets
	for i := uint32(0); i < r.numTargets() && remaining > 0; i++ {
		if t := r.targetAt(i); t.isInProgress() {
			remaining--
			if !yield(t.machine) {
				return
			}
		}
	}
}

// soleBusyMachineName returns the name of the only machine on which the run is in progress. It returns "" if there are
// several such machines, or none.
func (r *run) soleBusyMachineName() (name string) {
	if r.Counts.Unfinished()+r.ReconnectedTargets == 1 {
		r.eachBusyMachine(func(machine unique.Handle[string]) bool {
			name = machine.Value()
			return false
		})
	}
	return name
}
