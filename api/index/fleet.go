package index

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// The index keeps a summary of each machine in Index.fleet. Every read first brings the summaries up to date: it adds
// the results of the runs that have changed since the last read. After startup, the older runs are loaded in the
// background (see fleet_history.go).

// maxMachines limits how many machines have a summary. Those that ran most recently are kept.
const maxMachines = 100_000

// ForEachMachine calls yield with the summary of each machine in the run history, in no particular order. A summary is
// valid only during the call. It is at least as recent as the Raft log index minIndex.
//
// After startup, machines that last ran long ago are missing until [Index.RefreshLoop] has loaded the whole history.
func (x *Index) ForEachMachine(ctx context.Context, minIndex uint64, yield func(*Machine)) error {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if err := x.updateMachineSummaries(ctx, minIndex); err != nil {
		return err
	}
	for _, m := range x.fleet {
		yield(m)
	}
	return nil
}

// Machine is like [Index.ForEachMachine], but only for the named machine. It doesn't call yield if the machine has no
// summary.
func (x *Index) Machine(ctx context.Context, name string, minIndex uint64, yield func(*Machine)) error {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if err := x.updateMachineSummaries(ctx, minIndex); err != nil {
		return err
	}
	if m := x.fleet[name]; m != nil {
		yield(m)
	}
	return nil
}

// updateMachineSummaries makes the summaries of all machines at least as recent as the Raft log index minIndex.
// x.fleetMu must be held.
func (x *Index) updateMachineSummaries(ctx context.Context, minIndex uint64) error {
	// Take the set of runs that have changed since the last update. discardStaleSummaries adds the
	// newest changes to x.fleetChanges.
	x.mu.Lock()
	view, err := x.discardStaleSummaries(ctx, minIndex)
	if err != nil {
		x.mu.Unlock()
		return err
	}
	changes := x.fleetChanges
	x.fleetChanges = changedRunSet{}
	x.mu.Unlock()

	if changes.all {
		// Start over with the newest runs. RefreshLoop loads the older ones later.
		x.fleet = map[string]*Machine{}
		x.unloadedBelow = 0 // makes loadOlderRuns begin at the newest run
		x.loadOlderRuns(view)
	}

	// Record the results of all machines in each changed run, oldest run first.
	for _, num := range slices.Sorted(maps.Keys(changes.runs)) {
		r, ok := view.Run(num)
		if !ok {
			continue
		}
		const fromFirstTarget = 0
		view.TargetsOf(num, fromFirstTarget, func(t model.Target) bool {
			x.recordResult(r, &t)
			return true
		})
	}

	x.evictMachinesWithoutRuns(view)
	x.evictExcessMachines()
	return nil
}

// recordResult updates a machine's summary with the machine's result in the given run. The caller must hold x.fleetMu.
func (x *Index) recordResult(r *model.Run, t *model.Target) {
	// Ignore a machine that a user asked for, but that is not among the job's targets. The name may be a typo.
	if t.WasRequestedButUnmatched() {
		return
	}

	m := x.fleet[t.Machine]
	if m == nil {
		m = &Machine{Name: t.Machine, Results: make([]MachineResult, 0, maxRecent)}
		x.fleet[t.Machine] = m
	}
	m.recordResult(r, t)
}

// evictMachinesWithoutRuns removes a machine's summary if the machine's latest run is no longer in the history.
func (x *Index) evictMachinesWithoutRuns(view View) {
	runExists := map[uint64]bool{} // cached, because thousands of machines can share a run
	for name, m := range x.fleet {
		lastRun := m.lastRunNumber()
		if runExists[lastRun] {
			continue
		}
		if _, ok := view.Run(lastRun); ok {
			runExists[lastRun] = true
		} else {
			delete(x.fleet, name)
		}
	}
}

// evictExcessMachines removes the summaries of the machines that ran least recently, until at most maxMachines remain.
func (x *Index) evictExcessMachines() {
	excess := len(x.fleet) - maxMachines
	if excess <= 0 {
		return
	}

	oldestFirst := slices.SortedFunc(maps.Values(x.fleet), func(a, b *Machine) int {
		return cmp.Compare(a.lastRunNumber(), b.lastRunNumber())
	})
	for _, m := range oldestFirst[:excess] {
		delete(x.fleet, m.Name)
	}
}
