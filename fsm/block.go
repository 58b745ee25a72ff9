package fsm

import (
	"cmp"
	"math"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/spill"
)

// The history can hold millions of finished runs, which is too many to keep in memory. Runs with neighboring numbers
// are therefore grouped into blocks. A block encodes each run as a row of bytes, and stores its rows in a temporary
// file. Memory holds only an index of the rows, and a summary that lets a search skip the whole block.

// runBlock is an immutable group of finished runs from one range of run numbers. Each run is encoded as one row on
// disk, and methods identify a row by its index. Methods that read a row panic if the disk fails or returns corrupted
// data.
type runBlock struct {
	// first is the lowest run number in the block's range.
	first uint64
	// rows is the index of the rows, in order of run number. It takes eight bytes of memory per run.
	rows []encodedRunRef
	// removed has one bit for each of the at most 128 rows: bit i%64 of word i/64. The bit is set if the run was
	// deleted, or was moved back into memory.
	removed [2]uint64
	// liveRows counts the rows that have not been removed.
	liveRows int
	// spilled refers to the bytes of the rows on disk.
	spilled *spill.StoredBytes
	// symbols holds the strings that the rows refer to by index, such as machine names.
	symbols []hashedSymbol
	// largeTargets holds the targets of the runs that have too many to store in their row. It is indexed by row, and
	// ends at the last row that needs it.
	largeTargets []*encodedTargets

	// The remaining fields are the summary. It still includes removed rows.
	minEndedMillis           int64
	maxActiveUntilMillis     int64
	claimed, ticks, launches valueRange // the runs' creation times, scheduled times and launch IDs
	machines                 bloomFilter
}

// encodedRunRef locates one encoded run within its block. It also holds the fields that searches filter by most often.
type encodedRunRef struct {
	// endOffset is where the run's bytes end within the block. They start where the previous run's bytes end.
	endOffset uint32
	checksum  uint16
	// numOffset is the run's number minus runBlock.first.
	numOffset uint8
	// flags holds the run's state in the low four bits, and flags such as rowHasOutput in the high four.
	flags uint8
}

// These are the bits of encodedRunRef.flags.
const (
	rowHasOutput     = 0x80
	rowNotAllOK      = 0x40
	rowKilled        = 0x20
	rowOutputDropped = 0x10
	rowStateMask     = 0x0f
)

// runFilterFlags returns the value of encodedRunRef.flags for r.
func runFilterFlags(r *run) uint8 {
	flags := uint8(r.State)
	if r.outputSize() > 0 {
		flags |= rowHasOutput
	}
	if r.Counts.HasUnsuccessful() {
		flags |= rowNotAllOK
	}
	if r.KilledBy != "" {
		flags |= rowKilled
	}
	if r.OutputDropped {
		flags |= rowOutputDropped
	}
	return flags
}

func (ref encodedRunRef) state() model.RunState {
	return model.RunState(ref.flags & rowStateMask)
}

// valueRange is the smallest inclusive range that contains all added values.
type valueRange struct{ lowest, highest int64 }

// emptyRange is a valueRange that contains no values. Its bounds are inverted, so that adding the first value sets
// both.
var emptyRange = valueRange{lowest: math.MaxInt64, highest: math.MinInt64}

func (r *valueRange) add(v int64) {
	r.lowest = min(r.lowest, v)
	r.highest = max(r.highest, v)
}

func (r valueRange) overlaps(from, to int64) bool { return r.lowest <= to && r.highest >= from }

func (b *runBlock) runNumber(i int) uint64 { return b.first + uint64(b.rows[i].numOffset) }

// separatelyStoredTargetsAt returns the targets of the block's i-th run if there were too many to store with the run
// itself. For smaller runs, it returns nil.
func (b *runBlock) separatelyStoredTargetsAt(i int) *encodedTargets {
	if i >= len(b.largeTargets) {
		return nil
	}
	return b.largeTargets[i]
}

