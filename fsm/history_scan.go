package fsm

import (
	"math"
	"slices"

	"github.com/tidwall/btree"
)

// The history keeps some runs in memory (unpacked), and the others in blocks on disk (packed). A block covers the
// runsPerBlock run numbers that start at b.first, but some runs in that range may be unpacked. A packed run is stored
// as an encodedRun, also called a row.
//
// A scan merges both kinds into one sequence. Reading packed runs is slow, so most scans take filters that reject them
// without a read:
//
//   - wantsBlock sees the summary of a block, and can reject all of its runs.
//   - wantsRow sees a row's encodedRunRef, which is in memory and holds the run's state and flags.
//
// The filters only save work. They don't apply to unpacked runs, so yield must still check each run.

// anyBlock is the filter that accepts every block of runs.
func anyBlock(*runBlock) bool { return true }

// anyRow is the filter that accepts every run in a block.
func anyRow(encodedRunRef) bool { return true }

// unpackedCursor iterates over the runs that have not been packed into blocks. A scan of the history uses it to merge
// those runs with the packed ones, in order.
type unpackedCursor struct {
	iter   btree.MapIter[uint64, *run] // at the next run to yield; the key is the run's number
	hasRun bool                        // false once iter has passed the end
}

// yieldUpTo advances the cursor, and calls yield for each run whose number is less than num. If yield returns false,
// yieldUpTo stops and returns false too.
func (c *unpackedCursor) yieldUpTo(num uint64, yield func(*run) bool) bool {
	for c.hasRun && c.iter.Key() < num {
		if !yield(c.iter.Value()) {
			return false
		}
		c.hasRun = c.iter.Next()
	}
	return true
}

// yieldDownTo moves the cursor backward and calls yield for each run, as long as the run's number is at least num. It
// returns false if yield stops the scan.
func (c *unpackedCursor) yieldDownTo(num uint64, yield func(*run) bool) bool {
	for c.hasRun && c.iter.Key() >= num {
		if !yield(c.iter.Value()) {
			return false
		}
		c.hasRun = c.iter.Prev()
	}
	return true
}

// seekAtMost moves to the newest run whose number is at most maxNum.
func (c *unpackedCursor) seekAtMost(maxNum uint64) {
	c.hasRun = c.iter.Seek(maxNum) // finds the first number that is at least maxNum
	if !c.hasRun {
		c.hasRun = c.iter.Last()
	} else if c.iter.Key() > maxNum {
		c.hasRun = c.iter.Prev()
	}
}

// Scan calls yield for every run, oldest first. yield must not modify the runs or the history.
func (h *runHistory) Scan(yield func(*run) bool) {
	h.scanWithoutDecoding(yield, func(b *runBlock, i int, row *encodedRun) bool { return yield(b.decodeRun(i, row)) })
}

// scanWithoutDecoding visits every run, oldest first. Runs that are stored as ordinary structs go to yieldUnpacked.
// Runs that are encoded in a block go to yieldRow, along with the block and their index in it.
func (h *runHistory) scanWithoutDecoding(
	yieldUnpacked func(*run) bool, yieldRow func(*runBlock, int, *encodedRun) bool,
) {
	unpacked := unpackedCursor{iter: treeOfMap(h.unpacked).Iter()}
	unpacked.hasRun = unpacked.iter.First()

	proceed := true // false once a callback has stopped the scan
	h.blocks.Scan(func(_ uint64, b *runBlock) bool {
		proceed = b.eachEncodedRun(func(i int, row *encodedRun) bool {
			// Before each packed run, yield the unpacked runs that are older.
			return unpacked.yieldUpTo(b.runNumber(i), yieldUnpacked) && yieldRow(b, i, row)
		})
		return proceed
	})
	if proceed {
		unpacked.yieldUpTo(math.MaxUint64, yieldUnpacked)
	}
}

