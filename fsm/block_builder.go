package fsm

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/spill"
)

// A runBlock stores finished runs on disk, one encoded row per run (see block.go). Blocks are immutable, so adding runs
// to a block means building a new one that replaces it.

// buildRunBlock builds a block from the runs that remain in oldBlock, plus newRuns. oldBlock may be nil. newRuns must
// be sorted by number.
func (h *runHistory) buildRunBlock(first uint64, oldBlock *runBlock, newRuns []*run) *runBlock {
	bb := newBlockBuilder(first, oldBlock)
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
	addNewRunsBefore(math.MaxUint64)

	return bb.finish(h.spillFile, h.symbols.list, oldBlock)
}

// encodeRunIntoBlock encodes r, and adds it to the block that bb is building.
func (h *runHistory) encodeRunIntoBlock(bb *blockBuilder, r *run) {
	bb.data = appendEncodedRun(bb.data, r, h.symbols)

	// A large run already has its targets on disk, and they stay there. Other runs store their targets in the row.
	var large *encodedTargets
	if r.packed != nil && r.packed.spilled != nil {
		large = r.packed
	} else if r.numTargets() > 0 {
		bb.data = appendEncodedTargets(bb.data, r, h.symbols)
	}
	bb.addRunAndUpdateSummary(r, large)
}

// blockBuilder builds a runBlock from encoded runs, which must be added in order of run number.
type blockBuilder struct {
	runBlock
	// data holds the encoded runs until finish writes them to disk.
	data []byte
	// targetCount is the number of targets in all added runs. It determines the size of the Bloom filter.
	targetCount int
}

// newBlockBuilder returns a builder for a block of runs that begins at the given run number. If the new block replaces
// an existing block, pass the existing one as the old argument. Otherwise pass nil.
func newBlockBuilder(first uint64, old *runBlock) *blockBuilder {
	bb := &blockBuilder{
		runBlock: runBlock{
			first: first, minEndedMillis: math.MaxInt64, claimed: emptyRange, ticks: emptyRange, launches: emptyRange,
		},
		data: make([]byte, 0, 8<<10),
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

// addRunAndUpdateSummary adds r to the block, and to the summary that lets searches skip the block. The caller must
// have just appended r's encoding to bb.data.
func (bb *blockBuilder) addRunAndUpdateSummary(r *run, large *encodedTargets) {
	bb.addEncodedRun(uint8(r.Num-bb.first), runFilterFlags(r), r.Counts.Total(), large)

	bb.minEndedMillis = min(bb.minEndedMillis, r.EndedMillis)
	bb.maxActiveUntilMillis = max(bb.maxActiveUntilMillis, r.ActiveUntilMillis())
	bb.claimed.add(r.ClaimedMillis)
	if r.Tick != 0 {
		bb.ticks.add(r.Tick)
	}
	for _, batch := range r.Batches {
		bb.launches.add(int64(batch.Launch))
	}
}

// addEncodedRun adds a row for a run. The caller must have just appended the encoded run to bb.data. The large argument
// is nil unless the run's targets are stored separately.
func (bb *blockBuilder) addEncodedRun(numOffset, flags uint8, targetCount int, large *encodedTargets) {
	if large != nil {
		// largeTargets is indexed by row, so pad it with nil up to this row.
		padding := len(bb.rows) - len(bb.largeTargets)
		bb.largeTargets = append(bb.largeTargets, make([]*encodedTargets, padding)...)
		bb.largeTargets = append(bb.largeTargets, large)
	}

	start := bb.encodedRunOffset(len(bb.rows))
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
	b.rows = slices.Clone(b.rows)
	b.liveRows = len(b.rows)
	b.spilled = file.Put(bb.data)
	b.symbols = symbols

	// Fill the Bloom filter with the machines of all runs. Start from the old block's filter if it has the same size.
	b.machines = newBloomFilter(bb.targetCount)
	reusedFilter := old != nil && len(old.machines) == len(b.machines)
	if reusedFilter {
		copy(b.machines, old.machines)
	}
	for i, ref := range b.rows {
		var row encodedRun
		row.parse(bb.data[b.encodedRunOffset(i):ref.endOffset])
		hostSymbols := symbols
		if large := b.separatelyStoredTargetsAt(i); large != nil {
			if reusedFilter && slices.Contains(old.largeTargets, large) {
				continue // the old filter already has these machines
			}
			row.targets = large.bytes()
			hostSymbols = large.symbols
		}

		// The encoded targets begin with the column of machine names.
		var hosts column.Column
		if _, ok := hosts.Read(row.targets, row.targetCount); ok {
			hosts.CountValues(row.targetCount, func(host uint64, _ int) { b.machines.add(hostSymbols[host].hash) })
		}
	}
	return &b
}
