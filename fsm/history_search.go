package fsm

import (
	"slices"
	"unique"

	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/model"
)

// Most finished runs are stored on disk in blocks, with each run encoded as a row and its targets encoded as columns.
// The searches in this file read and decode as little of that as they can.

// FindRuns calls yield for each run that passes the filter, newest first. If the filter names a machine, yield also
// receives the run's target for that machine.
func (v *View) FindRuns(filter model.RunFilter, yield func(*model.Run, *model.Target) bool) {
	maxNum := filter.BeforeNum - 1 // if BeforeNum is 0, this wraps around to the highest number
	lastMillis := int64(maxMillis)
	if filter.UntilMillis != 0 {
		lastMillis = filter.UntilMillis - 1
	}
	machine := unique.Make(filter.Machine)
	machineHash := hashString(filter.Machine)

	// First, reject whole blocks by their summary.
	wantsBlock := func(b *runBlock) bool {
		allNumbersTooLow := b.first+v.s.runs.runsPerBlock <= filter.MinNum
		if allNumbersTooLow || !b.claimed.overlaps(filter.SinceMillis, lastMillis) {
			return false
		}
		if b.maxActiveUntilMillis < filter.ActiveSinceMillis {
			return false
		}
		return filter.Machine == "" || b.machines.mayContain(machineHash)
	}

	// Second, reject runs by their state and flags, which the block keeps in memory.
	requiredFlags := requiredRowFlags(&filter)
	wantsRow := func(ref encodedRunRef) bool {
		hasFlags := ref.flags&requiredFlags == requiredFlags
		return hasFlags && (filter.State == nil || filter.State(ref.state()))
	}

	// Third, reject runs that were read from disk but are not decoded yet.
	wantsEncodedRun := func(b *runBlock, i int, row *encodedRun) bool {
		text := func(field int) string { return b.symbols[row.symbols[field]].text.Value() }
		if filter.Machine != "" && !row.mayContainMachine(machine, b.symbols) {
			return false
		}
		if !filter.MatchesJob(text(symbolJob), text(symbolGroup)) || !filter.MatchesCause(text(symbolCause)) {
			return false
		}
		// Person also matches the user who killed a run. That name is only known after decoding.
		wasKilled := b.rows[i].flags&rowKilled != 0
		return filter.Person == "" || text(symbolActor) == filter.Person || wasKilled
	}

	// Finally, check the remaining runs against the whole filter.
	visit := func(r *run) bool {
		if !filter.Matches(&r.Run) {
			return true
		}
		if filter.Machine == "" {
			return yield(&r.Run, nil)
		}
		i, isTarget := r.findMachineByHandle(machine)
		if !isTarget {
			return true
		}
		return yield(&r.Run, new(r.exportTarget(i)))
	}

	if filter.Job == "" {
		v.s.runs.scanBackwardFiltered(maxNum, wantsBlock, wantsRow, wantsEncodedRun, visit)
		return
	}
	// A job lists its own runs, so only those need a visit. This scan leaves out the third check.
	if j, ok := v.s.jobs.Get(filter.Job); ok {
		nums := runNumbersBetween(j.Runs, filter.MinNum, maxNum)
		v.s.runs.scanListedRunsBackward(nums, wantsBlock, wantsRow, visit)
	}
}

// requiredRowFlags returns the bits that a run must have in encodedRunRef.flags to pass the filter.
func requiredRowFlags(filter *model.RunFilter) (flags uint8) {
	if filter.HasUnsuccessful {
		flags |= rowNotAllOK
	}
	if filter.Killed {
		flags |= rowKilled
	}
	if filter.OutputDropped {
		flags |= rowOutputDropped
	}
	return flags
}

// runNumbersBetween returns the part of the sorted list nums that is between minNum and maxNum, inclusive.
func runNumbersBetween(nums []uint64, minNum, maxNum uint64) []uint64 {
	end, found := slices.BinarySearch(nums, maxNum)
	if found {
		end++
	}
	begin, _ := slices.BinarySearch(nums[:end], minNum)
	return nums[begin:end]
}

// mayContainMachine reports whether the encoded run may have a target for the given machine. The answer is exact for a
// run with few targets, and always true for a run with many.
func (row *encodedRun) mayContainMachine(machine unique.Handle[string], symbols []hashedSymbol) bool {
	// The targets of a large run are stored separately, and are not worth reading here.
	if len(row.targets) == 0 {
		return row.targetCount > 0
	}

	// The encoded targets begin with the column of machine names.
	var hosts column.Column
	hosts.Read(row.targets, row.targetCount)
	for i := range row.targetCount {
		if symbols[hosts.At(i)].text == machine {
			return true
		}
	}
	return false
}

// FindMachinesByState searches one run for machines in certain states. It calls yield with the name of each machine
// whose state passes the wantsState filter. It is fast if only a few machines match.
func (v *View) FindMachinesByState(num uint64, wantsState func(model.TargetState) bool, yield func(machine string)) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}

	var stateMask uint64          // one bit per wanted state
	for state := range r.Counts { // Counts is indexed by state, so this visits every possible state
		if wantsState(model.TargetState(state)) {
			stateMask |= 1 << state
		}
	}

	// If the targets are encoded, search their column of states instead of decoding them.
	if r.packed != nil {
		c := r.packed.columns()
		c.cols[colState].FindPositions(r.packed.count, stateMask, func(i int) {
			yield(r.packed.symbols[c.hosts.At(i)].text.Value())
		})
		return
	}
	for i := range r.numTargets() {
		t := r.targetAt(i)
		if stateMask&(1<<t.State) != 0 {
			yield(t.machineName())
		}
	}
}

// TargetStates calls yield with the index, machine and state of each target of a run. It is cheaper than TargetsOf,
// because it does not decode the targets' other fields.
func (v *View) TargetStates(num uint64, yield func(target uint32, machine string, state model.TargetState) bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	if r.packed == nil {
		for i := range r.numTargets() {
			t := r.targetAt(i)
			if !yield(i, t.machineName(), t.State) {
				break
			}
		}
		return
	}

	// The targets are encoded. Read only the columns of hosts and states, one chunk at a time.
	c := r.packed.columns()
	states := make([]uint64, min(r.packed.count, pageSize))
	r.packed.eachColumnChunk(&c.hosts, func(first int, hosts []uint64) bool {
		c.cols[colState].CopyTo(states[:len(hosts)], first)
		for i, host := range hosts {
			machine := r.packed.symbols[host].text.Value()
			if !yield(uint32(first+i), machine, model.TargetState(states[i])) {
				return false
			}
		}
		return true
	})
}
