package outlog

import "errors"

// DiscardLost replaces segments that no node has with empty segments, discarding any part of them that is on this disk.
// Reads work again once no other segment is missing. Lose is called from a replicated command, so all nodes end up with
// the same segment list. Entries of lost that match no listed segment of the same generation are ignored.
//
// Frames that were deleted by drop frames in the lost segments reappear in the index, but no caller reads or counts
// them.
func (s *Store) DiscardLost(lost []SegmentInfo) error {
	if err := s.Failed(); err != nil {
		return err
	}
	for _, info := range lost {
		if err := s.sealIfHead(info); err != nil {
			return err
		}
		s.replaceWithEmpty(info)
	}
	return s.reindexInWriter()
}

// sealIfHead starts a new head if info is the current head, because an empty segment cannot be the head.
func (s *Store) sealIfHead(info SegmentInfo) error {
	s.mu.RLock()
	isHead := s.segs.head().sameAs(info)
	s.mu.RUnlock()
	if !isHead {
		return nil
	}
	if err := s.flush(); err != nil {
		return err
	}
	return s.startSegment(info.No + 1)
}

func (s *Store) replaceWithEmpty(info SegmentInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, seg := range s.segs {
		if !seg.sameAs(info) {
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

// DiscardLost drops segments that no node has. It also drops all older segments, because a feed must not have gaps.
// Their records are counted as dropped. The caller must append at least one record afterward, and numbering continues
// from that record.
func (f *Feed) DiscardLost(lost []SegmentInfo) error {
	s := f.Store
	if err := s.Failed(); err != nil {
		return err
	}
	var lastLost uint64
	for _, info := range lost {
		if err := s.sealIfHead(info); err != nil {
			return err
		}
		s.mu.RLock()
		if s.segs.findSame(info) != nil {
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
	return s.reindexInWriter()
}

// reindexInWriter calls reindex on behalf of the writer. If another segment turns out to be damaged, that segment is
// marked as missing and no error is returned.
func (s *Store) reindexInWriter() error {
	if err := s.reindex(); err != nil && !errors.Is(err, ErrMismatch) {
		return err
	}
	return nil
}
