package index

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
)

// Limits on the machine summaries.
const (
	maxMachines = 100_000 // the machines with the newest runs are kept
	// resultsPerStep is roughly how many machine results are loaded from the history in one step. Steps must be short,
	// because they block readers. Other work is measured in the same unit: reading a run costs runOverhead, and
	// decoding a result costs decodeOverhead.
	resultsPerStep = 250_000
	runOverhead    = 20
	decodeOverhead = 5
)

// Machine summarizes a machine's recent results.
type Machine struct {
	Name    string
	Results []MachineResult // most recent results, oldest first
	Failed  []MachineResult // most recent failures, oldest first
	Heard   int64           // last recorded message from the machine's wrapper, in Unix ms; 0 if none
	Version string          // version of that wrapper
	Host    string
}

// MachineResult is the outcome, or the current state, of one run on one machine.
type MachineResult struct {
	Run       uint64
	Began, At int64 // start and end in Unix ms; At is 0 until there is an outcome
	State     saltpeter.TargetState
	EndReason saltpeter.EndReason
	Target    uint32
}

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
	err := x.updateMachineSummaries(ctx, index)
	if m := x.fleet[name]; m != nil && err == nil {
		yield(m)
	}
	return err
}

// updateMachineSummaries applies the recorded changes to the summaries of all machines. x.fleetMu must be held.
func (x *Index) updateMachineSummaries(ctx context.Context, index uint64) error {
	x.mu.Lock()
	view, err := x.discardStaleSummaries(ctx, index)
	changes := x.fleetChanges
	if err == nil {
		x.fleetChanges = changedRunSet{}
	}
	x.mu.Unlock()
	if err != nil {
		return err
	}
	if changes.all {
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
	x.evictMachines(view)
	return nil
}

// loadOlderRuns adds the next batch of older runs to the machine summaries, newest run first. It decodes a machine's
// result only if that machine's summary still needs it. x.fleetMu must be held.
func (x *Index) loadOlderRuns(view View) {
	before := x.unloadedBelow
	work := 0
	x.unloadedBelow = 0
	var needed []uint32
	// complete holds, by target index, machines whose summaries need no older successes. Most runs list their
	// machines in the same order, so this avoids most map lookups.
	var complete []string
	view.Runs(before, func(r *saltpeter.Run) bool {
		needed = needed[:0]
		view.Outcomes(r.Num, func(target uint32, name string, state saltpeter.TargetState) bool {
			if int(target) == len(complete) {
				complete = append(complete, "")
			}
			if state == saltpeter.OK && complete[target] == name {
				return true
			}
			if m := x.fleet[name]; m == nil || m.hasRoomForOlderResult(state) {
				needed = append(needed, target)
			} else if state == saltpeter.OK {
				complete[target] = name
			}
			return true
		})
		work += runOverhead + r.Counts.Total() + decodeOverhead*len(needed)
		// One call of TargetsOf covers each range of consecutive targets.
		for rest := needed; len(rest) > 0; {
			view.TargetsOf(r.Num, rest[0], func(t saltpeter.Target) bool {
				x.recordResult(r, &t)
				rest = rest[1:]
				return len(rest) > 0 && rest[0] == t.Ref.Target+1
			})
		}
		if work >= resultsPerStep {
			x.unloadedBelow = r.Num
		}
		return x.unloadedBelow == 0
	})
}

// hasRoomForOlderResult reports whether an older result would add anything to m's summary. It may fill up m.Results or
// m.Failed, or provide the missing time of the machine's last report.
func (m *Machine) hasRoomForOlderResult(state saltpeter.TargetState) bool {
	if len(m.Results) < maxRecent {
		return true
	}
	if len(m.Failed) < maxRecent && IsFailure(state) {
		return true
	}
	return m.Heard == 0 && state == saltpeter.OK
}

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

// recordResult adds or updates the machine's result in run r.
func (m *Machine) recordResult(r *saltpeter.Run, t *saltpeter.Target) {
	res := MachineResult{
		Run:       r.Num,
		Target:    t.Ref.Target,
		Began:     cmp.Or(t.StartedMillis, t.LaunchedMillis, r.ClaimedMillis),
		At:        t.EndedMillis,
		State:     t.State,
		EndReason: t.EndReason,
	}
	m.Results = updateRecentResults(m.Results, res, true)
	m.Failed = updateRecentResults(m.Failed, res, IsFailure(t.State))
	if seen := lastSeenMillis(t); seen >= m.Heard && seen != 0 {
		m.Heard = seen
		m.Version = cmp.Or(t.WrapperVersion, m.Version)
		m.Host = cmp.Or(t.Host, m.Host)
	}
}

// IsFailure reports whether a machine's outcome counts as a failure.
func IsFailure(s saltpeter.TargetState) bool {
	return s.Final() && s != saltpeter.OK && s != saltpeter.Killed && !s.IsSkipped()
}

// lastSeenMillis returns when t's machine last reported during the run, in Unix milliseconds. When a machine goes
// silent, the cluster assumes a result for it. An assumed result does not count as a report.
func lastSeenMillis(t *saltpeter.Target) int64 {
	at := max(t.GrantedMillis, t.StartedMillis)
	switch t.State {
	case saltpeter.OK, saltpeter.Failed, saltpeter.TimedOut:
		if !t.Presumed {
			return max(at, t.EndedMillis)
		}
	}
	return at
}

// updateRecentResults inserts, replaces or removes one run's result in a list that is sorted by run number. It removes
// the result if the include flag is false. The list keeps at most the newest maxRecent results.
func updateRecentResults(list []MachineResult, res MachineResult, include bool) []MachineResult {
	i, found := slices.BinarySearchFunc(list, res.Run, func(r MachineResult, num uint64) int {
		return cmp.Compare(r.Run, num)
	})
	switch {
	case found && include:
		list[i] = res
		return list
	case found:
		return slices.Delete(list, i, i+1)
	case !include:
		return list
	}
	if len(list) >= maxRecent {
		if i == 0 {
			return list // res is older than every result in the full list
		}
		list = slices.Delete(list, 0, 1)
		i--
	}
	return slices.Insert(list, i, res)
}

// evictMachines removes the summaries of machines whose runs have all been deleted. If more than maxMachines summaries
// remain, it also removes those of the machines that ran least recently.
func (x *Index) evictMachines(view View) {
	retained := map[uint64]bool{} // cached, because thousands of machines can share a run
	for name, m := range x.fleet {
		last := m.lastRunNumber()
		if retained[last] {
			continue
		}
		if _, ok := view.Run(last); ok {
			retained[last] = true
		} else {
			delete(x.fleet, name)
		}
	}
	excess := len(x.fleet) - maxMachines
	if excess <= 0 {
		return
	}
	all := slices.SortedFunc(maps.Values(x.fleet), func(a, b *Machine) int {
		return cmp.Compare(a.lastRunNumber(), b.lastRunNumber())
	})
	for _, m := range all[:excess] {
		delete(x.fleet, m.Name)
	}
}

func (m *Machine) lastRunNumber() uint64 { return m.Results[len(m.Results)-1].Run }

// IsFailureInRun reports whether a machine with state s counts as a failure in run r. It differs from [IsFailure] in
// two cases:
//
//   - An unreachable machine is no failure if r ignores its unreachable machines.
//   - A killed machine is a failure if r failed. Killing only some machines makes a run fail.
func IsFailureInRun(r *saltpeter.Run, s saltpeter.TargetState) bool {
	if s == saltpeter.Killed {
		return r.State == saltpeter.RunFailed
	}
	return IsFailure(s) && (s != saltpeter.Unreachable || r.Ignored == 0)
}
