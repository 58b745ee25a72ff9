package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/spill"
)

// The history keeps each run in one of two forms. A run that is likely to change is unpacked: an ordinary struct in
// memory. Some time after it finishes, a sweep packs it: the run is encoded compactly, and stored on disk in a block
// with its neighbors (see history_sweep.go). A late result or a kill unpacks the run again. Inside a block, a
// packed run is called a row or an encoded run.
//
// Each node packs at its own pace, so no command result, event or snapshot may depend on whether a run is packed.
// TestRandomSimulations checks this with replicas that pack immediately, late and never.

// runHistory holds all runs, either in memory (unpacked) or in compact blocks on disk (packed).
//
// Reading a packed run returns a copy, so all changes must go through state.mutableRun.
type runHistory struct {
	runPackingConfig
	count int
	// unpacked holds the runs that are in memory, by run number.
	unpacked orderedMap[uint64, *run]
	// blocks holds the blocks of packed runs, by the first run number of their range.
	blocks orderedMap[uint64, *runBlock]
	byID   runIDIndex
	// byEnd sorts the blocks and the finished unpacked runs by end time.
	byEnd orderedSet[endTimeIndexKey]
	// byLaunch maps the launch IDs of unpacked runs to their run numbers.
	byLaunch   orderedMap[int64, uint64]
	highestNum uint64

	// The remaining fields are for packing. Views don't use them.

	// symbols is the table of strings that newly packed runs share.
	symbols *stringTable
	// pendingWeight is the memory cost of the runs that finished or were unpacked since the last sweep began.
	pendingWeight int
	// pendingInEntry counts the runs that finished or were unpacked in the current log entry.
	pendingInEntry int
	// sweepCursor is the run number at which the sweep continues, or 0 if no sweep is in progress.
	sweepCursor uint64
}

// runPackingConfig controls when and how finished runs are packed. Only tests use values other than
// defaultRunPackingConfig.
type runPackingConfig struct {
	// spillFile is the temporary file that stores the blocks.
	spillFile *spill.File
	// runsPerBlock is how many consecutive run numbers one block covers. It is at most 128.
	runsPerBlock uint64
	// minLargeTargets is the number of targets from which a run's targets are stored separately from the run.
	minLargeTargets uint32
	// sweepThreshold is the memory cost of finished runs at which packing begins (see unpackedRunWeight).
	sweepThreshold int
	// eager makes the history pack all finished runs at once, even those that are read often.
	eager bool
}

// unpackedRunWeight estimates the fixed memory cost of a run, relative to the cost of one target. A run without any
// targets takes about as much memory as this many targets.
const unpackedRunWeight = 128

// defaultRunPackingConfig returns the production settings for packing finished runs into blocks. With these settings,
// packing begins after about 500 small runs, or after 16 runs of 4,000 machines each.
func defaultRunPackingConfig(file *spill.File) runPackingConfig {
	return runPackingConfig{spillFile: file, runsPerBlock: 128, minLargeTargets: 16, sweepThreshold: 64 << 10}
}

// endTimeIndexKey is a key in the index that sorts finished runs by end time. It refers either to one run in memory, or
// to a block of runs on disk. A block sorts just before the earliest of its runs.
type endTimeIndexKey struct {
	millis   int64  // the run's end time, or the earliest end time in the block
	num      uint64 // the run's number, or the first run number of the block's range
	unpacked bool   // true for a run, false for a block
}

func (a endTimeIndexKey) less(b endTimeIndexKey) bool {
	if a.millis != b.millis {
		return a.millis < b.millis
	}
	if a.num != b.num {
		return a.num < b.num
	}
	return !a.unpacked && b.unpacked
}

func (r *run) endTimeIndexKey() endTimeIndexKey {
	return endTimeIndexKey{millis: r.EndedMillis, num: r.Num, unpacked: true}
}

func (b *runBlock) endTimeIndexKey() endTimeIndexKey {
	return endTimeIndexKey{millis: b.minEndedMillis, num: b.first, unpacked: false}
}

func newRunHistory(p runPackingConfig) runHistory {
	return runHistory{
		runPackingConfig: p,
		unpacked:         newOrderedMap[uint64, *run](),
		blocks:           newOrderedMap[uint64, *runBlock](),
		byID:             runIDIndex{newOrderedMap[uint16, []uint64]()},
		byEnd:            newOrderedSet(endTimeIndexKey.less),
		byLaunch:         newOrderedMap[int64, uint64](),
		symbols:          newStringTable(),
	}
}

// clone returns a read-only copy of the history in O(1).
func (h *runHistory) clone() runHistory {
	c := *h
	c.unpacked = copyMap(h.unpacked)
	c.blocks = copyMap(h.blocks)
	c.byID.orderedMap = copyMap(h.byID.orderedMap)
	c.byEnd = copySet(h.byEnd)
	c.byLaunch = copyMap(h.byLaunch)
	c.symbols = nil
	return c
}

// Len returns the number of runs.
func (h *runHistory) Len() int { return h.count }

func (h *runHistory) firstRunNumberOfBlock(num uint64) uint64 { return num - num%h.runsPerBlock }

// findEncodedRun returns the block that stores the run with the given number, and the run's index in that block.
func (h *runHistory) findEncodedRun(num uint64) (b *runBlock, i int, ok bool) {
	b, ok = h.blocks.Get(h.firstRunNumberOfBlock(num))
	if ok {
		i, ok = b.findEncodedRun(num)
	}
	return b, i, ok
}

