package fsm

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm/internal/column"
	"github.com/syscollective/saltpeter/internal/spill"
)

// runBlock is an immutable group of finished runs from one range of run numbers. The runs are compactly encoded and
// stored on disk. Memory holds only eight bytes per run, plus a summary that lets searches skip the block without
// reading it.
type runBlock struct {
	first    uint64 // lowest run number in the block's range
	rows     []encodedRunRef
	removed  [2]uint64 // bitmap by row index: runs that were deleted or unpacked
	liveRows int
	spilled  *spill.StoredBytes
	symbols  []hashedSymbol
	// largeTargets holds the targets of runs that have too many to store in their row. It is indexed by row, and ends
	// at the last row that needs it.
	largeTargets []*encodedTargets

	// The remaining fields are the summary. It still includes removed rows.
	minEndedMillis           int64
	maxActiveUntilMillis     int64
	claimed, ticks, launches valueRange
	machines                 bloomFilter
}

// encodedRunRef locates one encoded run within its block. It also holds the fields that searches filter by most often.
type encodedRunRef struct {
	endOffset uint32
	checksum  uint16
	numOffset uint8 // the run's number minus runBlock.first
	flags     uint8 // the run's state in the low four bits, plus the row flags
}

const (
	rowHasOutput = 0x80 >> iota
	rowNotAllOK
	rowKilled
	rowOutputDropped
)

func runFilterFlags(r *run) uint8 {
	return uint8(int(r.State) |
		rowHasOutput*boolToInt(r.outputSize() > 0) |
		rowNotAllOK*boolToInt(r.Counts.NotAllOK()) |
		rowKilled*boolToInt(r.KilledBy != "") |
		rowOutputDropped*boolToInt(r.OutputDropped))
}

func (ref encodedRunRef) state() saltpeter.RunState {
	return saltpeter.RunState(ref.flags % rowOutputDropped)
}

// valueRange is the smallest inclusive range that contains all added values.
type valueRange struct{ lowest, highest int64 }

var emptyRange = valueRange{math.MaxInt64, math.MinInt64}

func (r *valueRange) add(v int64)                 { r.lowest, r.highest = min(r.lowest, v), max(r.highest, v) }
func (r valueRange) overlaps(from, to int64) bool { return r.lowest <= to && r.highest >= from }

// bloomFilter is a Bloom filter of machine names. With 16 bits per machine, its false positive rate is about 1 in 70.
type bloomFilter []uint64

func newBloomFilter(targetCount int) bloomFilter {
	return make(bloomFilter, 1<<bits.Len(uint(min(max(targetCount, 1), 4096)-1)/4))
}

func (f bloomFilter) wordAndBitMask(hash uint64) (*uint64, uint64) {
	return &f[hash>>32&uint64(len(f)-1)], 1<<(hash&63) | 1<<(hash>>6&63)
}

func (f bloomFilter) add(hash uint64) {
	cell, mask := f.wordAndBitMask(hash)
	*cell |= mask
}

func (f bloomFilter) mayContain(hash uint64) bool {
	cell, mask := f.wordAndBitMask(hash)
	return *cell&mask == mask
}

// blockBuilder builds a runBlock from encoded runs, which must be added in order of run number.
type blockBuilder struct {
	runBlock
	data        []byte
	targetCount int
}

// newBlockBuilder returns a builder for a block whose run numbers start at first. If the block replaces an existing
// one, pass that block as old, so that its search summary is inherited.
func newBlockBuilder(first uint64, old *runBlock) *blockBuilder {
	bb := &blockBuilder{
		runBlock: runBlock{
			first: first, minEndedMillis: math.MaxInt64, claimed: emptyRange, ticks: emptyRange, launches: emptyRange,
		},
		data: make([]byte, 0, 8<<10),
	}
	if old != nil {
		bb.minEndedMillis = old.minEndedMillis
		bb.maxActiveUntilMillis = old.maxActiveUntilMillis
		bb.claimed = old.claimed
		bb.ticks = old.ticks
		bb.launches = old.launches
	}
	return bb
}

// addEncodedRun registers the encoded run that the caller has just appended to bb.data.
func (bb *blockBuilder) addEncodedRun(numOffset, flags uint8, targetCount int, large *encodedTargets) {
	if large != nil {
		bb.largeTargets = append(bb.largeTargets, make([]*encodedTargets, len(bb.rows)-len(bb.largeTargets))...)
		bb.largeTargets = append(bb.largeTargets, large)
	}
	bb.rows = append(bb.rows, encodedRunRef{
		endOffset: uint32(len(bb.data)),
		checksum:  spill.RangeChecksum(bb.data[bb.encodedRunOffset(len(bb.rows)):]),
		numOffset: numOffset,
		flags:     flags,
	})
	bb.targetCount += targetCount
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

// finish writes the encoded runs to file, and returns the completed block. symbols is the string table that the runs
// were encoded with. old is the block being replaced, or nil. Its Bloom filter is reused where possible.
func (bb *blockBuilder) finish(file *spill.File, symbols []hashedSymbol, old *runBlock) *runBlock {
	b := bb.runBlock
	b.rows = slices.Clone(b.rows)
	b.liveRows = len(b.rows)
	b.spilled = file.Put(bb.data)
	b.symbols = symbols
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
				continue
			}
			row.targets = large.bytes()
			hostSymbols = large.symbols
		}
		var hosts column.Column
		if _, ok := hosts.Read(row.targets, row.targetCount); ok {
			hosts.CountValues(row.targetCount, func(host uint64, _ int) { b.machines.add(hostSymbols[host].hash) })
		}
	}
	return &b
}

