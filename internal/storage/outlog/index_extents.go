package outlog

import "slices"

// An index entry locates a key's output as a list of extents, each of which is a series of frames in one segment. Most
// keys have just one extent, which is stored inline in the entry. A key with more extents, or with omitted output,
// keeps all its extents in an overflow record instead.
//
// find and findOrNew return a copy of an entry, so a change to it takes effect only through saveEntry. Overflow records
// are changed in place.

// indexEntry records the size and location of one key's output, in 48 bytes.
type indexEntry struct {
	run, lastSeq, storedBytes uint64 // storedBytes counts only the frames' data
	target                    uint32
	nextInRun                 uint32 // ID of the next entry in the run's circular list
	seg, off, diskBytes       uint32 // the key's only extent, if overflowID is 0
	overflowID                uint32 // position in frameIndex.overflows plus 1, or 0 for none
}

// indexEntryOverflow holds the data that does not fit in an indexEntry.
type indexEntryOverflow struct {
	skippedBytes uint64 // size of the omitted output
	extents      []extent
}

func (e *indexEntry) key() Key { return Key{Run: e.run, Target: e.target} }

func (e *indexEntry) hasOverflow() bool { return e.overflowID != 0 }

// overflowOf returns the extra data that did not fit in the given index entry. The entry's overflowID must not be 0.
func (idx *frameIndex) overflowOf(e *indexEntry) *indexEntryOverflow {
	return &idx.overflows[e.overflowID-1]
}

// inlineExtent returns the disk location that is stored directly in the index entry. It is valid only if the entry has
// no overflow record. In the result, pos and the first sequence number are 0, because the entry doesn't store them.
func (e *indexEntry) inlineExtent() extent {
	return extent{seg: e.seg, off: e.off, seqAndSize: uint64(e.diskBytes)}
}

func (e *indexEntry) setInlineExtent(ext extent) {
	e.seg = ext.seg
	e.off = ext.off
	e.diskBytes = uint32(ext.diskBytes())
}

// addRecord adds a Data or Skip frame to the index. The seg and off arguments are the segment and the offset where the
// frame is stored.
func (idx *frameIndex) addRecord(r *record, seg uint32, off int64) {
	idx.dropKeysReplacedByPack(r.key, r.Seq)

	e := idx.findOrNew(r.key)
	last := idx.lastExtent(&e)
	if last.diskBytes() > 0 && last.canExtend(seg, off, r.size) {
		idx.liveBytes[seg] += int64(r.size)
		idx.extendLastExtent(&e, r.size)
	} else {
		idx.appendExtent(&e, newExtent(e.storedBytes, r.Seq, seg, off, r.size))
	}
	idx.addFrameSizesToEntry(&e, r.Seq, uint64(len(r.Data)), r.Skipped)
	idx.saveEntry(&e)
}

// appendExtent adds ext to the index entry's list of extents. It also updates the number of bytes in use in the
// extent's segment.
func (idx *frameIndex) appendExtent(e *indexEntry, ext extent) {
	idx.liveBytes[ext.seg] += int64(ext.diskBytes())
	hasNoExtents := !e.hasOverflow() && e.diskBytes == 0
	startsOutput := ext.pos == 0 // only such an extent can be stored inline
	if hasNoExtents && startsOutput {
		e.setInlineExtent(ext)
		return
	}
	overflow := idx.getOrCreateOverflow(e)
	overflow.extents = append(overflow.extents, ext)
}

func (idx *frameIndex) extendLastExtent(e *indexEntry, size int) {
	if !e.hasOverflow() {
		e.diskBytes += uint32(size)
		return
	}
	exts := idx.overflowOf(e).extents
	exts[len(exts)-1].extend(size)
}

func (idx *frameIndex) addFrameSizesToEntry(e *indexEntry, seq, stored, skipped uint64) {
	e.lastSeq = seq
	e.storedBytes += stored
	if skipped > 0 {
		idx.getOrCreateOverflow(e).skippedBytes += skipped
	}
}

// extents returns the extents of e, in order. The returned slice shares memory with either the index or buf.
func (idx *frameIndex) extents(e *indexEntry, buf []extent) []extent {
	if e.hasOverflow() {
		return idx.overflowOf(e).extents
	}
	return append(buf[:0], e.inlineExtent())
}

func (idx *frameIndex) firstExtent(e *indexEntry) extent {
	var buf [1]extent
	if exts := idx.extents(e, buf[:0]); len(exts) > 0 {
		return exts[0]
	}
	return extent{} // a trimmed feed may have no extents
}

