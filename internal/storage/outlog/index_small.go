package outlog

import (
	"math"
	"math/bits"
	"slices"
)

// smallIndexEntry is a 16-byte form of indexEntry, for output that is small, is stored in one place, and has no gaps.
type smallIndexEntry struct {
	seg, off                        uint32
	diskBytes, storedBytes, lastSeq uint16
	target                          int16 // -1 converts to packTarget (math.MaxUint32), a run's merged output
}

// toSmallIndexEntry converts e to a smallIndexEntry. fits is false if the conversion loses information.
func toSmallIndexEntry(e *indexEntry) (small smallIndexEntry, fits bool) {
	small = smallIndexEntry{
		seg:         e.seg,
		off:         e.off,
		diskBytes:   uint16(e.diskBytes),
		storedBytes: uint16(e.storedBytes),
		lastSeq:     uint16(e.lastSeq),
		target:      int16(e.target),
	}
	targetFits := uint32(small.target) == e.target
	numbersFit := max(uint64(e.diskBytes), e.storedBytes, e.lastSeq) <= math.MaxUint16
	hasNoOverflow := e.overflowID == 0 // an overflow record describes output in several places or with gaps
	return small, hasNoOverflow && targetFits && numbersFit
}

func (e smallIndexEntry) toIndexEntry(run uint64) indexEntry {
	return indexEntry{
		run:         run,
		target:      uint32(e.target),
		lastSeq:     uint64(e.lastSeq),
		storedBytes: uint64(e.storedBytes),
		seg:         e.seg,
		off:         e.off,
		diskBytes:   uint32(e.diskBytes),
	}
}

// smallEntriesByRun is a compact index that holds at most one entry per run. That is enough for most runs, because they
// ran on one machine or their outputs were merged.
//
// Entries are stored in pages of consecutive run numbers. Run numbers have few gaps, so there is little overhead beyond
// the 16 bytes of each entry.
type smallEntriesByRun struct {
	pages map[uint64]runIndexPage // keyed by run / runsPerPage
	count int
}

// runsPerPage is the number of consecutive run numbers that share a runIndexPage.
const runsPerPage = 64

// runBit returns the bit that represents the given run in runIndexPage.runBits.
func runBit(run uint64) uint64 { return 1 << (run % runsPerPage) }

// runIndexPage holds the index entries of up to 64 consecutive runs, in run order.
type runIndexPage struct {
	runBits uint64 // bit run%64 is set if the run has an entry
	entries []smallIndexEntry
}

// findPageAndPosition returns the page for the given run. The run's entry is page.entries[i] if found is true, and
// would be inserted there otherwise.
func (t *smallEntriesByRun) findPageAndPosition(run uint64) (page runIndexPage, i int, found bool) {
	page = t.pages[run/runsPerPage]
	bit := runBit(run)
	earlierRuns := page.runBits & (bit - 1)
	return page, bits.OnesCount64(earlierRuns), page.runBits&bit != 0
}

func (t *smallEntriesByRun) get(run uint64) (indexEntry, bool) {
	page, i, ok := t.findPageAndPosition(run)
	if !ok {
		return indexEntry{}, false
	}
	return page.entries[i].toIndexEntry(run), true
}

// put tries to store e in the table, and reports whether it succeeded. If it fails, the caller must store e elsewhere.
// A failed call also removes any older entry for the same run and target.
func (t *smallEntriesByRun) put(e *indexEntry) bool {
	page, i, occupied := t.findPageAndPosition(e.run)
	if occupied && uint32(page.entries[i].target) != e.target {
		return false // another target of the same run is stored here
	}
	small, fits := toSmallIndexEntry(e)
	if !fits {
		if occupied {
			t.remove(e.run) // the entry has outgrown the small form
		}
		return false
	}

	if occupied {
		page.entries[i] = small
		return true
	}
	page.runBits |= runBit(e.run)
	page.entries = slices.Insert(page.entries, i, small)
	t.pages[e.run/runsPerPage] = page
	t.count++
	return true
}

// remove deletes the given run's entry, which must exist.
func (t *smallEntriesByRun) remove(run uint64) {
	page, i, _ := t.findPageAndPosition(run)
	page.runBits &^= runBit(run)
	page.entries = slices.Delete(page.entries, i, i+1)
	t.count--

	if page.runBits == 0 {
		delete(t.pages, run/runsPerPage)
		return
	}
	if len(page.entries) <= cap(page.entries)/4 {
		page.entries = slices.Clone(page.entries) // releases the unused capacity
	}
	t.pages[run/runsPerPage] = page
}
