package outlog

import "slices"

// An index entry locates a key's output as a list of extents, each of which is a series of frames in one segment. Most
// keys have just one extent, which is stored inline in the entry. A key with more extents, or with omitted output,
// keeps all its extents in an overflow record instead.

// indexEntry records the size and location of one key's output, in 48 bytes.
type indexEntry struct {
	run, lastSeq, storedBytes uint64 // storedBytes counts only the frames' data
	target                    uint32
	nextInRun                 uint32 // ID of the next entry in the run's circular list
	seg, off, diskBytes       uint32 // the key's only extent, if overflowID is 0
	overflowID                uint32 // position in frameIndex.overflows plus 1, or 0 for none
}

// indexEntryOverflow holds the data that does not fit in an indexEntry. It is needed only for an output that is stored
// in several places or has gaps.
type indexEntryOverflow struct {
	skippedBytes uint64
	extents      []extent
}

func (e *indexEntry) key() Key { return Key{Run: e.run, Target: e.target} }

// inlineExtent returns the disk location that is stored directly in the index entry. It is valid only if e.overflowID
// is 0, which means that the entry has just one location.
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

// appendExtent adds a range of stored output to the end of the index entry e. It also adds the range's size to its
// segment's count of bytes in use.
func (idx *frameIndex) appendExtent(e *indexEntry, ext extent) {
	idx.liveBytes[ext.seg] += int64(ext.diskBytes())
	hasNoExtents := e.overflowID == 0 && e.diskBytes == 0
	if hasNoExtents && ext.pos == 0 {
		e.setInlineExtent(ext)
		return
	}
	overflow := idx.getOrCreateOverflow(e)
	overflow.extents = append(overflow.extents, ext)
}

func (idx *frameIndex) extendLastExtent(e *indexEntry, size int) {
	if e.overflowID == 0 {
		e.diskBytes += uint32(size)
		return
	}
	exts := idx.overflows[e.overflowID-1].extents
	exts[len(exts)-1].extend(size)
}

func (idx *frameIndex) addFrameSizesToEntry(e *indexEntry, seq, stored, skipped uint64) {
	e.lastSeq = seq
	e.storedBytes += stored
	if skipped > 0 {
		idx.getOrCreateOverflow(e).skippedBytes += skipped
	}
}

// extents returns the ranges of frames that belong to the index entry, in order. The returned slice shares memory with
// either the index or buf.
func (idx *frameIndex) extents(e *indexEntry, buf []extent) []extent {
	if e.overflowID != 0 {
		return idx.overflows[e.overflowID-1].extents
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

// lastExtent returns the last range of stored output in the given index entry. If the entry has no ranges, the result
// has size 0.
func (idx *frameIndex) lastExtent(e *indexEntry) extent {
	if e.overflowID == 0 {
		return e.inlineExtent()
	}
	exts := idx.overflows[e.overflowID-1].extents
	if len(exts) == 0 {
		return extent{}
	}
	return exts[len(exts)-1]
}

func (idx *frameIndex) omittedOutputBytes(e *indexEntry) uint64 {
	if e.overflowID == 0 {
		return 0
	}
	return idx.overflows[e.overflowID-1].skippedBytes
}

// getOrCreateOverflow returns the entry's overflow record, creating it if necessary. The record holds the data that
// doesn't fit in the entry itself.
func (idx *frameIndex) getOrCreateOverflow(e *indexEntry) *indexEntryOverflow {
	if e.overflowID != 0 {
		return &idx.overflows[e.overflowID-1]
	}
	if n := len(idx.freeOverflows); n > 0 {
		e.overflowID = idx.freeOverflows[n-1] + 1
		idx.freeOverflows = idx.freeOverflows[:n-1]
	} else {
		idx.overflows = append(idx.overflows, indexEntryOverflow{})
		e.overflowID = uint32(len(idx.overflows))
	}
	overflow := &idx.overflows[e.overflowID-1]
	// The new record starts with the extent that the entry has stored inline.
	if e.diskBytes > 0 {
		overflow.extents = append(make([]extent, 0, 2), e.inlineExtent())
	}
	return overflow
}

// releaseEntry does the accounting for an entry that is being deleted. It subtracts the entry's frames from
// idx.liveBytes, and frees the entry's overflow record.
func (idx *frameIndex) releaseEntry(e *indexEntry) {
	for _, ext := range idx.extents(e, nil) {
		idx.liveBytes[ext.seg] -= int64(ext.diskBytes())
	}
	if e.overflowID != 0 {
		idx.overflows[e.overflowID-1] = indexEntryOverflow{}
		idx.freeOverflows = append(idx.freeOverflows, e.overflowID-1)
	}
}

// replaceExtents updates the index after compaction has moved the data of the given key. An extent is a range of that
// data in one segment file. The new extents replace all of the key's old extents in segments firstSeg through lastSeg.
func (idx *frameIndex) replaceExtents(k Key, firstSeg, lastSeg uint32, newExtents []extent) {
	e := idx.findOrNew(k)
	defer idx.saveEntry(&e)
	if e.overflowID == 0 && len(newExtents) == 1 {
		e.setInlineExtent(newExtents[0])
		return
	}

	// Keep the extents before and after the compacted segments, and put the new ones in between.
	overflow := idx.getOrCreateOverflow(&e)
	updated := make([]extent, 0, len(overflow.extents))
	i := 0
	for ; i < len(overflow.extents) && overflow.extents[i].seg < firstSeg; i++ {
		updated = append(updated, overflow.extents[i])
	}
	updated = append(updated, newExtents...)
	for ; i < len(overflow.extents); i++ {
		if overflow.extents[i].seg > lastSeg {
			updated = append(updated, overflow.extents[i])
		}
	}
	overflow.extents = updated
}

// dropExtentsBeforeSegment makes the index forget the older part of one output stream. The older part is everything
// stored in segment files numbered below firstKeptSeg.
func (idx *frameIndex) dropExtentsBeforeSegment(k Key, firstKeptSeg uint32) {
	e, ok := idx.find(k)
	if !ok {
		return
	}
	overflow := idx.getOrCreateOverflow(&e)
	idx.saveEntry(&e)

	firstKept := slices.IndexFunc(overflow.extents, func(ext extent) bool { return ext.seg >= firstKeptSeg })
	if firstKept < 0 {
		firstKept = len(overflow.extents)
	}
	for _, ext := range overflow.extents[:firstKept] {
		delete(idx.liveBytes, ext.seg)
	}
	overflow.extents = slices.Clone(overflow.extents[firstKept:])
}
