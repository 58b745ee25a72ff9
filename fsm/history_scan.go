package fsm

import (
	"math"
	"slices"

	"github.com/tidwall/btree"
)

// Scan calls yield for every run, oldest first. The runs are for reading only, and the history must not change during
// the scan.
func (h *runHistory) Scan(yield func(*run) bool) {
	h.scanWithoutDecoding(yield, func(b *runBlock, i int, row *encodedRun) bool { return yield(b.decodeRun(i, row)) })
}

// scanWithoutDecoding visits every run, oldest first. In-memory runs go to yieldUnpacked. Runs in compact blocks go to
// yieldRow, still encoded.
func (h *runHistory) scanWithoutDecoding(
	yieldUnpacked func(*run) bool, yieldRow func(*runBlock, int, *encodedRun) bool,
) {
	unpacked := h.unpacked.Iter()
	hasNext, proceed := unpacked.First(), true
	yieldUnpackedBefore := func(num uint64) bool {
		for ; hasNext && proceed && unpacked.Key() < num; hasNext = unpacked.Next() {
			proceed = yieldUnpacked(unpacked.Value())
		}
		return proceed
	}
	h.blocks.Scan(func(_ uint64, b *runBlock) bool {
		return b.eachEncodedRun(func(i int, row *encodedRun) bool {
			proceed = yieldUnpackedBefore(b.runNumber(i)) && yieldRow(b, i, row)
			return proceed
		})
	})
	yieldUnpackedBefore(math.MaxUint64)
}

// scanBackward calls yield for the runs with numbers up to maxNum, newest first. yield must not modify them.
//
// wantsBlock and wantsRow filter only the runs that are stored in compact blocks. In-memory runs are always passed to
// yield.
func (h *runHistory) scanBackward(
	maxNum uint64, wantsBlock func(*runBlock) bool, wantsRow func(encodedRunRef) bool, yield func(*run) bool,
) {
	h.scanBackwardFiltered(maxNum, wantsBlock, wantsRow, func(*runBlock, int, *encodedRun) bool { return true }, yield)
}

// scanBackwardFiltered calls yield for each run with Num <= from, newest first. yield must not modify the runs.
//
// A run in a compact block is decoded and visited only if it passes three filters: wantsBlock, wantsRow and mayPass.
// In-memory runs are not filtered.
func (h *runHistory) scanBackwardFiltered(
	from uint64, wantsBlock func(*runBlock) bool, wantsRow func(encodedRunRef) bool,
	mayPass func(*runBlock, int, *encodedRun) bool,
	yield func(*run) bool,
) {
	unpacked := h.unpacked.Iter()
	var hasNext bool
	switch {
	case !unpacked.Seek(from):
		hasNext = unpacked.Last()
	case unpacked.Key() > from:
		hasNext = unpacked.Prev()
	default:
		hasNext = true
	}
	proceed := true
	yieldUnpackedDownTo := func(num uint64) bool {
		for ; hasNext && proceed && unpacked.Key() >= num; hasNext = unpacked.Prev() {
			proceed = yield(unpacked.Value())
		}
		return proceed
	}
	h.blocks.Descend(from, func(_ uint64, b *runBlock) bool {
		if !yieldUnpackedDownTo(b.first+h.runsPerBlock) || !wantsBlock(b) {
			return proceed
		}
		wanted := func(ref encodedRunRef) bool { return b.first+uint64(ref.numOffset) <= from && wantsRow(ref) }
		return b.eachEncodedRunReverse(wanted, func(i int, row *encodedRun) bool {
			if mayPass(b, i, row) {
				proceed = yieldUnpackedDownTo(b.runNumber(i)) && yield(b.decodeRun(i, row))
			}
			return proceed
		})
	})
	yieldUnpackedDownTo(0)
}

// scanByEndTime calls yield for each finished run in order of end time. If onlyWithOutput is true, it skips runs
// without output. The runs are for reading only.
func (h *runHistory) scanByEndTime(onlyWithOutput bool, yield func(*run) bool) {
	less := func(a, b *run) bool { return a.endTimeIndexKey().less(b.endTimeIndexKey()) }
	queue := btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
	enqueue := func(r *run) bool {
		if !onlyWithOutput || r.outputSize() > 0 {
			queue.Set(r)
		}
		return true
	}
	proceed := true
	flush := func(until *endTimeIndexKey) {
		for proceed {
			r, ok := queue.Min()
			if !ok || (until != nil && !r.endTimeIndexKey().less(*until)) {
				return
			}
			queue.PopMin()
			proceed = yield(r)
		}
	}
	h.byEnd.Scan(func(key endTimeIndexKey) bool {
		flush(&key)
		if !proceed {
			return false
		}
		if key.unpacked {
			r, _ := h.unpacked.Get(key.num)
			return enqueue(r)
		}
		b, _ := h.blocks.Get(key.num)
		return b.eachRunReverse(func(ref encodedRunRef) bool {
			return !onlyWithOutput || ref.flags&rowHasOutput != 0
		}, enqueue)
	})
	flush(nil)
}

// scanListedRunsBackward calls yield for the runs listed in nums, newest first. nums must be sorted, and yield must not
// modify the runs. wantsBlock and wantsRow filter the runs in compact blocks. In-memory runs are not filtered.
func (h *runHistory) scanListedRunsBackward(
	nums []uint64, wantsBlock func(*runBlock) bool, wantsRow func(encodedRunRef) bool, yield func(*run) bool,
) {
	var b *runBlock
	wanted := false
	for pos := len(nums) - 1; pos >= 0; pos-- {
		num := nums[pos]
		if b == nil || b.first != h.firstRunNumberOfBlock(num) {
			b, _ = h.blocks.Get(h.firstRunNumberOfBlock(num))
			wanted = b != nil && wantsBlock(b)
			// The block is full, so none of its runs is unpacked and all of them can be skipped.
			if b != nil && !wanted && b.liveRows == int(h.runsPerBlock) {
				from := max(0, pos-b.liveRows)
				skipped, _ := slices.BinarySearch(nums[from:pos], b.first)
				pos = from + skipped
				continue
			}
		}
		i, packed := 0, false
		if b != nil {
			i, packed = b.findEncodedRun(num)
		}
		if packed && wanted && wantsRow(b.rows[i]) && !yield(b.readRun(i)) {
			return
		}
		if packed {
			continue
		}
		if r, ok := h.unpacked.Get(num); ok && !yield(r) {
			return
		}
	}
}

// eachRunInTickRange calls yield, newest first, for each run in nums whose scheduled time (tick) is between minTick and
// maxTick, inclusive.
func (h *runHistory) eachRunInTickRange(nums []uint64, minTick, maxTick int64, yield func(*run) bool) {
	wantsBlock := func(b *runBlock) bool { return b.ticks.overlaps(minTick, maxTick) || minTick <= 0 }
	h.scanListedRunsBackward(nums, wantsBlock, func(encodedRunRef) bool { return true }, func(r *run) bool {
		return r.Tick < minTick || r.Tick > maxTick || yield(r)
	})
}

// hasOutput reports whether a run has output in the output store. It never reads the run from disk.
func (h *runHistory) hasOutput(num uint64) bool {
	if b, i, packed := h.findEncodedRun(num); packed {
		return b.rows[i].flags&rowHasOutput != 0
	}
	r, ok := h.unpacked.Get(num)
	return ok && r.outputSize() > 0
}