// findEncodedRun returns the index of the run with the given number, and whether the block still contains that run.
func (b *runBlock) findEncodedRun(num uint64) (index int, found bool) {
	i, ok := slices.BinarySearchFunc(b.rows, num-b.first, func(ref encodedRunRef, numOffset uint64) int {
		return cmp.Compare(uint64(ref.numOffset), numOffset)
	})
	return i, ok && b.containsRunAt(i)
}

// containsRunAt reports whether the i-th run is still in the block, rather than marked as removed.
func (b *runBlock) containsRunAt(i int) bool { return b.removed[i/64]&(1<<(i%64)) == 0 }

// withoutRunAt returns a copy of the block in which the i-th run is marked as removed.
func (b *runBlock) withoutRunAt(i int) *runBlock {
	c := *b
	c.removed[i/64] |= 1 << (i % 64)
	c.liveRows--
	return &c
}

// encodedRunOffset returns where the bytes of the i-th run start within the block.
func (b *runBlock) encodedRunOffset(i int) int {
	if i == 0 {
		return 0
	}
	return int(b.rows[i-1].endOffset)
}

// readRun reads and decodes the block's i-th run.
func (b *runBlock) readRun(i int) *run {
	var row encodedRun
	ref := b.rows[i]
	row.parse(b.spilled.ReadRange(b.encodedRunOffset(i), int(ref.endOffset), ref.checksum))
	return b.decodeRun(i, &row)
}

// decodeRun decodes the block's i-th run from its parsed row.
func (b *runBlock) decodeRun(i int, row *encodedRun) *run {
	r := new(run)
	// This process wrote or validated the row, and its checksum matched, so an error here is a bug.
	if err := row.decodeInto(r, b.symbols); err != nil {
		panic(err)
	}
	r.Num = b.runNumber(i)

	// The run's targets stay encoded, in r.packed.
	if len(row.targets) > 0 {
		r.packed = &encodedTargets{count: row.targetCount, symbols: b.symbols, inline: row.targets}
	} else {
		r.packed = b.separatelyStoredTargetsAt(i)
	}
	return r
}

// eachEncodedRun calls yield for each run in the block, oldest first, without decoding the run. It returns false if
// yield stopped the iteration. yield must not keep its row argument, which is reused.
func (b *runBlock) eachEncodedRun(yield func(i int, row *encodedRun) bool) bool {
	var row encodedRun
	data := b.spilled.Bytes()
	for i, ref := range b.rows {
		if !b.containsRunAt(i) {
			continue
		}
		parsed := row.parse(data[b.encodedRunOffset(i):ref.endOffset])
		if parsed && !yield(i, &row) {
			return false
		}
	}
	return true
}

// eachRunReverse calls yield for the block's runs, newest first. It skips the runs that wantsRow rejects; a nil
// wantsRow accepts all. It returns false if yield stopped the iteration.
func (b *runBlock) eachRunReverse(wantsRow func(encodedRunRef) bool, yield func(*run) bool) bool {
	return b.eachEncodedRunReverse(wantsRow, func(i int, row *encodedRun) bool { return yield(b.decodeRun(i, row)) })
}

// eachEncodedRunReverse is like eachRunReverse, but does not decode the runs. The callback receives each run's index
// and encoded form.
func (b *runBlock) eachEncodedRunReverse(wantsRow func(encodedRunRef) bool, yield func(int, *encodedRun) bool) bool {
	var data []byte
	var row encodedRun
	for i, ref := range slices.Backward(b.rows) {
		if !b.containsRunAt(i) {
			continue
		}
		if wantsRow != nil && !wantsRow(ref) {
			continue
		}
		if data == nil { // read the disk only once a row is wanted
			data = b.spilled.Bytes()
		}
		row.parse(data[b.encodedRunOffset(i):ref.endOffset]) // can't fail: this process wrote or validated the row
		if !yield(i, &row) {
			return false
		}
	}
	return true
}
