package index

import (
	"context"

	"github.com/syscollective/saltpeter/internal/model"
)

// After startup, the machine summaries are rebuilt from the stored runs, newest run first. The history can hold
// millions of results, and readers are blocked while it is read. It is therefore loaded in short steps, and
// Index.unloadedBelow remembers where to continue. Decoding a result is the slow part, so a step decodes only the
// results that a summary still has room for.

const (
	// workPerStep limits the work in one step of loading the history. One unit of work is checking the state of one
	// machine in one run.
	workPerStep = 250_000
	// workPerRun is the fixed cost of reading one run. It counts toward the workPerStep limit.
	workPerRun = 20
	// workPerDecode is the extra cost of decoding one machine's full result. It counts toward the workPerStep limit.
	workPerDecode = 5
)

// loadNextHistoryBatch performs one more step of loading the history, and reports whether any runs remain.
func (x *Index) loadNextHistoryBatch(ctx context.Context) bool {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if x.unloadedBelow == 0 { // all runs are loaded
		return false
	}
	view, err := x.readView(ctx)
	if err != nil {
		return false
	}
	x.loadOlderRuns(view)
	return x.unloadedBelow != 0
}

// loadOlderRuns adds the next batch of older runs to the machine summaries. The first call starts at the newest run,
// and later calls continue from x.unloadedBelow. It resets that field to 0 once all runs are loaded. x.fleetMu must be
// held.
func (x *Index) loadOlderRuns(view View) {
	before := x.unloadedBelow
	x.unloadedBelow = 0 // stays 0 if this step reaches the oldest run

	filter := olderResultFilter{fleet: x.fleet}
	work := 0
	view.Runs(before, func(r *model.Run) bool {
		needed := filter.targetIndexesToLoad(view, r.Num)
		x.recordTargets(view, r, needed)

		work += workPerRun + r.Counts.Total() + workPerDecode*len(needed)
		if work >= workPerStep {
			x.unloadedBelow = r.Num
			return false
		}
		return true
	})
}

// recordTargets adds some of r's results to the per-machine summaries. The indexes argument selects machines by their
// position in the run, and must be in ascending order. The caller must hold x.fleetMu.
func (x *Index) recordTargets(view View, r *model.Run, indexes []uint32) {
	for len(indexes) > 0 {
		recorded := x.recordAdjacentTargets(view, r, indexes)
		indexes = indexes[recorded:]
	}
}

// recordAdjacentTargets is like recordTargets, but handles only the consecutive indexes at the start of the list. For
// example, given 3, 4 and 7, it handles 3 and 4. It returns the number of results that it recorded.
func (x *Index) recordAdjacentTargets(view View, r *model.Run, indexes []uint32) (recorded int) {
	// TargetsOf decodes one result after another, starting at the given index.
	view.TargetsOf(r.Num, indexes[0], func(t model.Target) bool {
		x.recordResult(r, &t)
		recorded++
		nextIndex := t.Ref.Target + 1
		return recorded < len(indexes) && indexes[recorded] == nextIndex
	})
	return recorded
}

// olderResultFilter decides which results are worth reading from older runs. A result is needed only if it would add
// something to its machine's summary.
type olderResultFilter struct {
	fleet  map[string]*Machine
	needed []uint32 // buffer for the result of targetIndexesToLoad
	// fullMachineAt holds, for each index, the last machine seen there whose summary needs no more successes, or "".
	// Most runs list their machines in the same order, so this avoids most lookups in fleet.
	fullMachineAt []string
}

// targetIndexesToLoad selects the machines of a run whose results should be loaded. It returns their indexes in the
// run's list of machines. The slice is valid until the next call.
func (f *olderResultFilter) targetIndexesToLoad(view View, runNum uint64) []uint32 {
	f.needed = f.needed[:0]
	view.TargetStates(runNum, func(i uint32, name string, state model.TargetState) bool {
		if int(i) == len(f.fullMachineAt) { // i counts up from 0, so one more element is enough
			f.fullMachineAt = append(f.fullMachineAt, "")
		}
		if state == model.OK && f.fullMachineAt[i] == name {
			return true // skip this machine
		}

		m := f.fleet[name]
		if m == nil || m.hasRoomForOlderResult(state) {
			f.needed = append(f.needed, i)
		} else if state == model.OK {
			f.fullMachineAt[i] = name
		}
		return true
	})
	return f.needed
}

// hasRoomForOlderResult reports whether a result from an older run should be added to the machine's summary. The
// summary keeps a limited number of results and a separate list of failures, so the answer depends on the result's
// state.
func (m *Machine) hasRoomForOlderResult(state model.TargetState) bool {
	if len(m.Results) < maxRecent {
		return true
	}
	if len(m.Failed) < maxRecent && IsFailure(state) {
		return true
	}
	// A success shows when the machine last reported.
	lastReportUnknown := m.LastReportMillis == 0
	return lastReportUnknown && state == model.OK
}
