package fsm

import (
	"math"
	"slices"

	"github.com/tidwall/btree"
)

// The history keeps some runs in memory (unpacked), and the others in blocks on disk (packed). A scan merges both kinds
// into one sequence. Reading packed runs is slow, so most scans take filters that reject them without a read:
//
//   - wantsBlock sees the summary of a block, and can reject all of its runs.
//   - wantsRow sees the state and flags of one run (a row) in a block.
//
// The filters only save work. They don't apply to runs in memory, so yield must still check each run.

// anyBlock is the filter that accepts every block of runs.
func anyBlock(*runBlock) bool { return true }

// anyRow is the filter that accepts every run in a block.
func anyRow(encodedRunRef) bool { return true }

// Scan calls yield for every run, oldest first. yield must not modify the runs or the history.
func (h *runHistory) Scan(yield func(*run) bool) {
	h.scanWithoutDecoding(yield, func(b *runBlock, i int, row *encodedRun) bool { return yield(b.decodeRun(i, row)) })
}

// scanWithoutDecoding visits every run, oldest first. It calls yieldUnpacked for each run in memory. It calls yieldRow
// for each run on disk, and leaves that run encoded.
func (h *runHistory) scanWithoutDecoding(
	yieldUnpacked func(*run) bool, yieldRow func(*runBlock, int, *encodedRun) bool,
) {
	unpacked := h.unpacked.Iter()
	hasNext := unpacked.First()
	proceed := true // false once a callback has stopped the scan
	yieldUnpackedBefore := func(num uint64) bool {
		for hasNext && proceed && unpacked.Key() < num {
			proceed = yieldUnpacked(unpacked.Value())
			hasNext = unpacked.Next()
		}
		return proceed
	}

	// Before each packed run, yield the unpacked runs that are older.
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
// A run on disk is skipped if wantsBlock or wantsRow rejects it. Runs in memory are never skipped.
func (h *runHistory) scanBackward(
	maxNum uint64, wantsBlock func(*runBlock) bool, wantsRow func(encodedRunRef) bool, yield func(*run) bool,
) {
	anyEncodedRun := func(*runBlock, int, *encodedRun) bool { return true }
	h.scanBackwardFiltered(maxNum, wantsBlock, wantsRow, anyEncodedRun, yield)
}

// scanBackwardFiltered is like scanBackward, but takes one more filter, wantsEncodedRun. That filter is called after a
// run is read from disk and before it is decoded. A rejected run is never decoded.
func (h *runHistory) scanBackwardFiltered(
	maxNum uint64,
	wantsBlock func(*runBlock) bool,
	wantsRow func(encodedRunRef) bool,
	wantsEncodedRun func(*runBlock, int, *encodedRun) bool,
	yield func(*run) bool,
) {
	// Move the iterator to the newest unpacked run whose number is at most maxNum.
	unpacked := h.unpacked.Iter()
	hasNext := unpacked.Seek(maxNum)
	if !hasNext {
		hasNext = unpacked.Last()
	} else if unpacked.Key() > maxNum {
		hasNext = unpacked.Prev()
	}

	proceed := true // false once yield has stopped the scan
	yieldUnpackedDownTo := func(num uint64) bool {
		for hasNext && proceed && unpacked.Key() >= num {
			proceed = yield(unpacked.Value())
			hasNext = unpacked.Prev()
		}
		return proceed
	}

	// Before each block and each packed run, yield the unpacked runs that are newer.
	h.blocks.Descend(maxNum, func(_ uint64, b *runBlock) bool {
		if !yieldUnpackedDownTo(b.first + h.runsPerBlock) {
			return false
		}
		if !wantsBlock(b) {
			return true
		}
		wantsRowInRange := func(ref encodedRunRef) bool {
			return b.first+uint64(ref.numOffset) <= maxNum && wantsRow(ref)
		}
		return b.eachEncodedRunReverse(wantsRowInRange, func(i int, row *encodedRun) bool {
			if wantsEncodedRun(b, i, row) {
				proceed = yieldUnpackedDownTo(b.runNumber(i)) && yield(b.decodeRun(i, row))
			}
			return proceed
		})
	})
	yieldUnpackedDownTo(0)
}

// scanByEndTime calls yield for each finished run in order of end time. If onlyWithOutput is true, it skips runs
// without output. yield must not modify the runs.
func (h *runHistory) scanByEndTime(onlyWithOutput bool, yield func(*run) bool) {
	// The index byEnd has only one key per block, at the block's earliest end time. The block's other runs may have
	// ended much later. So runs first go into a sorted queue, and leave it once the scan has passed their end time.
	less := func(a, b *run) bool { return a.endTimeIndexKey().less(b.endTimeIndexKey()) }
	queue := btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
	enqueue := func(r *run) bool {
		if !onlyWithOutput || r.outputSize() > 0 {
			queue.Set(r)
		}
		return true
	}

	proceed := true // false once yield has stopped the scan
	yieldQueuedBefore := func(limit *endTimeIndexKey) {
		for proceed {
			r, ok := queue.Min()
			if !ok {
				return
			}
			if limit != nil && !r.endTimeIndexKey().less(*limit) {
				return
			}
			queue.PopMin()
			proceed = yield(r)
		}
	}

	wantsRow := func(ref encodedRunRef) bool { return !onlyWithOutput || ref.flags&rowHasOutput != 0 }
	h.byEnd.Scan(func(key endTimeIndexKey) bool {
		yieldQueuedBefore(&key)
		if !proceed {
			return false
		}
		if key.unpacked {
			r, _ := h.unpacked.Get(key.num)
			return enqueue(r)
		}
		b, _ := h.blocks.Get(key.num)
		return b.eachRunReverse(wantsRow, enqueue)
	})
	yieldQueuedBefore(nil) // no limit: yield all remaining runs
}

// scanListedRunsBackward is like scanBackward, but visits only the runs whose numbers are in nums. nums must be sorted.
func (h *runHistory) scanListedRunsBackward(
	nums []uint64, wantsBlock func(*runBlock) bool, wantsRow func(encodedRunRef) bool, yield func(*run) bool,
) {
	var b *runBlock // the block whose range includes the current run number, or nil
	blockWanted := false
	for pos := len(nums) - 1; pos >= 0; pos-- {
		num := nums[pos]
		if b == nil || b.first != h.firstRunNumberOfBlock(num) {
			b, _ = h.blocks.Get(h.firstRunNumberOfBlock(num))
			blockWanted = b != nil && wantsBlock(b)

			// If an unwanted block is full, no run in its range is unpacked. Skip the whole range at once.
			if b != nil && !blockWanted && b.liveRows == int(h.runsPerBlock) {
				searchFrom := max(0, pos-b.liveRows)
				offset, _ := slices.BinarySearch(nums[searchFrom:pos], b.first)
				pos = searchFrom + offset // the oldest listed run in the block
				continue
			}
		}

		if b != nil {
			if i, packed := b.findEncodedRun(num); packed {
				wanted := blockWanted && wantsRow(b.rows[i])
				if wanted && !yield(b.readRun(i)) {
					return
				}
				continue
			}
		}

		r, ok := h.unpacked.Get(num)
		if ok && !yield(r) {
			return
		}
	}
}

// eachRunInTickRange calls yield for the runs in nums, newest first. It visits only runs whose scheduled time is
// between minTick and maxTick, inclusive. nums must be a sorted list of run numbers.
func (h *runHistory) eachRunInTickRange(nums []uint64, minTick, maxTick int64, yield func(*run) bool) {
	// Runs that were not scheduled have the tick 0, which b.ticks leaves out.
	wantsBlock := func(b *runBlock) bool { return b.ticks.overlaps(minTick, maxTick) || minTick <= 0 }
	h.scanListedRunsBackward(nums, wantsBlock, anyRow, func(r *run) bool {
		if r.Tick < minTick || r.Tick > maxTick {
			return true
		}
		return yield(r)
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
