package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
)

// NextCompaction returns the first range of segment numbers that is worth passing to Compact. Two kinds of range
// qualify:
//   - Segments that are each at least half deleted. Their remaining frames must fit into one segment.
//   - Small segments. Together, their remaining frames must fit into half a segment.
//
// Once no range is left, the store is at most twice as large as its undeleted frames.
func (s *Store) NextCompaction() (firstNo, lastNo uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return 0, 0, false
	}
	sealed := s.segs[:len(s.segs)-1]
	// Until a segment with dead frames is found, drop frames have nothing to delete and can be reclaimed too.
	earlierSegmentsClean := true
	for i, seg := range sealed {
		if !seg.isEmpty() && s.isAtLeastHalfReclaimable(seg, earlierSegmentsClean) {
			firstNo, lastNo = s.widenCompactionRange(sealed, i, earlierSegmentsClean)
			return firstNo, lastNo, true
		}
		if count := s.countMergeableSegments(sealed[i:]); count > 1 {
			return seg.No, sealed[i+count-1].Last, true
		}
		earlierSegmentsClean = earlierSegmentsClean && s.deadBytes(seg) == 0
	}
	return 0, 0, false
}

// NextDeletionMarkerCleanup picks a segment to compact so that deletion markers can be freed. A marker can be freed
// only after its deleted frames are gone from the disk, so it picks the oldest segment with deleted frames. ok is true
// only if the markers in sealed segments take more space than one full segment.
//
// Do not call it in a loop until ok is false. The loop could rewrite one segment after another.
func (s *Store) NextDeletionMarkerCleanup() (firstNo, lastNo uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete {
		return 0, 0, false
	}
	var oldest *segment
	var dropBytes int64
	for _, seg := range s.segs[:len(s.segs)-1] {
		if oldest == nil && seg.compactErr == nil && s.deadBytes(seg) > 0 {
			oldest = seg
		}
		dropBytes += seg.dropBytes
	}
	if oldest == nil || dropBytes <= s.opts.SegmentBytes {
		return 0, 0, false
	}
	return oldest.No, oldest.Last, true
}

// deadBytes returns the total size of the frames in seg that were deleted, or replaced by their run's merged output.
func (s *Store) deadBytes(seg *segment) int64 {
	return seg.dataBytes - s.index.liveBytes[uint32(seg.No)]
}

// reclaimableBytes returns how many bytes compacting seg would free. Compaction always frees deleted frames. If all
// earlier segments are clean (free of deleted frames), it also frees seg's deletion markers.
func (s *Store) reclaimableBytes(seg *segment, earlierSegmentsClean bool) int64 {
	if earlierSegmentsClean {
		return s.deadBytes(seg) + seg.dropBytes
	}
	return s.deadBytes(seg)
}

func (s *Store) isAtLeastHalfReclaimable(seg *segment, earlierSegmentsClean bool) bool {
	return seg.compactErr == nil && s.reclaimableBytes(seg, earlierSegmentsClean)*2 >= seg.Bytes
}

// widenCompactionRange adds neighboring segments to a compaction of sealed[i], and returns the range of segment
// numbers. At least half of sealed[i] must be reclaimable.
//
// Going backward, it adds empty segments, which cost nothing to merge away. Going forward, it adds segments that are at
// least half reclaimable, within two limits:
//   - The result must fit into one segment.
//   - At most two segments' worth of bytes may be read, because reading blocks appends.
func (s *Store) widenCompactionRange(sealed []*segment, i int, earlierSegmentsClean bool) (from, to uint64) {
	j := i
	for keptBytes, readBytes := int64(0), int64(0); j < len(sealed) &&
		s.isAtLeastHalfReclaimable(sealed[j], earlierSegmentsClean); j++ {
		seg := sealed[j]
		keptBytes += seg.Bytes - s.reclaimableBytes(seg, earlierSegmentsClean)
		if !seg.isFullyReclaimable(s.index, earlierSegmentsClean) {
			readBytes += seg.Bytes
		}
		if j > i && (keptBytes > s.opts.SegmentBytes || readBytes > 2*s.opts.SegmentBytes) {
			break
		}
	}
	for i > 0 && sealed[i-1].isEmpty() {
		i--
	}
	return sealed[i].No, sealed[j-1].Last
}

// isFullyReclaimable reports whether compaction can discard all of seg without reading it. earlierSegmentsClean means
// that all earlier segments are free of deleted frames.
func (seg *segment) isFullyReclaimable(idx *frameIndex, earlierSegmentsClean bool) bool {
	return idx.liveBytes[uint32(seg.No)] == 0 && (earlierSegmentsClean || seg.dropBytes == 0)
}

