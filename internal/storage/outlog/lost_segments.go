package outlog

import "slices"

// A node normally fetches a missing or damaged segment from a peer. If no node has the segment, it is lost, and reads
// would fail forever. A replicated command then makes all nodes discard it, so that the remaining data can be read
// again. A Store replaces a lost segment with an empty one, whereas a Feed drops it.

// DiscardLostSegments gives up on segments that every node has lost, and replaces them with empty ones. Reads then work
// again, as soon as this node has all other segments. Every node calls the method for the same Raft log entry, so their
// segment lists stay identical.
//
// If a lost segment recorded a deletion, the deleted output may reappear. That is harmless, because callers never read
// or count that output.
func (s *Store) DiscardLostSegments(lost []SegmentInfo) error {
	if err := s.Err(); err != nil {
		return err
	}
	for _, info := range lost {
		if err := s.sealIfNewestSegment(info); err != nil {
			return err
		}
		s.replaceWithEmptySegment(info)
	}
	return s.reindexToleratingDamage()
}

// sealIfNewestSegment closes the given segment to further writes and starts a new one, but only if the given segment is
// the newest. Call it before emptying or dropping a segment, because the store must always have a segment to append to.
func (s *Store) sealIfNewestSegment(info SegmentInfo) error {
	if !s.isNewestSegment(info) {
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.startSegment(info.FirstNo + 1)
}

// replaceWithEmptySegment replaces the given segment file with an empty one, and discards any partial local copy. It
// does nothing if the segment no longer exists or was compacted in the meantime.
func (s *Store) replaceWithEmptySegment(info SegmentInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, seg := range s.segs {
		if !seg.isSameGeneration(info) {
			continue
		}
		s.segs = slices.Clone(s.segs) // readers and ImportSegment may still use the old list
		// Gen normally counts compactions. Raising it tells the replacement apart from the lost segment.
		s.segs[i] = newSegment(SegmentInfo{FirstNo: seg.FirstNo, LastNo: seg.LastNo, Gen: seg.Gen + 1})
		s.retired = append(s.retired, seg)
		s.dirDirty = true
		s.discardIndex()
		return
	}
}

// DiscardLostSegments drops the given segments, which are missing from every node. It also drops all older segments,
// because a feed must not have gaps. The records in all these segments count as dropped.
//
// Afterward, the caller must append at least one record. The feed continues its numbering from that record.
func (f *Feed) DiscardLostSegments(lost []SegmentInfo) error {
	s := f.Store
	if err := s.Err(); err != nil {
		return err
	}

	// Find the newest lost segment that is still in the feed. A segment covers the segment numbers FirstNo through
	// LastNo.
	var lastLost uint64
	for _, info := range lost {
		if err := s.sealIfNewestSegment(info); err != nil {
			return err
		}
		s.mu.RLock()
		if s.segs.findSameGeneration(info) != nil {
			lastLost = max(lastLost, info.LastNo)
		}
		s.mu.RUnlock()
	}

	// Drop that segment and all older ones, but always keep the newest segment.
	s.mu.Lock()
	count := 0
	for count < len(s.segs)-1 && s.segs[count].LastNo <= lastLost {
		count++
	}
	if count > 0 {
		s.retireOldestSegments(count)
		s.discardIndex()
	}
	s.mu.Unlock()
	return s.reindexToleratingDamage()
}
