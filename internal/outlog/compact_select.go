package outlog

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
	sealed := s.segs.sealed()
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
		if s.deadBytes(seg) != 0 {
			earlierSegmentsClean = false
		}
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
	for _, seg := range s.segs.sealed() {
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

// widenCompactionRange returns a range of segment numbers to compact. The range holds sealed[i], which must be at least
// half reclaimable, and any neighbors that are worth compacting with it.
func (s *Store) widenCompactionRange(sealed []*segment, i int, earlierSegmentsClean bool) (firstNo, lastNo uint64) {
	// Add the following segments while they are at least half reclaimable too.
	var keptBytes, readBytes int64
	end := i
	for ; end < len(sealed); end++ {
		seg := sealed[end]
		if !s.isAtLeastHalfReclaimable(seg, earlierSegmentsClean) {
			break
		}
		keptBytes += seg.Bytes - s.reclaimableBytes(seg, earlierSegmentsClean)
		if !seg.isFullyReclaimable(s.index, earlierSegmentsClean) {
			readBytes += seg.Bytes
		}
		// The result must fit into one segment. Reading is limited too, because it blocks appends.
		tooLarge := keptBytes > s.opts.SegmentBytes || readBytes > 2*s.opts.SegmentBytes
		if tooLarge && end > i {
			break
		}
	}

	// Add the empty segments before sealed[i], because merging them costs nothing.
	start := i
	for start > 0 && sealed[start-1].isEmpty() {
		start--
	}
	return sealed[start].No, sealed[end-1].Last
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
		// The result must fit into half a segment. Reading is limited too, because it blocks appends.
		tooLarge := keptBytes*2 > s.opts.SegmentBytes || readBytes > s.opts.SegmentBytes
		if tooLarge || seg.compactErr != nil {
			return i
		}
	}
	return len(sealed)
}

func (s *Store) isAtLeastHalfReclaimable(seg *segment, earlierSegmentsClean bool) bool {
	return seg.compactErr == nil && s.reclaimableBytes(seg, earlierSegmentsClean)*2 >= seg.Bytes
}

// isFullyReclaimable reports whether compaction can discard all of seg without reading it. earlierSegmentsClean means
// that all earlier segments are free of deleted frames.
func (seg *segment) isFullyReclaimable(idx *frameIndex, earlierSegmentsClean bool) bool {
	return idx.liveBytes[uint32(seg.No)] == 0 && (earlierSegmentsClean || seg.dropBytes == 0)
}

// reclaimableBytes returns how many bytes compacting seg would free. Compaction always frees deleted frames. If all
// earlier segments are clean (free of deleted frames), it also frees seg's deletion markers.
func (s *Store) reclaimableBytes(seg *segment, earlierSegmentsClean bool) int64 {
	if earlierSegmentsClean {
		return s.deadBytes(seg) + seg.dropBytes
	}
	return s.deadBytes(seg)
}

// deadBytes returns the total size of the frames in seg that were deleted, or replaced by their run's merged output.
func (s *Store) deadBytes(seg *segment) int64 {
	return seg.dataBytes - s.index.liveBytes[uint32(seg.No)]
}
