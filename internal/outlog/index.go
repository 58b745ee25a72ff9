package outlog

import "slices"

// extent locates a series of one key's frames within a segment. It records where the first frame starts, and the total
// size of the series. Frames of other keys may be interleaved with the series, and don't count toward its size.
type extent struct {
	pos        uint64 // position of the first frame's data in the key's stream
	seqAndSize uint64 // first frame's Seq (upper 40 bits, saturating) and size on disk (lower 24 bits)
	seg        uint32
	off        uint32
}

const (
	extentSizeBits = 24
	maxExtentSeq   = 1<<(64-extentSizeBits) - 1

	// maxSparseExtent is the size limit in bytes of an extent (frame range) that is interleaved with other keys'
	// frames. The value keeps the index below 1% of the size of the data.
	maxSparseExtent = 4 << 10
	// maxDenseExtent is the size limit in bytes of an extent whose frames are contiguous.
	maxDenseExtent = 128 << 10
)

func newExtent(pos, seq uint64, seg uint32, off int64, diskBytes int) extent {
	return extent{
		pos: pos, seqAndSize: min(seq, maxExtentSeq)<<extentSizeBits | uint64(diskBytes), seg: seg, off: uint32(off),
	}
}

func (e extent) diskBytes() int   { return int(e.seqAndSize & (1<<extentSizeBits - 1)) }
func (e extent) firstSeq() uint64 { return e.seqAndSize >> extentSizeBits }

// canExtend reports whether a frame of the given size, at offset off of segment seg, can be added to e.
func (e extent) canExtend(seg uint32, off int64, size int) bool {
	if e.seg != seg {
		return false
	}
	total := e.diskBytes() + size
	contiguous := int64(e.off)+int64(e.diskBytes()) == off
	return total <= maxSparseExtent || (contiguous && total <= maxDenseExtent)
}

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

const entriesPerSlabBlock = 4096

// frameIndex maps each key to the locations of its frames, and counts the undeleted bytes of each segment.
//
// A key's entry is stored in one of two places: in the memory-saving smallEntriesByRun if it fits there, and otherwise
// in idx.slab, a pool of full-size entries. Two hash tables find the entries in the pool, one by key and one by run.
// Entries contain no pointers, so the garbage collector does not scan them.
type frameIndex struct {
	compact       smallEntriesByRun
	slab          [][]indexEntry
	slabUsed      uint32 // number of slab entries allocated so far, including freed ones
	freeIDs       []uint32
	byKey         hashTable
	byRun         hashTable
	overflows     []indexEntryOverflow
	freeOverflows []uint32
	liveBytes     map[uint32]int64 // total size of the live frames, by segment number
}

func newFrameIndex() *frameIndex {
	return &frameIndex{
		compact: smallEntriesByRun{pages: make(map[uint64]runIndexPage)}, liveBytes: make(map[uint32]int64),
	}
}

func (idx *frameIndex) entryAt(id uint32) *indexEntry {
	return &idx.slab[id/entriesPerSlabBlock][id%entriesPerSlabBlock]
}

func (idx *frameIndex) len() int { return idx.byKey.count + idx.compact.count }

func (idx *frameIndex) findKeySlot(k Key) (int, bool) {
	return idx.byKey.find(hashKey(k), func(id uint32) bool { return idx.entryAt(id).key() == k })
}

func (idx *frameIndex) findRunSlot(run uint64) (int, bool) {
	return idx.byRun.find(hashRun(run), func(id uint32) bool { return idx.entryAt(id).run == run })
}

// find returns a copy of the entry for k.
func (idx *frameIndex) find(k Key) (indexEntry, bool) {
	if e, ok := idx.compact.get(k.Run); ok && e.target == k.Target {
		return e, true
	}
	slot, ok := idx.findKeySlot(k)
	if !ok {
		return indexEntry{}, false
	}
	return *idx.entryAt(idx.byKey.slots[slot] - 1), true
}

// findOrNew returns a copy of the entry for k, or a new entry if there is none. The caller must pass the modified entry
// to idx.saveEntry before it changes any other key.
func (idx *frameIndex) findOrNew(k Key) indexEntry {
	e, _ := idx.find(k)
	e.run, e.target = k.Run, k.Target
	return e
}

