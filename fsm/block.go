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

// block stores inactive runs with consecutive numbers as packed rows. It is immutable. The rows are in the spill file.
// The heap holds only eight bytes per row, and a summary that lets searches skip the block without reading it.
type block struct {
	first    uint64 // lowest run number in the block's range
	rows     []rowRef
	removed  [2]uint64 // bitmap by row index: runs that were deleted or unpacked
	liveRows int
	spilled  *spill.Item
	symbols  []hashedSymbol
	// largeTargets holds, by row index, the targets of runs that have too many to store in the row. It ends at the last
	// such row.
	largeTargets []*packedTargets

	// The remaining fields are the summary. It still includes removed rows.
	minEndedMillis           int64
	claimed, ticks, launches valueRange
	machines                 bloomFilter
}

// rowRef locates a row within its block, and holds the fields that searches filter by most often.
type rowRef struct {
	endOffset uint32
	checksum  uint16
	numOffset uint8 // the run's number minus block.first
	flags     uint8 // the run's state in the low four bits, plus the row flags
}

const (
	rowHasOutput = 0x80 >> iota
	rowNotAllOK
	rowKilled
	rowOutputDropped
)

func rowFlagsOf(r *run) uint8 {
	return uint8(int(r.State) |
		rowHasOutput*boolToInt(r.outputSize() > 0) |
		rowNotAllOK*boolToInt(r.Counts.NotAllOK()) |
		rowKilled*boolToInt(r.KilledBy != "") |
		rowOutputDropped*boolToInt(r.OutputDropped))
}

