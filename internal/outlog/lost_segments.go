package outlog

import "errors"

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

// sealIfNewestSegment prepares a segment to be emptied or dropped. Neither is allowed for the newest segment. So if
// info describes the newest segment, a new segment is started.
func (s *Store) sealIfNewestSegment(info SegmentInfo) error {
	s.mu.RLock()
	isHead := s.segs.newest().isSameGeneration(info)
	s.mu.RUnlock()
	if !isHead {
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
		s.segs = append(segmentList{}, s.segs...) // copy, because readers and Supply hold the old list
		s.segs[i] = &segment{
			SegmentInfo: SegmentInfo{No: seg.No, Last: seg.Last, Gen: seg.Gen + 1}, segmentStats: newSegmentStats(),
		}
		s.retired = append(s.retired, seg)
		s.dirDirty = true
		s.complete = false
		s.index = nil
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
	n := 0
	for ; n < len(s.segs)-1 && s.segs[n].Last <= lastLost; n++ {
		s.dropped += s.segs[n].Records
	}
	if n > 0 {
		s.retired = append(s.retired, s.segs[:n]...)
		s.segs = append(segmentList{}, s.segs[n:]...)
		s.complete, s.index = false, nil
	}
	s.mu.Unlock()
	return s.reindexToleratingDamage()
}

// reindexToleratingDamage rebuilds the index if necessary. A damaged segment is marked as missing and causes no error.
// It is meant for the goroutine that applies Raft entries.
func (s *Store) reindexToleratingDamage() error {
	if err := s.reindex(); err != nil && !errors.Is(err, ErrMismatch) {
		return err
	}
	return nil
}
