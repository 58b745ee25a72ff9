package index

import (
	"context"

	"github.com/syscollective/saltpeter"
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

// loadNextHistoryBatch loads one more batch of older runs into the machine summaries, and reports whether any runs
// remain.
func (x *Index) loadNextHistoryBatch(ctx context.Context) bool {
	x.fleetMu.Lock()
	defer x.fleetMu.Unlock()
	if x.unloadedBelow == 0 {
		return false
	}
	view, err := x.readView(ctx)
	if err != nil {
		return false
	}
	x.loadOlderRuns(view)
	return x.unloadedBelow != 0
}

// loadOlderRuns adds the next batch of older runs to the machine summaries. x.fleetMu must be held.
func (x *Index) loadOlderRuns(view View) {
	before := x.unloadedBelow // 0 starts at the newest run
	x.unloadedBelow = 0       // stays 0 if this step reaches the oldest run

	filter := olderResultFilter{fleet: x.fleet}
	work := 0
	view.Runs(before, func(r *saltpeter.Run) bool {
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

// recordTargets adds the results of some machines in run r to their summaries. targets lists the machines' positions in
// the run, in ascending order. x.fleetMu must be held.
func (x *Index) recordTargets(view View, r *saltpeter.Run, targets []uint32) {
	// Each call of TargetsOf consumes one range of consecutive positions.
	for rest := targets; len(rest) > 0; {
		view.TargetsOf(r.Num, rest[0], func(t saltpeter.Target) bool {
			x.recordResult(r, &t)
			rest = rest[1:]
			nextIsAdjacent := len(rest) > 0 && rest[0] == t.Ref.Target+1
			return nextIsAdjacent
		})
	}
}

// olderResultFilter decides which results are worth reading from older runs. A result is needed only if it would add
// something to its machine's summary.
type olderResultFilter struct {
	fleet  map[string]*Machine
	needed []uint32 // buffer for the result of targetIndexesToLoad
	// fullMachines caches the names of machines whose summaries need no more successes, by their position in a run.
	// Most runs list their machines in the same order, so this avoids most lookups in fleet.
	fullMachines []string
}

// targetIndexesToLoad selects the machines of a run whose results should be loaded. It returns their indexes in the
// run's list of machines. The slice is valid until the next call.
func (f *olderResultFilter) targetIndexesToLoad(view View, runNum uint64) []uint32 {
	f.needed = f.needed[:0]
	view.Outcomes(runNum, func(target uint32, name string, state saltpeter.TargetState) bool {
		if int(target) == len(f.fullMachines) {
			f.fullMachines = append(f.fullMachines, "")
		}
		if state == saltpeter.OK && f.fullMachines[target] == name {
			return true
		}

		m := f.fleet[name]
		if m == nil || m.hasRoomForOlderResult(state) {
			f.needed = append(f.needed, target)
		} else if state == saltpeter.OK {
			f.fullMachines[target] = name
		}
		return true
	})
	return f.needed
}

// hasRoomForOlderResult reports whether a result from an older run should be added to the machine's summary. The
// summary keeps a limited number of results and a separate list of failures, so the answer depends on the result's
// state.
func (m *Machine) hasRoomForOlderResult(state saltpeter.TargetState) bool {
	if len(m.Results) < maxRecent {
		return true
	}
	if len(m.Failed) < maxRecent && IsFailure(state) {
		return true
	}
	// A success shows when the machine last reported, if that is still unknown.
	return m.Heard == 0 && state == saltpeter.OK
}
