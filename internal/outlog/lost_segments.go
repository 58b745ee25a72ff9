package outlog

import "slices"

// DiscardLostSegments gives up on segments that are missing on all nodes, and replaces them with empty segments.
// Partial local copies are discarded. Reads work again once the store has all other segments.
//
// Each listed segment must match one of the store's by number and generation (compaction count), or it is ignored. The
// call comes from a replicated command, so all nodes end up with the same segment list.
//
// A lost segment may have held deletion markers, so deleted frames may reappear in the index. That is harmless, because
// callers never read or count those frames.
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

// sealIfNewestSegment starts a new segment if info describes the newest one. Call it before emptying or dropping a
// segment, because the newest segment must always be available for appends.
func (s *Store) sealIfNewestSegment(info SegmentInfo) error {
	if !s.isNewestSegment(info) {
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.startSegment(info.No + 1)
}

func (s *Store) replaceWithEmptySegment(info SegmentInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, seg := range s.segs {
		if !seg.isSameGeneration(info) {
			continue
		}
		s.segs = slices.Clone(s.segs) // readers and Supply may still use the old list
		s.segs[i] = newSegment(SegmentInfo{No: seg.No, Last: seg.Last, Gen: seg.Gen + 1})
		s.retired = append(s.retired, seg)
		s.dirDirty = true
		s.discardIndex()
		return
	}
}

// DiscardLostSegments drops segments that no node has. It also drops all older segments, because a feed must not have
// gaps. Their records are counted as dropped. The caller must append at least one record afterward, and numbering
// continues from that record.
func (f *Feed) DiscardLostSegments(lost []SegmentInfo) error {
	s := f.Store
	if err := s.Err(); err != nil {
		return err
	}
	var lastLost uint64
	for _, info := range lost {
		if err := s.sealIfNewestSegment(info); err != nil {
			return err
		}
		s.mu.RLock()
		if s.segs.findSameGeneration(info) != nil {
			lastLost = max(lastLost, info.Last)
		}
		s.mu.RUnlock()
	}
	s.mu.Lock()
	count := 0
	for count < len(s.segs)-1 && s.segs[count].Last <= lastLost {
		count++
	}
	if count > 0 {
		s.retireOldestSegments(count)
		s.discardIndex()
	}
	s.mu.Unlock()
	return s.reindexToleratingDamage()
}
