package fsm

import (
	"cmp"
	"math"
	"slices"
	"unique"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/tidwall/btree"
)

// Scan gives all runs for reading, oldest first. The history must not change meanwhile.
func (h *history) Scan(yield func(*run) bool) {
	h.scanRows(yield, func(b *block, i int, w *row) bool { return yield(b.decode(i, w)) })
}

// scanRows is Scan without unpacking.
func (h *history) scanRows(yieldLoose func(*run) bool, yieldRow func(*block, int, *row) bool) {
	loose := h.loose.Iter()
	more, goOn := loose.First(), true
	looseBefore := func(num uint64) bool {
		for ; more && goOn && loose.Key() < num; more = loose.Next() {
			goOn = yieldLoose(loose.Value())
		}
		return goOn
	}
	h.blocks.Scan(func(_ uint64, b *block) bool {
		return b.eachRow(func(i int, w *row) bool {
			goOn = looseBefore(b.number(i)) && yieldRow(b, i, w)
			return goOn
		})
	})
	looseBefore(math.MaxUint64)
}

// descend gives the runs up to a number for reading, newest first. It leaves out the blocks and the rows that are not wanted.
func (h *history) descend(from uint64, wantsBlock func(*block) bool, wantsRow func(rowRef) bool, yield func(*run) bool) {
	h.sift(from, wantsBlock, wantsRow, func(*block, int, *row) bool { return true }, yield)
}

// sift is descend with one more test, on a row that is read but not decoded yet.
func (h *history) sift(from uint64, wantsBlock func(*block) bool, wantsRow func(rowRef) bool, mayPass func(*block, int, *row) bool, yield func(*run) bool) {
	loose := h.loose.Iter()
	var more bool
	switch {
	case !loose.Seek(from):
		more = loose.Last()
	case loose.Key() > from:
		more = loose.Prev()
	default:
		more = true
	}
	goOn := true
	looseDownTo := func(num uint64) bool {
		for ; more && goOn && loose.Key() >= num; more = loose.Prev() {
			goOn = yield(loose.Value())
		}
		return goOn
	}
	h.blocks.Descend(from, func(_ uint64, b *block) bool {
		if !looseDownTo(b.first+h.blockRuns) || !wantsBlock(b) {
			return goOn
		}
		return b.eachWanted(func(ref rowRef) bool { return b.first+uint64(ref.slot) <= from && wantsRow(ref) }, func(i int, w *row) bool {
			goOn = !mayPass(b, i, w) || looseDownTo(b.number(i)) && yield(b.decode(i, w))
			return goOn
		})
	})
	looseDownTo(0)
}

// byEnd gives the finished runs for reading in the order of their ends: all, or those with output.
func (h *history) byEnd(withOutput bool, yield func(*run) bool) {
	queue := btree.NewBTreeGOptions(func(a, b *run) bool { return a.end().before(b.end()) }, btree.Options{NoLocks: true})
	enqueue := func(r *run) bool {
		if !withOutput || r.takes() > 0 {
			queue.Set(r)
		}
		return true
	}
	goOn := true
	flush := func(until *endOf) {
		for r, ok := queue.Min(); ok && goOn && (until == nil || r.end().before(*until)); r, ok = queue.Min() {
			queue.PopMin()
			goOn = yield(r)
		}
	}
	h.ends.Scan(func(e endOf) bool {
		if flush(&e); !goOn {
			return false
		}
		if e.loose {
			r, _ := h.loose.Get(e.num)
			return enqueue(r)
		}
		b, _ := h.blocks.Get(e.num)
		return b.each(func(ref rowRef) bool { return !withOutput || ref.marks&markOutput != 0 }, enqueue)
	})
	flush(nil)
}

// among gives those of some runs, which are sorted, whose blocks and rows are wanted: for reading, newest first.
func (h *history) among(nums []uint64, wantsBlock func(*block) bool, wantsRow func(rowRef) bool, yield func(*run) bool) {
	var b *block
	wanted := false
	for at := len(nums) - 1; at >= 0; at-- {
		num := nums[at]
		if b == nil || b.first != h.firstOf(num) {
			b, _ = h.blocks.Get(h.firstOf(num))
			wanted = b != nil && wantsBlock(b)
			if b != nil && !wanted && b.alive == int(h.blockRuns) { // none of its runs is loose
				from := max(0, at-b.alive)
				skipped, _ := slices.BinarySearch(nums[from:at], b.first)
				at = from + skipped
				continue
			}
		}
		i, packed := 0, false
		if b != nil {
			i, packed = b.place(num)
		}
		if packed && wanted && wantsRow(b.rows[i]) && !yield(b.get(i)) {
			return
		}
		if packed {
			continue
		}
		if r, ok := h.loose.Get(num); ok && !yield(r) {
			return
		}
	}
}