// scanBackward calls yield for the runs with numbers up to maxNum, newest first. yield must not modify the runs.
//
// wantsBlock and wantsRow filter only the runs that are stored in blocks. Such a run is skipped if either function
// returns false.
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
	unpacked := unpackedCursor{iter: treeOfMap(h.unpacked).Iter()}
	unpacked.seekAtMost(maxNum)

	// scanBlock returns false if yield stops the scan.
	scanBlock := func(b *runBlock) bool {
		// Before each block and each packed run, yield the unpacked runs that are newer.
		if !unpacked.yieldDownTo(b.first+h.runsPerBlock, yield) {
			return false
		}
		if !wantsBlock(b) {
			return true
		}
		wantsRowInRange := func(ref encodedRunRef) bool {
			num := b.first + uint64(ref.numOffset)
			return num <= maxNum && wantsRow(ref)
		}
		return b.eachEncodedRunReverse(wantsRowInRange, func(i int, row *encodedRun) bool {
			if !wantsEncodedRun(b, i, row) {
				return true
			}
			return unpacked.yieldDownTo(b.runNumber(i), yield) && yield(b.decodeRun(i, row))
		})
	}

	proceed := true
	h.blocks.Descend(maxNum, func(_ uint64, b *runBlock) bool {
		proceed = scanBlock(b)
		return proceed
	})
	if proceed {
		unpacked.yieldDownTo(0, yield)
	}
}

// scanByEndTime calls yield for each finished run in order of end time. If onlyWithOutput is true, it skips runs
// without output. yield must not modify the runs.
func (h *runHistory) scanByEndTime(onlyWithOutput bool, yield func(*run) bool) {
	// The index byEnd has only one key per block, at the block's earliest end time. The block's other runs may have
	// ended much later. So runs first go into a sorted queue, and leave it once the scan has passed their end time.
	less := func(a, b *run) bool { return a.endTimeIndexKey().less(b.endTimeIndexKey()) }
	queue := newOrderedSet(less)
	enqueue := func(r *run) bool {
		if !onlyWithOutput || r.outputSize() > 0 {
			queue.Set(r)
		}
		return true
	}

	wantsRow := func(ref encodedRunRef) bool { return !onlyWithOutput || ref.flags&rowHasOutput != 0 }

	proceed := true // false once yield has stopped the scan
	h.byEnd.Scan(func(key endTimeIndexKey) bool {
		proceed = yieldQueuedRunsBefore(queue, &key, yield)
		if !proceed {
			return false
		}
		if key.unpacked { // the key stands for one run, not for a block
			r, _ := h.unpacked.Get(key.num)
			return enqueue(r)
		}
		b, _ := h.blocks.Get(key.num)
		return b.eachRunReverse(wantsRow, enqueue)
	})
	if proceed {
		yieldQueuedRunsBefore(queue, nil, yield) // no limit: yield all remaining runs
	}
}

// yieldQueuedRunsBefore pops runs from the queue in order, and passes each one to yield. It stops before the first run
// whose key is at or past the limit. A nil limit drains the whole queue. It returns false if yield stopped the
// iteration.
func yieldQueuedRunsBefore(queue orderedSet[*run], limit *endTimeIndexKey, yield func(*run) bool) bool {
	for {
		r, ok := queue.Min()
		if !ok {
			return true
		}
		if limit != nil && !r.endTimeIndexKey().less(*limit) {
			return true
		}
		queue.PopMin()
		if !yield(r) {
			return false
		}
	}
}

// scanListedRunsBackward is like scanBackward, but visits only the runs whose numbers are in nums. nums must be sorted.
func (h *runHistory) scanListedRunsBackward(
	nums []uint64, wantsBlock func(*runBlock) bool, wantsRow func(encodedRunRef) bool, yield func(*run) bool,
) {
	var b *runBlock // the block whose range includes the current run number, or nil
	blockWanted := false
	for len(nums) > 0 {
		num := nums[len(nums)-1]
		nums = nums[:len(nums)-1]

		if b == nil || b.first != h.firstRunNumberOfBlock(num) {
			b, _ = h.blocks.Get(h.firstRunNumberOfBlock(num))
			blockWanted = b != nil && wantsBlock(b)

			// If an unwanted block is full, no run in its range is unpacked. Skip the whole range at once.
			if b != nil && !blockWanted && b.liveRows == int(h.runsPerBlock) {
				nums = trimNumbersOfFullBlock(nums, b)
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

// trimNumbersOfFullBlock returns nums without the run numbers that fall in block b's range. nums must be sorted and
// must not go beyond that range, so only its end is cut off.
func trimNumbersOfFullBlock(nums []uint64, b *runBlock) []uint64 {
	searchFrom := max(0, len(nums)-b.liveRows) // at most liveRows numbers can be in the range
	offset, _ := slices.BinarySearch(nums[searchFrom:], b.first)
	return nums[:searchFrom+offset]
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
