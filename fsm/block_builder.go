package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/storage/spill"
)

// A runBlock stores finished runs on disk, one encoded row per run (see block.go). Blocks are immutable, so adding runs
// to a block means building a new one that replaces it.
//
// Rows refer to strings, such as machine names, by their index in a table of symbols. A row also holds the run's
// targets, unless the run is large. A large run's targets are stored separately, and the block only points to them.

// buildRunBlock builds a block from the runs that remain in oldBlock, plus newRuns. The block's range of run numbers
// begins at firstNum. oldBlock may be nil. newRuns must be sorted by number.
func (h *runHistory) buildRunBlock(firstNum uint64, oldBlock *runBlock, newRuns []*run) *runBlock {
	bb := newBlockBuilder(firstNum, oldBlock)
	addNewRunsBefore := func(num uint64) {
		for len(newRuns) > 0 && newRuns[0].Num < num {
			h.encodeRunIntoBlock(bb, newRuns[0])
			newRuns = newRuns[1:]
		}
	}

	// Merge the old rows and the new runs in order of run number. Old rows are copied without being decoded into runs.
	if oldBlock != nil {
		oldBlock.eachEncodedRun(func(i int, row *encodedRun) bool {
			addNewRunsBefore(oldBlock.runNumber(i))
			ref := oldBlock.rows[i]
			bb.data = row.appendWithRemappedSymbols(bb.data, oldBlock.symbols, h.symbols)
			bb.addEncodedRun(ref.numOffset, ref.flags, row.targetCount, oldBlock.separatelyStoredTargetsAt(i))
			return true
		})
	}
	addNewRunsBefore(math.MaxUint64) // all that are left

	return bb.finish(h.spillFile, h.symbols.list, oldBlock)
}

// encodeRunIntoBlock encodes r, and adds it to the block that bb is building.
func (h *runHistory) encodeRunIntoBlock(bb *blockBuilder, r *run) {
	bb.data = appendEncodedRun(bb.data, r, h.symbols)

	// r.packed holds the targets in compact form, or is nil. A large run's are spilled to disk, and stay there.
	var largeTargets *encodedTargets
	if r.packed != nil && r.packed.spilled != nil {
		largeTargets = r.packed
	} else if r.numTargets() > 0 {
		bb.data = appendEncodedTargets(bb.data, r, h.symbols)
	}
	bb.addRunAndUpdateSummary(r, largeTargets)
}

// blockBuilder builds a runBlock from encoded runs, which must be added in order of run number. To add a run,
// append its encoding to data, and then call addRunAndUpdateSummary or addEncodedRun.
type blockBuilder struct {
	runBlock
	// data holds the encoded runs until finish writes them to disk.
	data []byte
	// targetCount is the number of targets in all added runs. It determines the size of the Bloom filter.
	targetCount int
}

// newBlockBuilder returns a builder for a block whose range of run numbers begins at firstNum. old is the block that
// the new one replaces, or nil.
func newBlockBuilder(firstNum uint64, old *runBlock) *blockBuilder {
	const initialDataBytes = 8 << 10
	bb := &blockBuilder{
		runBlock: runBlock{
			first:          firstNum,
			minEndedMillis: math.MaxInt64,
			claimed:        emptyRange, // the runs' creation times
			ticks:          emptyRange, // their scheduled times
			launches:       emptyRange, // their launch IDs
		},
		data: make([]byte, 0, initialDataBytes),
	}
	// Inherit the old block's summary, which lets a search skip the block without reading it.
	if old != nil {
		bb.minEndedMillis = old.minEndedMillis
		bb.maxActiveUntilMillis = old.maxActiveUntilMillis
		bb.claimed = old.claimed
		bb.ticks = old.ticks
		bb.launches = old.launches
	}
	return bb
}

// addRunAndUpdateSummary adds a row for r to the block, and updates the block's summary. The caller must first append
// the encoded run to bb.data. largeTargets is nil unless the run has so many targets that they are stored separately.
func (bb *blockBuilder) addRunAndUpdateSummary(r *run, largeTargets *encodedTargets) {
	numOffset := uint8(r.Num - bb.first) // a block's range is small enough for one byte
	bb.addEncodedRun(numOffset, runFilterFlags(r), r.Counts.Total(), largeTargets)

	bb.minEndedMillis = min(bb.minEndedMillis, r.EndedMillis)
	bb.maxActiveUntilMillis = max(bb.maxActiveUntilMillis, r.ActiveUntilMillis())
	bb.claimed.add(r.ClaimedMillis)
	if r.Tick != 0 { // a manual run has no scheduled time
		bb.ticks.add(r.Tick)
	}
	for _, batch := range r.Batches {
		bb.launches.add(int64(batch.Launch))
	}
}

// addEncodedRun adds a row for one run. The caller must already have appended the encoded run to bb.data. The block's
// summary is not updated. largeTargets is nil unless the run has many targets.
func (bb *blockBuilder) addEncodedRun(numOffset, flags uint8, targetCount int, largeTargets *encodedTargets) {
	if largeTargets != nil {
		// bb.largeTargets is indexed by row, so pad it with nil up to this row.
		padding := len(bb.rows) - len(bb.largeTargets)
		bb.largeTargets = append(bb.largeTargets, make([]*encodedTargets, padding)...)
		bb.largeTargets = append(bb.largeTargets, largeTargets)
	}

	start := bb.encodedRunOffset(len(bb.rows)) // where the previous row ends
	bb.rows = append(bb.rows, encodedRunRef{
		endOffset: uint32(len(bb.data)),
		checksum:  spill.RangeChecksum(bb.data[start:]),
		numOffset: numOffset,
		flags:     flags,
	})
	bb.targetCount += targetCount
}

// finish writes the encoded runs to file, and returns the completed block. symbols is the string table that the runs
// were encoded with. old is the block that the new one replaces, or nil.
func (bb *blockBuilder) finish(file *spill.File, symbols []hashedSymbol, old *runBlock) *runBlock {
	b := bb.runBlock
	b.rows = slices.Clone(b.rows) // drop the spare capacity
	b.liveRows = len(b.rows)
	b.spilled = file.Put(bb.data)
	b.symbols = symbols
	bb.fillMachineFilter(&b, old)
	return &b
}

// fillMachineFilter builds the Bloom filter b.machines, which covers the machines of every run in the block. b must be
// the block that this builder has just built.
func (bb *blockBuilder) fillMachineFilter(b, old *runBlock) {
	// Start from the old block's filter if it has the same size. That saves reading its large runs from disk.
	b.machines = newBloomFilter(bb.targetCount)
	reusedFilter := old != nil && len(old.machines) == len(b.machines)
	if reusedFilter {
		copy(b.machines, old.machines)
	}

	for i, ref := range b.rows {
		var row encodedRun
		row.parse(bb.data[b.encodedRunOffset(i):ref.endOffset])
		symbols := b.symbols
		if large := b.separatelyStoredTargetsAt(i); large != nil {
			if reusedFilter && slices.Contains(old.largeTargets, large) {
				continue // the old filter already has these machines
			}
			row.targets = large.bytes()
			symbols = large.symbols
		}

		// The encoded targets begin with the column of machine names. Its values are indexes into symbols.
		var names column.Column
		if _, ok := names.Read(row.targets, row.targetCount); ok {
			names.CountValues(row.targetCount, func(index uint64, _ int) { b.machines.add(symbols[index].hash) })
		}
	}
}
