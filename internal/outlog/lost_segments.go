package outlog

import "errors"

// DiscardLostSegments gives up on segments that no node has. It replaces each with an empty segment, and discards any
// part of it that this node has. Reads work again once no other segment is missing. An entry of lost is ignored unless
// the store has that segment with the same generation (compaction count).
//
// DiscardLostSegments is called from a replicated command, so all nodes end up with the same segment list.
//
// Deletion markers in the lost segments are lost too. The frames that they deleted reappear in the index, but no caller
// reads or counts those frames.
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

// sealIfNewestSegment starts a new segment if info describes the newest one, so that the caller can then empty or drop
// the segment that info describes. The newest segment must not be emptied or dropped.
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
