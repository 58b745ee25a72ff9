package index

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
)

// maxMachines limits how many machines have a summary. Those that ran most recently are kept.
const maxMachines = 100_000

// ForEachMachine calls yield with the summary of each machine in the stored run history, in no particular order. The
// summary is valid only during the call.
//
// After startup, machines that last ran long ago are missing until RefreshLoop has loaded the whole history.
func (x *Index) ForEachMachine(ctx context.Context, index uint64, yield func(*Machine)) error {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if err := x.updateMachineSummaries(ctx, index); err != nil {
		return err
	}
	for _, m := range x.fleet {
		yield(m)
	}
	return nil
}

// Machine calls yield with the summary of the named machine, if the machine is known. The summary is valid only during
// the call. See [Index.ForEachMachine] for which machines are known.
func (x *Index) Machine(ctx context.Context, name string, index uint64, yield func(*Machine)) error {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if err := x.updateMachineSummaries(ctx, index); err != nil {
		return err
	}
	if m := x.fleet[name]; m != nil {
		yield(m)
	}
	return nil
}

// updateMachineSummaries applies the recorded changes to the summaries of all machines. x.fleetMu must be held.
func (x *Index) updateMachineSummaries(ctx context.Context, index uint64) error {
	x.mu.Lock()
	view, err := x.discardStaleSummaries(ctx, index)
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
		x.unloadedBelow = 0
		x.loadOlderRuns(view)
	}
	for _, num := range slices.Sorted(maps.Keys(changes.runs)) {
		r, ok := view.Run(num)
		if !ok {
			continue
		}
		view.TargetsOf(num, 0, func(t saltpeter.Target) bool {
			x.recordResult(r, &t)
			return true
		})
	}

	x.evictMachinesWithoutRuns(view)
	x.evictExcessMachines()
	return nil
}

// recordResult adds the result t of run r to the summary of t's machine. x.fleetMu must be held.
//
// A user may request a machine that is not among the job's targets. Its result is ignored, because the name may be a
// typo.
func (x *Index) recordResult(r *saltpeter.Run, t *saltpeter.Target) {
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

// evictMachinesWithoutRuns removes the summaries of machines whose last run has been deleted from the history.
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
