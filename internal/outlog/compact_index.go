package outlog

import (
	"math"
	"math/bits"
	"slices"
)

// smallIndexEntry is a 16-byte form of indexEntry. It can describe only one small range of frames, and has no room to
// record omitted output.
type smallIndexEntry struct {
	seg, off                        uint32
	diskBytes, storedBytes, lastSeq uint16
	target                          int16 // -1 represents packTarget
}

// toSmallIndexEntry converts e to its 16-byte form, and reports whether e fits in that form.
func toSmallIndexEntry(e *indexEntry) (smallIndexEntry, bool) {
	compact := smallIndexEntry{
		e.seg, e.off, uint16(e.diskBytes), uint16(e.storedBytes), uint16(e.lastSeq), int16(e.target),
	}
	fits := e.overflowID == 0 && uint32(compact.target) == e.target &&
		max(uint64(e.diskBytes), e.storedBytes, e.lastSeq) <= math.MaxUint16
	return compact, fits
}

func (c smallIndexEntry) toIndexEntry(run uint64) indexEntry {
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

// smallEntriesByRun is a memory-saving index with room for only one key per run. Most runs have only one key, because
// they ran on one machine or their outputs were merged.
//
// Entries are grouped into pages of 64 consecutive run numbers. Run numbers have few gaps, so a key costs little more
// than its 16-byte entry.
type smallEntriesByRun struct {
	pages map[uint64]runIndexPage // keyed by run / 64
	count int
}

// runIndexPage holds the index entries of up to 64 consecutive runs, in run order.
type runIndexPage struct {
	runBits uint64 // bit run%64 is set if the run has an entry
	entries []smallIndexEntry
}

// findPageAndPosition returns the page that covers the given run, the run's position in it, and whether the run has an
// entry.
func (ci *smallEntriesByRun) findPageAndPosition(run uint64) (runIndexPage, int, bool) {
	page := ci.pages[run/64]
	bit := uint64(1) << (run % 64)
	return page, bits.OnesCount64(page.runBits & (bit - 1)), page.runBits&bit != 0
}

func (ci *smallEntriesByRun) get(run uint64) (indexEntry, bool) {
	page, i, ok := ci.findPageAndPosition(run)
	if !ok {
		return indexEntry{}, false
	}
	return page.entries[i].toIndexEntry(run), true
}

// put stores e and reports whether it succeeded. It fails if e is too large for a smallIndexEntry, or if another key of
// the same run is already stored. After a failure, ci has no entry for e's key.
func (ci *smallEntriesByRun) put(e *indexEntry) bool {
	page, i, occupied := ci.findPageAndPosition(e.run)
	compact, fits := toSmallIndexEntry(e)
	switch {
	case occupied && uint32(page.entries[i].target) != e.target:
		return false
	case occupied && fits:
		page.entries[i] = compact
	case occupied:
		ci.remove(e.run)
	case fits:
		ci.pages[e.run/64] = runIndexPage{page.runBits | 1<<(e.run%64), slices.Insert(page.entries, i, compact)}
		ci.count++
	}
	return fits
}

// remove deletes the entry of run, which must exist.
func (ci *smallEntriesByRun) remove(run uint64) {
	page, i, _ := ci.findPageAndPosition(run)
	page = runIndexPage{page.runBits &^ (1 << (run % 64)), slices.Delete(page.entries, i, i+1)}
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
