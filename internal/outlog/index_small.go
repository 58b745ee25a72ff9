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
	return small, e.overflowID == 0 && targetFits && numbersFit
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
func (ci *smallEntriesByRun) findPageAndPosition(run uint64) (page runIndexPage, i int, found bool) {
	page = ci.pages[run/runsPerPage]
	bit := runBit(run)
	earlierRuns := page.runBits & (bit - 1)
	return page, bits.OnesCount64(earlierRuns), page.runBits&bit != 0
}

func (ci *smallEntriesByRun) get(run uint64) (indexEntry, bool) {
	page, i, ok := ci.findPageAndPosition(run)
	if !ok {
		return indexEntry{}, false
	}
	return page.entries[i].toIndexEntry(run), true
}

// put stores e if there is room for it, and reports whether it did. If not, the caller must store e elsewhere, and no
// older entry for e's key remains here.
func (ci *smallEntriesByRun) put(e *indexEntry) bool {
	page, i, occupied := ci.findPageAndPosition(e.run)
	if occupied && uint32(page.entries[i].target) != e.target {
		return false // another key of the same run is stored here
	}
	small, fits := toSmallIndexEntry(e)
	if !fits {
		if occupied {
			ci.remove(e.run) // the entry has outgrown the small form
		}
		return false
	}

	if occupied {
		page.entries[i] = small
		return true
	}
	page.runBits |= runBit(e.run)
	page.entries = slices.Insert(page.entries, i, small)
	ci.pages[e.run/runsPerPage] = page
	ci.count++
	return true
}

// remove deletes the entry of run, which must exist.
func (ci *smallEntriesByRun) remove(run uint64) {
	page, i, _ := ci.findPageAndPosition(run)
	page.runBits &^= runBit(run)
	page.entries = slices.Delete(page.entries, i, i+1)
	ci.count--

	if page.runBits == 0 {
		delete(ci.pages, run/runsPerPage)
		return
	}
	if len(page.entries) <= cap(page.entries)/4 {
		page.entries = slices.Clone(page.entries) // releases the unused capacity
	}
	ci.pages[run/runsPerPage] = page
}
