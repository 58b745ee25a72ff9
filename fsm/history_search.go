package fsm

import (
	"cmp"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm/internal/column"
)

// FindRuns calls yield for each run that passes the filter, newest first. If the filter names a machine, yield also
// receives that machine's target. Most runs that don't pass are skipped without being read.
func (v *View) FindRuns(filter saltpeter.RunFilter, yield func(*saltpeter.Run, *saltpeter.Target) bool) {
	// If Before is 0, the subtraction wraps around to the highest number.
	from := filter.Before - 1
	machine := unique.Make(filter.Machine)
	hash := hashString(filter.Machine)
	lastMillis := cmp.Or(filter.UntilMillis, maxMillis+1) - 1
	wantsBlock := func(b *runBlock) bool {
		if b.first+v.s.runs.runsPerBlock <= filter.Lowest || !b.claimed.overlaps(filter.SinceMillis, lastMillis) {
			return false
		}
		if b.maxActiveUntilMillis < filter.ActiveSinceMillis {
			return false
		}
		return filter.Machine == "" || b.machines.mayContain(hash)
	}
	flags := uint8(rowNotAllOK*boolToInt(filter.NotAllOK) |
		rowKilled*boolToInt(filter.Killed) |
		rowOutputDropped*boolToInt(filter.OutputDropped))
	wantsRow := func(ref encodedRunRef) bool {
		return ref.flags&flags == flags && (filter.State == nil || filter.State(ref.state()))
	}
	mayPass := func(b *runBlock, i int, row *encodedRun) bool {
		text := func(field int) string { return b.symbols[row.symbols[field]].text.Value() }
		if filter.Machine != "" && !row.mayContainMachine(machine, b.symbols) {
			return false
		}
		if !filter.PassesJob(text(0), text(1)) || !filter.PassesCause(text(4)) {
			return false
		}
		return filter.Person == "" || text(2) == filter.Person || b.rows[i].flags&rowKilled != 0
	}
	visit := func(r *run) bool {
		if !filter.Passes(&r.Run) {
			return true
		}
		if filter.Machine == "" {
			return yield(&r.Run, nil)
		}
		i, ok := r.findMachineHandle(machine)
		return !ok || yield(&r.Run, new(r.exportTarget(i)))
	}
	if filter.Job == "" {
		v.s.runs.scanBackwardFiltered(from, wantsBlock, wantsRow, mayPass, visit)
		return
	}
	if j, ok := v.s.jobs.Get(filter.Job); ok {
		end, found := slices.BinarySearch(j.Runs, from)
		nums := j.Runs[:end+boolToInt(found)]
		begin, _ := slices.BinarySearch(nums, filter.Lowest)
		v.s.runs.scanListedRunsBackward(nums[begin:], wantsBlock, wantsRow, visit)
	}
}

// mayContainMachine reports whether the encoded run may have a target for the given machine. It always returns true for
// a run with many targets, because those are stored separately.
func (row *encodedRun) mayContainMachine(machine unique.Handle[string], symbols []hashedSymbol) bool {
	if len(row.targets) == 0 {
		return row.targetCount > 0
	}
	var hosts column.Column
	hosts.Read(row.targets, row.targetCount)
	for i := range row.targetCount {
		if symbols[hosts.At(i)].text == machine {
			return true
		}
	}
	return false
}

// FindOutcomes finds the targets of run number num whose state is accepted by wantsState, and calls yield with each
// one's machine name. If only a few targets match, the others are not read.
func (v *View) FindOutcomes(num uint64, wantsState func(saltpeter.TargetState) bool, yield func(machine string)) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	var stateMask uint64
	for state := range r.Counts {
		stateMask |= uint64(boolToInt(wantsState(saltpeter.TargetState(state)))) << state
	}
	if r.packed != nil {
		c := r.packed.columns()
		c.cols[colState].FindValues(r.packed.count, stateMask, func(i int) {
			yield(r.packed.symbols[c.hosts.At(i)].text.Value())
		})
		return
	}
	for i := range r.numTargets() {
		if t := r.targetAt(i); stateMask>>t.State&1 != 0 {
			yield(t.machine.Value())
		}
	}
}

// Outcomes calls yield with the index, machine and state of each target of a run. It is cheaper than TargetsOf, because
// it does not decode the targets' other fields.
func (v *View) Outcomes(num uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	if r.packed == nil {
		for i := range r.numTargets() {
			if t := r.targetAt(i); !yield(i, t.machine.Value(), t.State) {
				break
			}
		}
		return
	}
	c := r.packed.columns()
	states := make([]uint64, min(r.packed.count, pageSize))
	r.packed.eachColumnChunk(&c.hosts, func(first int, hosts []uint64) bool {
		c.cols[colState].CopyTo(states[:len(hosts)], first)
		for i, host := range hosts {
			if !yield(uint32(first+i), r.packed.symbols[host].text.Value(), saltpeter.TargetState(states[i])) {
				return false
			}
		}
		return true
	})
}