// saveEntry stores an entry that findOrNew returned.
func (idx *frameIndex) saveEntry(e *indexEntry) {
	k := e.key()
	if slot, ok := idx.findKeySlot(k); ok {
		*idx.entryAt(idx.byKey.slots[slot] - 1) = *e
		return
	}
	if idx.compact.put(e) {
		return
	}
	id := idx.allocEntry()
	e.nextInRun = id
	*idx.entryAt(id) = *e
	idx.byKey.insert(hashKey(k), id, func(id uint32) uint64 { return hashKey(idx.entryAt(id).key()) })
	if slot, ok := idx.findRunSlot(k.Run); ok {
		first := idx.entryAt(idx.byRun.slots[slot] - 1)
		idx.entryAt(id).nextInRun, first.nextInRun = first.nextInRun, id
		return
	}
	idx.byRun.insert(hashRun(k.Run), id, func(id uint32) uint64 { return hashRun(idx.entryAt(id).run) })
}

func (idx *frameIndex) allocEntry() uint32 {
	if n := len(idx.freeIDs); n > 0 {
		id := idx.freeIDs[n-1]
		idx.freeIDs = idx.freeIDs[:n-1]
		return id
	}
	if idx.slabUsed%entriesPerSlabBlock == 0 {
		idx.slab = append(idx.slab, make([]indexEntry, entriesPerSlabBlock))
	}
	idx.slabUsed++
	return idx.slabUsed - 1
}

// drop removes k from the index.
func (idx *frameIndex) drop(k Key) {
	if e, ok := idx.compact.get(k.Run); ok && e.target == k.Target {
		idx.releaseEntry(&e)
		idx.compact.remove(k.Run)
		return
	}
	slot, ok := idx.findKeySlot(k)
	if !ok {
		return
	}
	id := idx.byKey.slots[slot] - 1
	e := idx.entryAt(id)
	idx.releaseEntry(e)
	idx.byKey.remove(slot, func(id uint32) uint64 { return hashKey(idx.entryAt(id).key()) })
	runSlot, _ := idx.findRunSlot(k.Run)
	if e.nextInRun == id {
		idx.byRun.remove(runSlot, func(id uint32) uint64 { return hashRun(idx.entryAt(id).run) })
		idx.freeIDs = append(idx.freeIDs, id)
		return
	}
	// Unlinking e from a singly linked ring would require walking the ring. Instead, copy the next entry over e and
	// free the next entry's ID.
	nextID := e.nextInRun
	nextSlot, _ := idx.findKeySlot(idx.entryAt(nextID).key())
	*e = *idx.entryAt(nextID)
	idx.byKey.slots[nextSlot] = id + 1
	if idx.byRun.slots[runSlot] == nextID+1 {
		idx.byRun.slots[runSlot] = id + 1
	}
	idx.freeIDs = append(idx.freeIDs, nextID)
}

// dropRun removes all keys of run from the index.
func (idx *frameIndex) dropRun(run uint64) {
	if e, ok := idx.compact.get(run); ok {
		idx.drop(e.key())
	}
	slot, ok := idx.findRunSlot(run)
	if !ok {
		return
	}
	first := idx.byRun.slots[slot] - 1
	idx.byRun.remove(slot, func(id uint32) uint64 { return hashRun(idx.entryAt(id).run) })
	for id := first; ; {
		e := idx.entryAt(id)
		idx.releaseEntry(e)
		if slot, ok := idx.findKeySlot(e.key()); ok {
			idx.byKey.remove(slot, func(id uint32) uint64 { return hashKey(idx.entryAt(id).key()) })
		}
		idx.freeIDs = append(idx.freeIDs, id)
		id = e.nextInRun
		if id == first {
			return
		}
	}
}

// unpackedTargets returns the targets that have output outside the run's pack (merged output), in no particular order.
func (idx *frameIndex) unpackedTargets(run uint64) (targets []uint32) {
	if e, ok := idx.compact.get(run); ok {
		targets = append(targets, e.target)
	}
	if slot, ok := idx.findRunSlot(run); ok {
		first := idx.byRun.slots[slot] - 1
		for id := first; ; {
			e := idx.entryAt(id)
			targets = append(targets, e.target)
			id = e.nextInRun
			if id == first {
				break
			}
		}
	}
	return slices.DeleteFunc(targets, func(t uint32) bool { return t == packTarget })
}

