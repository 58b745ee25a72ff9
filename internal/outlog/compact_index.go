package outlog

import (
	"math"
	"math/bits"
	"slices"
)

// compactEntry is a 16-byte form of an index entry. It is for a key whose frames form one small extent and include no
// Skip frames.
type compactEntry struct {
	seg, off                        uint32
	diskBytes, storedBytes, lastSeq uint16
	target                          int16 // -1 represents packTarget
}

// toCompactEntry converts e to a compactEntry and reports whether e fits in that form.
func toCompactEntry(e *indexEntry) (compactEntry, bool) {
	compact := compactEntry{
		e.seg, e.off, uint16(e.diskBytes), uint16(e.storedBytes), uint16(e.lastSeq), int16(e.target),
	}
	fits := e.overflowID == 0 && uint32(compact.target) == e.target &&
		max(uint64(e.diskBytes), e.storedBytes, e.lastSeq) <= math.MaxUint16
	return compact, fits
}

func (c compactEntry) expand(run uint64) indexEntry {
	return indexEntry{
		run:         run,
		target:      uint32(c.target),
		lastSeq:     uint64(c.lastSeq),
		storedBytes: uint64(c.storedBytes),
		seg:         c.seg,
		off:         c.off,
		diskBytes:   uint32(c.diskBytes),
	}
}

// compactIndex is a memory-saving index that holds at most one key per run. Most runs have only one key, because they
// ran on one machine or their outputs were merged into a pack. Run numbers are close together, so 64 consecutive runs
// share a page, and a key costs little more than its compactEntry.
type compactIndex struct {
	pages map[uint64]compactPage // keyed by run / 64
	count int
}

// compactPage holds the entries of up to 64 consecutive runs, in run order.
type compactPage struct {
	runBits uint64 // bit run%64 is set if the run has an entry
	entries []compactEntry
}

// locate returns the page for run, the run's position in that page, and whether the run has an entry.
func (ci *compactIndex) locate(run uint64) (compactPage, int, bool) {
	page := ci.pages[run/64]
	bit := uint64(1) << (run % 64)
	return page, bits.OnesCount64(page.runBits & (bit - 1)), page.runBits&bit != 0
}

func (ci *compactIndex) get(run uint64) (indexEntry, bool) {
	page, i, ok := ci.locate(run)
	if !ok {
		return indexEntry{}, false
	}
	return page.entries[i].expand(run), true
}

// put stores e and reports whether it succeeded. It fails if the run already has another key here, or if e does not fit
// in a compactEntry. After a failure, the compactIndex has no entry for e's key.
func (ci *compactIndex) put(e *indexEntry) bool {
	page, i, occupied := ci.locate(e.run)
	compact, fits := toCompactEntry(e)
	switch {
	case occupied && uint32(page.entries[i].target) != e.target:
		return false
	case occupied && fits:
		page.entries[i] = compact
	case occupied:
		ci.remove(e.run)
	case fits:
		ci.pages[e.run/64] = compactPage{page.runBits | 1<<(e.run%64), slices.Insert(page.entries, i, compact)}
		ci.count++
	}
	return fits
}

// remove deletes the entry of run, which must exist.
func (ci *compactIndex) remove(run uint64) {
	page, i, _ := ci.locate(run)
	page = compactPage{page.runBits &^ (1 << (run % 64)), slices.Delete(page.entries, i, i+1)}
	ci.count--
	if page.runBits == 0 {
		delete(ci.pages, run/64)
		return
	}
	if len(page.entries) <= cap(page.entries)/4 {
		page.entries = slices.Clone(page.entries)
	}
	ci.pages[run/64] = page
}