// Get returns the run with the given number. The caller must not modify the run. Reading a packed run panics if
// the disk fails.
func (h *runHistory) Get(num uint64) (*run, bool) {
	if r, ok := h.unpacked.Get(num); ok {
		return r, true
	}
	b, i, ok := h.findEncodedRun(num)
	if !ok {
		return nil, false
	}
	return b.readRun(i), true
}

// has reports whether the run with the given number exists, without decoding it.
func (h *runHistory) has(num uint64) bool {
	if _, ok := h.unpacked.Get(num); ok {
		return true
	}
	_, _, ok := h.findEncodedRun(num)
	return ok
}

// findByLaunch returns the run that made the launch with the given ID, or nil. The caller must not modify the run.
func (h *runHistory) findByLaunch(id model.LaunchID) (found *run) {
	if num, ok := h.byLaunch.Get(int64(id)); ok {
		found, _ = h.unpacked.Get(num)
		return found
	}

	// Packed runs are not in byLaunch, so search the blocks. This is rare: only the wrapper of a run that ended long
	// ago asks for such a launch.
	isWantedLaunch := func(batch model.RunBatch) bool { return batch.Launch == id }
	h.blocks.Reverse(func(_ uint64, b *runBlock) bool {
		mayHaveLaunch := b.launches.overlaps(int64(id), int64(id)) // b.launches is the range of its launch IDs
		if !mayHaveLaunch {
			return true
		}
		return b.eachRunReverse(anyRow, func(r *run) bool {
			if slices.ContainsFunc(r.Batches, isWantedLaunch) {
				found = r
			}
			return found == nil
		})
	})
	return found
}

// add inserts a run that is not in the history yet.
func (h *runHistory) add(r *run) {
	h.count++
	h.highestNum = max(h.highestNum, r.Num)
	h.byID.add(r)
	h.addInMemoryRun(r)
}

func (h *runHistory) addInMemoryRun(r *run) {
	h.unpacked.Set(r.Num, r)
	for _, b := range r.Batches {
		h.byLaunch.Set(int64(b.Launch), r.Num)
	}
	if r.State.Final() {
		h.indexFinishedRun(r)
	}
}

// indexFinishedRun adds a finished run to the end-time index and to the packing backlog.
func (h *runHistory) indexFinishedRun(r *run) {
	h.byEnd.Set(r.endTimeIndexKey())
	h.addToPackingBacklog(r)
}

// addToPackingBacklog adds the estimated memory use of a finished run to the backlog. When the backlog reaches
// sweepThreshold, the history begins to pack finished runs into blocks.
func (h *runHistory) addToPackingBacklog(r *run) {
	h.pendingWeight += unpackedRunWeight + int(r.numTargets())
	h.pendingInEntry++
}

// getMutableRun returns the run with the given number, or nil if there is none. The caller may modify the run.
//
// The gen argument must be the state's current copy-on-write generation, which changes whenever a view of the state is
// created.
func (h *runHistory) getMutableRun(num, gen uint64) *run {
	r, isUnpacked := h.unpacked.Get(num)
	if isUnpacked && r.gen == gen {
		return r
	}

	// A view may share a run from an earlier generation, so copy the run.
	if isUnpacked {
		c := *r
		c.gen = gen
		c.pages = slices.Clone(r.pages) // the pages of targets stay shared until they are modified
		h.unpacked.Set(num, &c)
		// Even an unpacked run can keep its targets in compact form. The caller may expand them, which costs memory.
		if hasCompactTargets := r.packed != nil; hasCompactTargets {
			h.addToPackingBacklog(r)
		}
		return &c
	}

	// Unpack the run: move it from its block into memory.
	b, i, ok := h.findEncodedRun(num)
	if !ok {
		return nil
	}
	r = b.readRun(i)
	r.gen = gen
	h.replaceBlock(b, b.withoutRunAt(i))
	h.addInMemoryRun(r)
	return r
}

// remove deletes a run from the history.
func (h *runHistory) remove(r *run) {
	h.count--
	h.byID.remove(r)
	b, i, packed := h.findEncodedRun(r.Num)
	switch {
	case !packed:
		h.removeInMemoryRun(r)
	case b.liveRows > 1 && b.liveRows <= len(b.rows)/8:
		// Removed rows keep their space in a block. At most an eighth of the rows are left, so rebuild it from those.
		var noNewRuns []*run
		h.replaceBlock(b, h.buildRunBlock(b.first, b.withoutRunAt(i), noNewRuns))
	default:
		h.replaceBlock(b, b.withoutRunAt(i))
	}
}

func (h *runHistory) removeInMemoryRun(r *run) {
	h.unpacked.Delete(r.Num)
	h.byEnd.Delete(r.endTimeIndexKey())
	for _, b := range r.Batches {
		h.byLaunch.Delete(int64(b.Launch))
	}
}

// replaceBlock stores newBlock in place of oldBlock, which may be nil. If newBlock has no runs left, the block is
// deleted instead.
func (h *runHistory) replaceBlock(oldBlock, newBlock *runBlock) {
	if newBlock.liveRows == 0 {
		if oldBlock != nil {
			h.byEnd.Delete(oldBlock.endTimeIndexKey())
		}
		h.blocks.Delete(newBlock.first)
		return
	}

	h.blocks.Set(newBlock.first, newBlock)
	switch {
	case oldBlock == nil:
		h.byEnd.Set(newBlock.endTimeIndexKey())
	case oldBlock.endTimeIndexKey() != newBlock.endTimeIndexKey():
		h.byEnd.Delete(oldBlock.endTimeIndexKey())
		h.byEnd.Set(newBlock.endTimeIndexKey())
	}
}