// dropKeysReplacedByPack checks whether frame seq of k completes a run's pack (merged output). If so, it removes the
// keys of the run's targets, because the pack now holds their output.
func (idx *frameIndex) dropKeysReplacedByPack(k Key, seq uint64) {
	if !isLastPackPart(k, seq) {
		return
	}
	for _, target := range idx.unpackedTargets(k.Run) {
		idx.drop(Key{k.Run, target})
	}
}

// isPacked reports whether the outputs of the given run have been merged into a complete pack.
func (idx *frameIndex) isPacked(run uint64) bool {
	e, ok := idx.find(PackKey(run))
	return ok && e.lastSeq == LastPart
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

// extents returns the extents of e in order. The result aliases either the index's memory or buf.
func (idx *frameIndex) extents(e *indexEntry, buf []extent) []extent {
	if e.overflowID != 0 {
		return idx.overflows[e.overflowID-1].extents
	}
	return append(buf[:0], newExtent(0, 0, e.seg, int64(e.off), int(e.diskBytes)))
}

func (idx *frameIndex) firstExtent(e *indexEntry) extent {
	var buf [1]extent
	if exts := idx.extents(e, buf[:0]); len(exts) > 0 {
		return exts[0]
	}
	return extent{} // a trimmed feed may have no extents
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
		o.extents = append(make([]extent, 0, 2), newExtent(0, 0, e.seg, int64(e.off), int(e.diskBytes)))
	}
	return o
}

// addRecord indexes the Data or Skip frame r, which is stored at offset off of segment seg.
func (idx *frameIndex) addRecord(r *record, seg uint32, off int64) {
	idx.dropKeysReplacedByPack(r.key, r.Seq)
	e := new(idx.findOrNew(r.key))
	defer idx.saveEntry(e)
	var last extent
	if e.overflowID != 0 {
		if exts := idx.overflows[e.overflowID-1].extents; len(exts) > 0 {
			last = exts[len(exts)-1]
		}
	} else if e.diskBytes > 0 {
		last = newExtent(0, 0, e.seg, int64(e.off), int(e.diskBytes))
	}
	if last.diskBytes() > 0 && last.canExtend(seg, off, r.size) {
		idx.liveBytes[seg] += int64(r.size)
		if e.overflowID != 0 {
			exts := idx.overflows[e.overflowID-1].extents
			exts[len(exts)-1].seqAndSize += uint64(r.size)
		} else {
			e.diskBytes += uint32(r.size)
		}
	} else {
		idx.appendExtent(e, newExtent(e.storedBytes, r.Seq, seg, off, r.size))
	}
	idx.addFrameSizesToEntry(e, r.Seq, uint64(len(r.Data)), r.Skipped)
}

// appendExtent adds ext as the last extent of e.
func (idx *frameIndex) appendExtent(e *indexEntry, ext extent) {
	idx.liveBytes[ext.seg] += int64(ext.diskBytes())
	if e.overflowID == 0 && e.diskBytes == 0 && ext.pos == 0 {
		e.seg = ext.seg
		e.off = ext.off
		e.diskBytes = uint32(ext.diskBytes())
		return
	}
	o := idx.getOrCreateOverflow(e)
	o.extents = append(o.extents, ext)
}

func (idx *frameIndex) addFrameSizesToEntry(e *indexEntry, seq, stored, skipped uint64) {
	e.lastSeq = seq
	e.storedBytes += stored
	if skipped > 0 {
		idx.getOrCreateOverflow(e).skippedBytes += skipped
	}
}

// replaceExtents updates the locations of k's frames after a compaction. Within the segments numbered firstSeg to
// lastSeg, it replaces k's extents (frame ranges) with newExtents.
func (idx *frameIndex) replaceExtents(k Key, firstSeg, lastSeg uint32, newExtents []extent) {
	e := new(idx.findOrNew(k))
	defer idx.saveEntry(e)
	if e.overflowID == 0 && len(newExtents) == 1 {
		e.seg = newExtents[0].seg
		e.off = newExtents[0].off
		e.diskBytes = uint32(newExtents[0].diskBytes())
		return
	}
	o := idx.getOrCreateOverflow(e)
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