// lastExtent returns the last extent of e. If there is none, the result has size 0.
func (idx *frameIndex) lastExtent(e *indexEntry) extent {
	if !e.hasOverflow() {
		return e.inlineExtent()
	}
	exts := idx.overflowOf(e).extents
	if len(exts) == 0 {
		return extent{}
	}
	return exts[len(exts)-1]
}

func (idx *frameIndex) omittedOutputBytes(e *indexEntry) uint64 {
	if !e.hasOverflow() {
		return 0
	}
	return idx.overflowOf(e).skippedBytes
}

// getOrCreateOverflow returns the record for the data that doesn't fit in the index entry itself. If the entry has no
// such record yet, the method creates one and stores its ID in the entry.
func (idx *frameIndex) getOrCreateOverflow(e *indexEntry) *indexEntryOverflow {
	if e.hasOverflow() {
		return idx.overflowOf(e)
	}
	e.overflowID = idx.allocOverflowID()
	overflow := idx.overflowOf(e)
	// The new record starts with the extent that the entry has stored inline.
	if e.diskBytes > 0 {
		overflow.extents = append(make([]extent, 0, 2), e.inlineExtent())
	}
	return overflow
}

// allocOverflowID returns the ID of an empty overflow record. It reuses a freed record if there is one.
func (idx *frameIndex) allocOverflowID() uint32 {
	if n := len(idx.freeOverflows); n > 0 {
		position := idx.freeOverflows[n-1]
		idx.freeOverflows = idx.freeOverflows[:n-1]
		return position + 1
	}
	idx.overflows = append(idx.overflows, indexEntryOverflow{})
	return uint32(len(idx.overflows))
}

// releaseEntry does the accounting for an entry that is being deleted. It subtracts the entry's frames from
// idx.liveBytes, and frees the entry's overflow record.
func (idx *frameIndex) releaseEntry(e *indexEntry) {
	for _, ext := range idx.extents(e, nil) {
		idx.liveBytes[ext.seg] -= int64(ext.diskBytes())
	}
	if e.hasOverflow() {
		position := e.overflowID - 1
		idx.overflows[position] = indexEntryOverflow{}
		idx.freeOverflows = append(idx.freeOverflows, position)
	}
}

// replaceExtents updates the index after compaction has moved a key's data. It removes the key's old locations in
// segments firstSeg through lastSeg, and inserts newExtents in their place.
func (idx *frameIndex) replaceExtents(k Key, firstSeg, lastSeg uint32, newExtents []extent) {
	e := idx.findOrNew(k)
	defer idx.saveEntry(&e)
	if !e.hasOverflow() && len(newExtents) == 1 {
		e.setInlineExtent(newExtents[0])
		return
	}

	// Keep the extents before and after the compacted segments, and put the new ones in between.
	overflow := idx.getOrCreateOverflow(&e)
	updated := make([]extent, 0, len(overflow.extents))
	numBefore := countExtentsBeforeSegment(overflow.extents, firstSeg)
	updated = append(updated, overflow.extents[:numBefore]...)
	updated = append(updated, newExtents...)
	for _, ext := range overflow.extents[numBefore:] {
		if ext.seg > lastSeg {
			updated = append(updated, ext)
		}
	}
	overflow.extents = updated
}

// dropExtentsBeforeSegment trims the index of the event feed stored under the key k. It forgets all of the feed's data
// in segments numbered below firstKeptSeg.
func (idx *frameIndex) dropExtentsBeforeSegment(k Key, firstKeptSeg uint32) {
	e, ok := idx.find(k)
	if !ok {
		return
	}
	overflow := idx.getOrCreateOverflow(&e)
	idx.saveEntry(&e) // e.overflowID may be new

	firstKept := countExtentsBeforeSegment(overflow.extents, firstKeptSeg)
	for _, ext := range overflow.extents[:firstKept] {
		// A feed's segments hold no other key, so nothing in this segment is still in use.
		delete(idx.liveBytes, ext.seg)
	}
	overflow.extents = slices.Clone(overflow.extents[firstKept:])
}

// countExtentsBeforeSegment returns how many extents at the start of the list are in segments numbered below seg.
func countExtentsBeforeSegment(extents []extent, seg uint32) int {
	if i := slices.IndexFunc(extents, func(ext extent) bool { return ext.seg >= seg }); i >= 0 {
		return i
	}
	return len(extents)
}