func (ref rowRef) state() saltpeter.RunState {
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

func (f bloomFilter) cellAndMask(hash uint64) (*uint64, uint64) {
	return &f[hash>>32&uint64(len(f)-1)], 1<<(hash&63) | 1<<(hash>>6&63)
}

func (f bloomFilter) add(hash uint64) {
	cell, mask := f.cellAndMask(hash)
	*cell |= mask
}

func (f bloomFilter) mayContain(hash uint64) bool {
	cell, mask := f.cellAndMask(hash)
	return *cell&mask == mask
}

// blockBuilder collects the rows of a new block, in order of run number.
type blockBuilder struct {
	block
	data        []byte
	targetCount int
}

// newBlockBuilder starts a block. If old is not nil, the new block replaces it and inherits its summary.
func newBlockBuilder(first uint64, old *block) *blockBuilder {
	bb := &blockBuilder{
		block: block{
			first: first, minEndedMillis: math.MaxInt64, claimed: emptyRange, ticks: emptyRange, launches: emptyRange,
		},
		data: make([]byte, 0, 8<<10),
	}
	if old != nil {
		bb.minEndedMillis = old.minEndedMillis
		bb.claimed = old.claimed
		bb.ticks = old.ticks
		bb.launches = old.launches
	}
	return bb
}

// addRow registers the row that the caller has just appended to data.
func (bb *blockBuilder) addRow(numOffset, flags uint8, targetCount int, large *packedTargets) {
	if large != nil {
		bb.largeTargets = append(bb.largeTargets, make([]*packedTargets, len(bb.rows)-len(bb.largeTargets))...)
		bb.largeTargets = append(bb.largeTargets, large)
	}
	bb.rows = append(bb.rows, rowRef{
		endOffset: uint32(len(bb.data)),
		checksum:  spill.PartChecksum(bb.data[bb.rowStart(len(bb.rows)):]),
		numOffset: numOffset,
		flags:     flags,
	})
	bb.targetCount += targetCount
}

// addRunRow is like addRow, but also adds the run to the block's summary.
func (bb *blockBuilder) addRunRow(r *run, large *packedTargets) {
	bb.addRow(uint8(r.Num-bb.first), rowFlagsOf(r), r.Counts.Total(), large)
	bb.minEndedMillis = min(bb.minEndedMillis, r.EndedMillis)
	bb.claimed.add(r.ClaimedMillis)
	if r.Tick != 0 {
		bb.ticks.add(r.Tick)
	}
	for _, batch := range r.Batches {
		bb.launches.add(int64(batch.Launch))
	}
}

// finish writes the rows to the spill file and returns the completed block. symbols is the list that the rows refer to.
// If old is not nil, its Bloom filter is reused where possible.
func (bb *blockBuilder) finish(file *spill.File, symbols []hashedSymbol, old *block) *block {
	b := bb.block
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
		var row packedRow
		row.parse(bb.data[b.rowStart(i):ref.endOffset])
		hostSymbols := symbols
		if large := b.largeTargetsAt(i); large != nil {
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

// newBlock builds a block from the remaining rows of old, which may be nil, and the runs in added, which must be sorted
// by number.
func (h *history) newBlock(first uint64, old *block, added []*run) *block {
	bb := newBlockBuilder(first, old)
	addBefore := func(num uint64) {
		for ; len(added) > 0 && added[0].Num < num; added = added[1:] {
			r := added[0]
			bb.data = appendRow(bb.data, r, h.symbols)
			if r.packed != nil && r.packed.spilled != nil {
				bb.addRunRow(r, r.packed)
				continue
			}
			if r.numTargets() > 0 {
				bb.data = appendTargets(bb.data, r, h.symbols)
			}
			bb.addRunRow(r, nil)
		}
	}
	if old != nil {
		old.eachRow(func(i int, row *packedRow) bool {
			addBefore(old.runNumber(i))
			bb.data = row.appendRenumbered(bb.data, old.symbols, h.symbols)
			bb.addRow(old.rows[i].numOffset, old.rows[i].flags, row.targetCount, old.largeTargetsAt(i))
			return true
		})
	}
	addBefore(math.MaxUint64)
	return bb.finish(h.spillFile, h.symbols.list, old)
}

func (b *block) runNumber(i int) uint64 { return b.first + uint64(b.rows[i].numOffset) }

func (b *block) largeTargetsAt(i int) *packedTargets {
	if i >= len(b.largeTargets) {
		return nil
	}
	return b.largeTargets[i]
}

// findRow returns the row index of a run, and whether the block still contains that run.
func (b *block) findRow(num uint64) (int, bool) {
	i, ok := slices.BinarySearchFunc(b.rows, num-b.first, func(ref rowRef, numOffset uint64) int {
		return cmp.Compare(uint64(ref.numOffset), numOffset)
	})
	return i, ok && b.isLive(i)
}

func (b *block) isLive(i int) bool { return b.removed[i/64]>>(i%64)&1 == 0 }

// withoutRow returns a copy of the block in which row i is removed.
func (b *block) withoutRow(i int) *block {
	c := *b
	c.removed[i/64] |= 1 << (i % 64)
	c.liveRows--
	return &c
}

func (b *block) rowStart(i int) int {
	if i == 0 {
		return 0
	}
	return int(b.rows[i-1].endOffset)
}

// readRun reads and decodes row i.
func (b *block) readRun(i int) *run {
	var row packedRow
	row.parse(b.spilled.ReadRange(b.rowStart(i), int(b.rows[i].endOffset), b.rows[i].checksum))
	return b.decodeRun(i, &row)
}

func (b *block) decodeRun(i int, row *packedRow) *run {
	r := new(run)
	// This process wrote or validated the row, and its checksum matched, so an error here is a bug.
	if err := row.decodeInto(r, b.symbols); err != nil {
		panic(err)
	}
	r.Num = b.runNumber(i)
	r.packed = b.largeTargetsAt(i)
	if len(row.targets) > 0 {
		r.packed = &packedTargets{count: row.targetCount, symbols: b.symbols, inline: row.targets}
	}
	return r
}

// eachRow calls yield for each live row, oldest first. It returns false if yield stopped the iteration.
func (b *block) eachRow(yield func(int, *packedRow) bool) bool {
	var row packedRow
	data := b.spilled.Bytes()
	for i, ref := range b.rows {
		if b.isLive(i) && row.parse(data[b.rowStart(i):ref.endOffset]) && !yield(i, &row) {
			return false
		}
	}
	return true
}

// eachRunReverse calls yield for each run whose row passes wanted, newest first. A nil wanted accepts all rows. It
// returns false if yield stopped the iteration.
func (b *block) eachRunReverse(wanted func(rowRef) bool, yield func(*run) bool) bool {
	return b.eachRowReverse(wanted, func(i int, row *packedRow) bool { return yield(b.decodeRun(i, row)) })
}

// eachRowReverse is like eachRunReverse, but does not decode the rows.
func (b *block) eachRowReverse(wanted func(rowRef) bool, yield func(int, *packedRow) bool) bool {
	var data []byte
	var row packedRow
	for i, ref := range slices.Backward(b.rows) {
		if !b.isLive(i) || (wanted != nil && !wanted(ref)) {
			continue
		}
		if data == nil {
			data = b.spilled.Bytes()
		}
		row.parse(data[b.rowStart(i):ref.endOffset])
		if !yield(i, &row) {
			return false
		}
	}
	return true
}