// buildRunBlock builds a block from the runs that remain in oldBlock, plus newRuns. oldBlock may be nil. newRuns must
// be sorted by number.
func (h *runHistory) buildRunBlock(first uint64, oldBlock *runBlock, newRuns []*run) *runBlock {
	bb := newBlockBuilder(first, oldBlock)
	addBefore := func(num uint64) {
		for ; len(newRuns) > 0 && newRuns[0].Num < num; newRuns = newRuns[1:] {
			r := newRuns[0]
			bb.data = appendEncodedRun(bb.data, r, h.symbols)
			if r.packed != nil && r.packed.spilled != nil {
				bb.addRunAndUpdateSummary(r, r.packed)
				continue
			}
			if r.numTargets() > 0 {
				bb.data = appendEncodedTargets(bb.data, r, h.symbols)
			}
			bb.addRunAndUpdateSummary(r, nil)
		}
	}
	if oldBlock != nil {
		oldBlock.eachEncodedRun(func(i int, row *encodedRun) bool {
			addBefore(oldBlock.runNumber(i))
			bb.data = row.appendWithRemappedSymbols(bb.data, oldBlock.symbols, h.symbols)
			bb.addEncodedRun(oldBlock.rows[i].numOffset, oldBlock.rows[i].flags, row.targetCount,
				oldBlock.separatelyStoredTargetsAt(i))
			return true
		})
	}
	addBefore(math.MaxUint64)
	return bb.finish(h.spillFile, h.symbols.list, oldBlock)
}

func (b *runBlock) runNumber(i int) uint64 { return b.first + uint64(b.rows[i].numOffset) }

func (b *runBlock) separatelyStoredTargetsAt(i int) *encodedTargets {
	if i >= len(b.largeTargets) {
		return nil
	}
	return b.largeTargets[i]
}

// findEncodedRun returns the index of the run with the given number, and whether the block still contains that run.
func (b *runBlock) findEncodedRun(num uint64) (int, bool) {
	i, ok := slices.BinarySearchFunc(b.rows, num-b.first, func(ref encodedRunRef, numOffset uint64) int {
		return cmp.Compare(uint64(ref.numOffset), numOffset)
	})
	return i, ok && b.containsRunAt(i)
}

func (b *runBlock) containsRunAt(i int) bool { return b.removed[i/64]>>(i%64)&1 == 0 }

// withoutRunAt returns a copy of the block in which the i-th run is marked as removed.
func (b *runBlock) withoutRunAt(i int) *runBlock {
	c := *b
	c.removed[i/64] |= 1 << (i % 64)
	c.liveRows--
	return &c
}

func (b *runBlock) encodedRunOffset(i int) int {
	if i == 0 {
		return 0
	}
	return int(b.rows[i-1].endOffset)
}

// readRun reads and decodes the block's i-th run.
func (b *runBlock) readRun(i int) *run {
	var row encodedRun
	row.parse(b.spilled.ReadRange(b.encodedRunOffset(i), int(b.rows[i].endOffset), b.rows[i].checksum))
	return b.decodeRun(i, &row)
}

func (b *runBlock) decodeRun(i int, row *encodedRun) *run {
	r := new(run)
	// This process wrote or validated the row, and its checksum matched, so an error here is a bug.
	if err := row.decodeInto(r, b.symbols); err != nil {
		panic(err)
	}
	r.Num = b.runNumber(i)
	r.packed = b.separatelyStoredTargetsAt(i)
	if len(row.targets) > 0 {
		r.packed = &encodedTargets{count: row.targetCount, symbols: b.symbols, inline: row.targets}
	}
	return r
}

// eachEncodedRun calls yield for each run that is still in the block, oldest first, without decoding it. It returns
// false if yield stopped the iteration.
func (b *runBlock) eachEncodedRun(yield func(int, *encodedRun) bool) bool {
	var row encodedRun
	data := b.spilled.Bytes()
	for i, ref := range b.rows {
		if b.containsRunAt(i) && row.parse(data[b.encodedRunOffset(i):ref.endOffset]) && !yield(i, &row) {
			return false
		}
	}
	return true
}

// eachRunReverse calls yield for the block's runs, newest first. If wantsRow is not nil, it filters the runs. The
// result is false if yield stopped the iteration.
func (b *runBlock) eachRunReverse(wantsRow func(encodedRunRef) bool, yield func(*run) bool) bool {
	return b.eachEncodedRunReverse(wantsRow, func(i int, row *encodedRun) bool { return yield(b.decodeRun(i, row)) })
}

// eachEncodedRunReverse calls yield for the block's runs, newest first, without decoding them. wanted is an optional
// filter. The result is false if yield stopped the iteration.
func (b *runBlock) eachEncodedRunReverse(wanted func(encodedRunRef) bool, yield func(int, *encodedRun) bool) bool {
	var data []byte
	var row encodedRun
	for i, ref := range slices.Backward(b.rows) {
		if !b.containsRunAt(i) || (wanted != nil && !wanted(ref)) {
			continue
		}
		if data == nil {
			data = b.spilled.Bytes()
		}
		row.parse(data[b.encodedRunOffset(i):ref.endOffset])
		if !yield(i, &row) {
			return false
		}
	}
	return true
}