// countMergeableSegments returns how many segments from the start of the list are small enough to merge into one. There
// are two limits:
//   - The result must fit into half a segment.
//   - At most one segment's worth of bytes may be read, because reading blocks appends.
func (s *Store) countMergeableSegments(sealed []*segment) int {
	var keptBytes, readBytes int64
	for i, seg := range sealed {
		keptBytes += s.index.liveBytes[uint32(seg.No)] + seg.dropBytes
		readBytes += seg.Bytes
		if keptBytes*2 > s.opts.SegmentBytes || readBytes > s.opts.SegmentBytes || seg.compactErr != nil {
			return i
		}
	}
	return len(sealed)
}

// Compact merges the sealed segments numbered firstNo to lastNo into one new segment, which may be empty. It discards
// deleted frames and unneeded deletion markers. Compact is called from a replicated command, so all nodes end up with
// the same segment.
//
// A node can't build the new segment in two cases:
//   - The node has yet to fetch some segments. It marks the new segment as missing, to be fetched from a peer.
//   - A source segment is corrupt. With Options.PeersHaveCopies, the node marks the new segment as missing. Otherwise
//     it keeps the source segments, and CompactionErr reports the error.
func (s *Store) Compact(firstNo, lastNo uint64) error {
	if err := s.Err(); err != nil {
		return err
	}
	s.mu.RLock()
	start, end := s.segs.findSealedSegments(firstNo, lastNo)
	sources := s.segs[start:end:end]
	complete := s.complete
	idx := s.index
	s.mu.RUnlock()
	if len(sources) == 0 {
		return nil
	}
	out := &segment{
		SegmentInfo:  SegmentInfo{No: sources[0].No, Last: sources[len(sources)-1].Last},
		segmentStats: newSegmentStats(),
	}
	for _, seg := range sources {
		out.Gen = max(out.Gen, seg.Gen+1)
	}
	if !complete {
		out.Unknown = true
		s.replaceSegments(sources, out, nil)
		return nil
	}
	c := compactor{store: s, out: out, index: idx, relocations: make(map[Key]*relocatedFrames)}
	defer c.close()
	for _, seg := range s.segs[:start] {
		if seg.dataBytes > c.index.liveBytes[uint32(seg.No)] {
			c.earlierDead = append(c.earlierDead, seg.segmentStats)
		}
	}
	if err := c.run(sources); err != nil {
		return s.abortCompaction(sources, out, err)
	}
	s.replaceSegments(sources, out, c.relocations)
	return s.reindexToleratingDamage() // a source may have been marked as missing in the meantime
}

// abortCompaction handles an error during compaction:
//   - A write error fails the store permanently.
//   - If source data is absent or corrupt and other nodes have copies, the result is marked as missing, to be fetched
//     from a peer.
//   - After any other read error, the source segments are kept unchanged.
func (s *Store) abortCompaction(sources []*segment, out *segment, err error) error {
	if storeErr := s.Err(); storeErr != nil {
		return storeErr
	}
	if removeErr := s.files.remove(out.fileName()); removeErr != nil {
		return s.markFailed(fmt.Errorf("remove segment %d: %w", out.No, removeErr))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opts.PeersHaveCopies && isMissingOrCorrupt(err) {
		missing := SegmentInfo{No: out.No, Last: out.Last, Gen: out.Gen, Unknown: true}
		s.complete, s.index = false, nil
		s.replaceSegmentsLocked(sources, &segment{SegmentInfo: missing, segmentStats: newSegmentStats()}, nil)
		return nil
	}
	for _, seg := range sources {
		seg.compactErr = err
	}
	return nil
}

// CompactionErr returns the read errors that aborted earlier compactions, or nil. Compact can't return these errors: it
// runs in a Raft command, and one node's read error must not fail the command.
func (s *Store) CompactionErr() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var errs []error
	for _, seg := range s.segs {
		errs = append(errs, seg.compactErr)
	}
	return errors.Join(errs...)
}

// replaceSegments replaces the source segments of a compaction with the merged segment, and updates the index.
func (s *Store) replaceSegments(sources []*segment, merged *segment, relocations map[Key]*relocatedFrames) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replaceSegmentsLocked(sources, merged, relocations)
}

func (s *Store) replaceSegmentsLocked(sources []*segment, merged *segment, relocations map[Key]*relocatedFrames) {
	i := slices.Index(s.segs, sources[0])
	s.segs = slices.Concat(s.segs[:i], []*segment{merged}, s.segs[i+len(sources):])
	s.retired = append(s.retired, sources...)
	s.dirDirty = true
	if s.index == nil {
		return
	}
	for _, seg := range sources {
		delete(s.index.liveBytes, uint32(seg.No))
	}
	s.index.liveBytes[uint32(merged.No)] = merged.dataBytes
	for k, reloc := range relocations {
		s.index.replaceExtents(k, uint32(merged.No), uint32(merged.Last), reloc.extents)
	}
}