// ofTicks gives those of some runs that were due from one tick to another, newest first.
func (h *history) ofTicks(nums []uint64, from, to int64, yield func(*run) bool) {
	h.among(nums, func(b *block) bool { return b.ticks.meets(from, to) || from <= 0 }, func(rowRef) bool { return true }, func(r *run) bool {
		return r.Tick < from || r.Tick > to || yield(r)
	})
}

// hasOutput reports whether a run has output in the store, without reading its row.
func (h *history) hasOutput(num uint64) bool {
	if b, i, packed := h.row(num); packed {
		return b.rows[i].marks&markOutput != 0
	}
	r, ok := h.loose.Get(num)
	return ok && r.takes() > 0
}

// FindRuns gives the runs that pass a filter, newest first; where the filter names a machine, each with that machine's target. Most of what
// doesn't pass is never read.
func (v *View) FindRuns(f saltpeter.RunFilter, yield func(*saltpeter.Run, *saltpeter.Target) bool) {
	from, machine, hash := f.Before-1, unique.Make(f.Machine), hashOf(f.Machine) // 0 wraps to the highest number
	last := cmp.Or(f.UntilMillis, maxMillis+1) - 1
	wantsBlock := func(b *block) bool {
		return b.first+v.s.runs.blockRuns > f.Lowest && b.claimed.meets(f.SinceMillis, last) && (f.Machine == "" || b.machines.mayHave(hash))
	}
	marks := uint8(markNotAllOK*btoi(f.NotAllOK) | markKilled*btoi(f.Killed) | markOutputDropped*btoi(f.OutputDropped))
	wantsRow := func(ref rowRef) bool {
		return ref.marks&marks == marks && (f.State == nil || f.State(ref.state()))
	}
	mayPass := func(b *block, i int, w *row) bool {
		text := func(word int) string { return b.words[w.words[word]].text.Value() }
		return (f.Machine == "" || w.mayHave(machine, b.words)) && f.PassesJob(text(0), text(1)) && f.PassesCause(text(4)) &&
			(f.Person == "" || text(2) == f.Person || b.rows[i].marks&markKilled != 0)
	}
	take := func(r *run) bool {
		if !f.Passes(&r.Run) {
			return true
		}
		if f.Machine == "" {
			return yield(&r.Run, nil)
		}
		i, ok := r.position(machine)
		return !ok || yield(&r.Run, new(r.target(i)))
	}
	if f.Job == "" {
		v.s.runs.sift(from, wantsBlock, wantsRow, mayPass, take)
		return
	}
	if j, ok := v.s.jobs.Get(f.Job); ok {
		end, found := slices.BinarySearch(j.Runs, from)
		nums := j.Runs[:end+btoi(found)]
		begin, _ := slices.BinarySearch(nums, f.Lowest)
		v.s.runs.among(nums[begin:], wantsBlock, wantsRow, take)
	}
}

// mayHave reports whether a machine is among the targets that stand in a row. Those of a large run are not read.
func (w *row) mayHave(machine unique.Handle[string], words []listed) bool {
	if len(w.targets) == 0 {
		return w.count > 0
	}
	var hosts column.Column
	hosts.Read(w.targets, w.count)
	for i := range w.count {
		if words[hosts.At(i)].text == machine {
			return true
		}
	}
	return false
}

// FindOutcomes gives the machines of a run that are in a wanted state. If they are few, the others are not read.
func (v *View) FindOutcomes(num uint64, wanted func(saltpeter.TargetState) bool, take func(machine string)) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	var set uint64
	for state := range r.Counts {
		set |= uint64(btoi(wanted(saltpeter.TargetState(state)))) << state
	}
	if r.packed != nil {
		c := r.packed.open()
		c.of[colState].Find(r.packed.count, set, func(i int) { take(r.packed.words[c.hosts.At(i)].text.Value()) })
		return
	}
	for i := range r.size() {
		if t := r.at(i); set>>t.State&1 != 0 {
			take(t.machine.Value())
		}
	}
}

// Outcomes gives the position, the machine and the state of each target of a run. It reads two columns, where TargetsOf reads all.
func (v *View) Outcomes(num uint64, yield func(target uint32, machine string, state saltpeter.TargetState) bool) {
	r, ok := v.s.runs.Get(num)
	if !ok {
		return
	}
	if r.packed == nil {
		for i := uint32(0); i < r.size() && yield(i, r.at(i).machine.Value(), r.at(i).State); {
			i++
		}
		return
	}
	c, states := r.packed.open(), make([]uint64, min(r.packed.count, pageSize))
	r.packed.each(&c.hosts, func(first int, hosts []uint64) bool {
		c.of[colState].Fill(states[:len(hosts)], first)
		for i, host := range hosts {
			if !yield(uint32(first+i), r.packed.words[host].text.Value(), saltpeter.TargetState(states[i])) {
				return false
			}
		}
		return true
	})
}
