package fsm

import (
	"math"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/tidwall/btree"
)

// isActive reports whether the run is unfinished, or has a lost machine that came back and still runs the command. Only
// active runs count in overlap checks.
func (r *run) isActive() bool { return !r.State.Final() || r.Backs > 0 }

// jobRunKey identifies a run in an index that is sorted by job name, then by run number.
type jobRunKey struct {
	job string
	num uint64
}

func newJobRunIndex() *btree.BTreeG[jobRunKey] {
	less := func(a, b jobRunKey) bool { return a.job < b.job || (a.job == b.job && a.num < b.num) }
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// trackActiveRun adds r to activeRuns or removes it, depending on whether r is active.
func (s *state) trackActiveRun(r *run) {
	if r.isActive() {
		s.activeRuns.Set(jobRunKey{r.Job, r.Num})
	} else {
		s.activeRuns.Delete(jobRunKey{r.Job, r.Num})
	}
}

// eachActiveRun calls yield for each active run of job, oldest first.
func (s *state) eachActiveRun(job string, yield func(*run) bool) {
	s.activeRuns.Ascend(jobRunKey{job: job}, func(key jobRunKey) bool {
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

// busyMachines returns the machines on which any run of job is in progress, each mapped to that run's ID.
func (s *state) busyMachines(job string) map[unique.Handle[string]]string {
	// Ask on behalf of an imaginary run that is newer than all real ones.
	futureRun := &run{Run: saltpeter.Run{Num: math.MaxUint64, Job: job}}
	return s.machinesBusyWithOtherRuns(futureRun)
}

// machinesBusyWithOtherRuns returns the machines on which other runs of r's job are in progress, each mapped to that
// run's ID. It visits only active runs, so its cost does not depend on the size of the history.
func (s *state) machinesBusyWithOtherRuns(r *run) map[unique.Handle[string]]string {
	busy := make(map[unique.Handle[string]]string)
	s.eachActiveRun(r.Job, func(other *run) bool {
		if other.Num != r.Num {
			other.eachBusyMachine(func(machine unique.Handle[string]) bool {
				busy[machine] = other.ID
				return true
			})
		}
		// An older run without targets will reach its named machines first.
		if s.rulesActive(CodeRules3) && other.State == saltpeter.RunClaimed && other.Num < r.Num {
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
	remaining := r.Counts.Unfinished() + r.Backs
	for i := uint32(0); i < r.numTargets() && remaining > 0; i++ {
		if t := r.targetAt(i); t.isInProgress() {
			remaining--
			if !yield(t.machine) {
				return
			}
		}
	}
}

// soleBusyMachineName returns the machine's name if the run is in progress on exactly one machine, or else "".
func (r *run) soleBusyMachineName() (name string) {
	if r.Counts.Unfinished()+r.Backs == 1 {
		r.eachBusyMachine(func(machine unique.Handle[string]) bool {
			name = machine.Value()
			return false
		})
	}
	return name
}