// relocatedFrames records where a compaction has written one key's frames in the new segment.
type relocatedFrames struct {
	pos     uint64 // position of the next frame's data in the key's stream
	extents []extent
}

// compactor copies the frames that are still needed from several segments into one new segment.
type compactor struct {
	store       *Store
	index       *frameIndex
	earlierDead []segmentStats // stats of the segments before the range that have dead frames
	relocations map[Key]*relocatedFrames
	out         *segment
	outFile     *fileHandle
	buf         []byte
}

func (c *compactor) run(sources []*segment) error {
	for _, seg := range sources {
		if seg.isFullyReclaimable(c.index, len(c.earlierDead) == 0) {
			continue
		}
		if err := c.copySegment(seg); err != nil {
			return err
		}
	}
	return c.flush()
}

func (c *compactor) copySegment(seg *segment) error {
	h, err := c.store.files.acquire(seg.fileName(), false)
	if err != nil {
		return err
	}
	defer c.store.files.release(h)
	view := &segmentView{info: seg.SegmentInfo, flushed: seg.Bytes, file: h}
	scan := newFrameScanner(view, magicLen, 4*readBufferSize, nil)
	for {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if r.isDeletionMarker() {
			if !c.mustKeepDeletionMarker(r.key.Run) {
				continue
			}
		} else if !c.recordNewLocationIfLive(&r, uint32(seg.No), off) {
			continue
		}
		if err := c.writeRecord(&r, scan.rawBytes(&r)); err != nil {
			return err
		}
	}
}

// mustKeepDeletionMarker reports whether a run's deletion marker is still needed. It is needed while an earlier segment
// may hold deleted frames of the run.
func (c *compactor) mustKeepDeletionMarker(run uint64) bool {
	return slices.ContainsFunc(c.earlierDead, func(s segmentStats) bool { return s.minRun <= run && run <= s.maxRun })
}

// recordNewLocationIfLive records where frame r will be in the new segment, and returns true. If the frame has been
// deleted, it returns false instead.
func (c *compactor) recordNewLocationIfLive(r *record, oldSeg uint32, oldOff int64) bool {
	reloc := c.relocations[r.key]
	if reloc == nil {
		e, ok := c.index.find(r.key)
		if !ok {
			return false
		}
		var buf [1]extent
		exts := c.index.extents(&e, buf[:0])
		if first := exts[0]; oldSeg < first.seg || (oldSeg == first.seg && oldOff < int64(first.off)) {
			return false // the key was dropped after this frame and then reused
		}
		i := slices.IndexFunc(exts, func(ext extent) bool { return ext.seg >= oldSeg })
		reloc = &relocatedFrames{pos: exts[i].pos}
		c.relocations[r.key] = reloc
	}
	outSeg := uint32(c.out.No)
	outOff := max(c.out.Bytes, magicLen)
	if n := len(reloc.extents); n > 0 && reloc.extents[n-1].canExtend(outSeg, outOff, r.size) {
		reloc.extents[n-1].seqAndSize += uint64(r.size)
	} else {
		reloc.extents = append(reloc.extents, newExtent(reloc.pos, r.Seq, outSeg, outOff, r.size))
	}
	reloc.pos += uint64(len(r.Data))
	return true
}

func (c *compactor) writeRecord(r *record, raw []byte) error {
	if c.out.Bytes == 0 {
		if err := c.appendBytes([]byte(segmentMagic)); err != nil {
			return err
		}
	}
	if c.out.Bytes+int64(r.size) > maxSegmentBytes {
		return fmt.Errorf("compact segment %d: %w", c.out.No, ErrTooLarge)
	}
	c.out.countRecord(r)
	return c.appendBytes(raw)
}

func (c *compactor) appendBytes(p []byte) error {
	c.buf = append(c.buf, p...)
	c.out.Bytes += int64(len(p))
	c.out.CRC = crc32.Update(c.out.CRC, castagnoli, p)
	if len(c.buf) < 4*readBufferSize {
		return nil
	}
	return c.flush()
}

func (c *compactor) flush() error {
	if len(c.buf) == 0 {
		return nil
	}
	if c.outFile == nil {
		h, err := c.store.files.acquire(c.out.fileName(), true)
		if err != nil {
			return c.store.markFailed(fmt.Errorf("create segment %d: %w", c.out.No, err))
		}
		c.outFile = h
	}
	if _, err := c.outFile.WriteAt(c.buf, c.out.flushed); err != nil {
		return c.store.markFailed(fmt.Errorf("write segment %d: %w", c.out.No, err))
	}
	c.out.flushed += int64(len(c.buf))
	c.buf = c.buf[:0]
	return nil
}

func (c *compactor) close() {
	if c.outFile != nil {
		c.store.files.release(c.outFile)
	}
}
