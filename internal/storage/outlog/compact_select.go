package outlog

// This file chooses the segments that are worth compacting. Compaction rewrites sealed segments (all but the newest) to
// free two kinds of bytes:
//   - Dead frames, which hold deleted output. They can always be freed.
//   - Deletion markers, which record that earlier frames were deleted. A marker can be freed only when those frames are
//     gone from the disk. That is certain if all earlier segments are clean, which means that they have no dead frames.
//
// A segment covers the segment numbers from FirstNo to LastNo. The two differ if compaction has merged several
// segments.

// NextCompaction returns the next range of segments to pass to Compact. It picks segments that are at least half
// deleted data, or that are small enough to merge. ok is false if there is nothing to compact.
//
// After all such ranges are compacted, the store is at most twice the size of its undeleted data.
func (s *Store) NextCompaction() (firstNo, lastNo uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete { // this node lacks some segments, or has not indexed them
		return 0, 0, false
	}

	sealed := s.segs.sealed()
	earlierSegmentsClean := true
	for i, seg := range sealed {
		if !seg.isEmpty() && s.isAtLeastHalfReclaimable(seg, earlierSegmentsClean) {
			firstNo, lastNo = s.widenCompactionRange(sealed, i, earlierSegmentsClean)
			return firstNo, lastNo, true
		}
		if count := s.countMergeableSegments(sealed[i:]); count > 1 {
			return seg.FirstNo, sealed[i+count-1].LastNo, true
		}
		if s.deadBytes(seg) != 0 {
			earlierSegmentsClean = false
		}
	}
	return 0, 0, false
}

// NextDeletionMarkerCleanup chooses a segment to compact when deletion markers take up too much space. ok is false
// unless the total size of the markers exceeds the size of a full segment.
//
// Avoid calling this method in a loop, because that could rewrite one segment after another.
func (s *Store) NextDeletionMarkerCleanup() (firstNo, lastNo uint64, ok bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.complete { // this node lacks some segments, or has not indexed them
		return 0, 0, false
	}

	// A marker can be freed only after the frames that it deleted are gone, so pick the oldest segment with dead
	// frames.
	var oldest *segment
	var markerBytes int64
	for _, seg := range s.segs.sealed() {
		isReadable := seg.compactErr == nil // no earlier compaction failed to read it
		if oldest == nil && isReadable && s.deadBytes(seg) > 0 {
			oldest = seg
		}
		markerBytes += seg.markerBytes
	}
	if oldest == nil || markerBytes <= s.opts.SegmentBytes {
		return 0, 0, false
	}
	return oldest.FirstNo, oldest.LastNo, true
}

// widenCompactionRange returns a range of segment numbers to compact. The range holds sealed[i] and any neighbors that
// are worth compacting with it. The caller has checked that compaction would free at least half of sealed[i].
func (s *Store) widenCompactionRange(sealed []*segment, i int, earlierSegmentsClean bool) (firstNo, lastNo uint64) {
	last := i + s.countReclaimableSegments(sealed[i:], earlierSegmentsClean) - 1

	// Add the empty segments before sealed[i], because merging them costs nothing.
	first := i
	for first > 0 && sealed[first-1].isEmpty() {
		first--
	}
	return sealed[first].FirstNo, sealed[last].LastNo
}

// countReclaimableSegments returns how many segments at the start of the list are worth compacting together. Compaction
// must free at least half of each segment, and the segments must fit into one compaction.
//
// earlierSegmentsClean is true if no segment before the list still holds deleted output.
func (s *Store) countReclaimableSegments(sealed []*segment, earlierSegmentsClean bool) int {
	var keptBytes, readBytes int64
	for i, seg := range sealed {
		// earlierSegmentsClean needs no update, because one compaction frees the deleted output of all these segments.
		if !s.isAtLeastHalfReclaimable(seg, earlierSegmentsClean) {
			return i
		}
		keptBytes += seg.Bytes - s.reclaimableBytes(seg, earlierSegmentsClean)
		if !seg.isFullyReclaimable(s.index, earlierSegmentsClean) {
			readBytes += seg.Bytes
		}
		// The result must fit into one segment. Reading is limited too, because it blocks appends.
		tooLarge := keptBytes > s.opts.SegmentBytes || readBytes > 2*s.opts.SegmentBytes
		// The first segment may have any size.
		if tooLarge && i > 0 {
			return i
		}
	}
	return len(sealed)
}

// countMergeableSegments returns how many segments at the start of the list are small enough to merge into one.
func (s *Store) countMergeableSegments(sealed []*segment) int {
	var keptBytes, readBytes int64
	for i, seg := range sealed {
		keptBytes += s.index.liveBytes[uint32(seg.FirstNo)] + seg.markerBytes
		readBytes += seg.Bytes
		// The result must fit into half a segment. Reading is limited too, because it blocks appends.
		tooLarge := keptBytes*2 > s.opts.SegmentBytes || readBytes > s.opts.SegmentBytes
		if tooLarge || seg.compactErr != nil {
			return i
		}
	}
	return len(sealed)
}

// isAtLeastHalfReclaimable reports whether a compaction would free at least half of seg. It returns false if an earlier
// compaction failed to read seg.
func (s *Store) isAtLeastHalfReclaimable(seg *segment, earlierSegmentsClean bool) bool {
	return seg.compactErr == nil && s.reclaimableBytes(seg, earlierSegmentsClean)*2 >= seg.Bytes
}

// isFullyReclaimable reports whether compaction can discard the whole segment without reading it.
func (seg *segment) isFullyReclaimable(idx *frameIndex, earlierSegmentsClean bool) bool {
	return idx.liveBytes[uint32(seg.FirstNo)] == 0 && (earlierSegmentsClean || seg.markerBytes == 0)
}

// reclaimableBytes returns how many bytes a compaction of seg would free.
func (s *Store) reclaimableBytes(seg *segment, earlierSegmentsClean bool) int64 {
	if earlierSegmentsClean {
		return s.deadBytes(seg) + seg.markerBytes
	}
	return s.deadBytes(seg)
}

// deadBytes returns how many bytes of the segment are no longer in use. They hold output that was deleted, or replaced
// by a merged copy.
func (s *Store) deadBytes(seg *segment) int64 {
	return seg.dataBytes - s.index.liveBytes[uint32(seg.FirstNo)]
}
