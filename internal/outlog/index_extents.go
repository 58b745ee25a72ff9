package outlog

import "slices"

// indexEntry records the size and location of one key's output. It occupies 48 bytes, unless it is stored as a
// smallIndexEntry.
type indexEntry struct {
	run, lastSeq, storedBytes uint64
	target                    uint32
	nextInRun                 uint32 // ID of the next entry in the run's circular list
	seg, off, diskBytes       uint32 // the key's only extent, if overflowID is 0
	overflowID                uint32 // position in frameIndex.overflows plus 1, or 0 for none
}

// indexEntryOverflow holds the data that does not fit in an indexEntry. A key needs one if it has several extents
// (frame ranges) or some of its output was omitted.
type indexEntryOverflow struct {
	skippedBytes uint64
	extents      []extent
}

func (e *indexEntry) key() Key { return Key{Run: e.run, Target: e.target} }

// inlineExtent returns the one extent (frame range) that is stored in e itself. It is valid only if e.overflowID is 0.
func (e *indexEntry) inlineExtent() extent {
	return extent{seg: e.seg, off: e.off, seqAndSize: uint64(e.diskBytes)}
}

func (e *indexEntry) setInlineExtent(ext extent) {
	e.seg = ext.seg
	e.off = ext.off
	e.diskBytes = uint32(ext.diskBytes())
}

// addRecord indexes the Data or Skip frame r, which is stored at offset off of segment seg.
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

// appendExtent adds ext as the last extent of e.
func (idx *frameIndex) appendExtent(e *indexEntry, ext extent) {
	idx.liveBytes[ext.seg] += int64(ext.diskBytes())
	hasNoExtents := e.overflowID == 0 && e.diskBytes == 0
	if hasNoExtents && ext.pos == 0 {
		e.setInlineExtent(ext)
		return
	}
	o := idx.getOrCreateOverflow(e)
	o.extents = append(o.extents, ext)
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

// extents returns the extents of e in order. The result aliases either the index's memory or buf.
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

// lastExtent returns the last extent (frame range) of e. The result has size 0 if e has none.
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

// getOrCreateOverflow returns the extra storage of entry e. If e has none, it allocates some and copies e's only extent
// (frame range) there.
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
	o := &idx.overflows[e.overflowID-1]
	if e.diskBytes > 0 {
		o.extents = append(make([]extent, 0, 2), e.inlineExtent())
	}
	return o
}

// releaseEntry frees the overflow storage of a deleted entry, and subtracts the entry's frames from each segment's
// count of live bytes.
func (idx *frameIndex) releaseEntry(e *indexEntry) {
	for _, ext := range idx.extents(e, nil) {
		idx.liveBytes[ext.seg] -= int64(ext.diskBytes())
	}
	if e.overflowID != 0 {
		idx.overflows[e.overflowID-1] = indexEntryOverflow{}
		idx.freeOverflows = append(idx.freeOverflows, e.overflowID-1)
	}
}

// replaceExtents updates the locations of k's frames after a compaction. Within the segments numbered firstSeg to
// lastSeg, it replaces k's extents (frame ranges) with newExtents.
func (idx *frameIndex) replaceExtents(k Key, firstSeg, lastSeg uint32, newExtents []extent) {
	e := idx.findOrNew(k)
	defer idx.saveEntry(&e)
	if e.overflowID == 0 && len(newExtents) == 1 {
		e.setInlineExtent(newExtents[0])
		return
	}
	o := idx.getOrCreateOverflow(&e)
	kept := make([]extent, 0, len(o.extents))
	i := 0
	for ; i < len(o.extents) && o.extents[i].seg < firstSeg; i++ {
		kept = append(kept, o.extents[i])
	}
	kept = append(kept, newExtents...)
	for ; i < len(o.extents); i++ {
		if o.extents[i].seg > lastSeg {
			kept = append(kept, o.extents[i])
		}
	}
	o.extents = kept
}

// dropExtentsBeforeSegment removes the extents (frame ranges) of k that are in segments numbered below firstKeptSeg.
func (idx *frameIndex) dropExtentsBeforeSegment(k Key, firstKeptSeg uint32) {
	e, ok := idx.find(k)
	if !ok {
		return
	}
	o := idx.getOrCreateOverflow(&e)
	idx.saveEntry(&e)
	i := slices.IndexFunc(o.extents, func(ext extent) bool { return ext.seg >= firstKeptSeg })
	if i < 0 {
		i = len(o.extents)
	}
	for _, ext := range o.extents[:i] {
		delete(idx.liveBytes, ext.seg)
	}
	o.extents = slices.Clone(o.extents[i:])
}
