package outlog

import (
	"errors"
	"fmt"
	"slices"
)

// Reindex retries building the index. The store normally builds the index when the last missing segment arrives. If
// that fails, reads keep failing until Reindex succeeds.
func (s *Store) Reindex() error {
	s.supplyMu.Lock()
	defer s.supplyMu.Unlock()
	return s.reindex()
}

// reindex rebuilds the index. It does nothing if the index is already complete or segments are still missing.
func (s *Store) reindex() error {
	for {
		s.mu.RLock()
		sealed := s.segs.sealed()
		done := s.complete || s.segs.anyMissing()
		s.mu.RUnlock()
		if done {
			return nil
		}
		idx := newFrameIndex()
		allStats := make([]segmentStats, 0, len(sealed))
		for _, seg := range sealed {
			summary, err := s.loadSummary(s.lockAndViewSegment(seg))
			if err != nil {
				return s.markMissingIfDamaged(seg, err)
			}
			idx.addSummary(uint32(seg.No), summary)
			allStats = append(allStats, summary.segmentStats)
		}
		finished, err := s.finishReindex(idx, sealed, allStats)
		if finished || err != nil {
			return err
		}
	}
}

// finishReindex completes the partly rebuilt index idx, and makes it the store's index. indexedSegs lists the segments
// that idx already covers. It returns false if the store's segment list no longer starts with indexedSegs.
//
// Appends are blocked while it reads the newest segment, because it holds s.mu. This pause occurs once after a node is
// restored from a snapshot.
func (s *Store) finishReindex(idx *frameIndex, indexedSegs []*segment, allStats []segmentStats) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	unchanged := len(s.segs) > len(indexedSegs) && slices.Equal(s.segs[:len(indexedSegs)], indexedSegs)
	if !unchanged || s.segs.anyMissing() {
		return false, nil
	}
	for _, seg := range s.segs[len(indexedSegs):] {
		summary, err := s.loadSummary(s.viewOfSegment(seg))
		if err != nil {
			return false, fmt.Errorf("read segment %d: %w", seg.No, err)
		}
		idx.addSummary(uint32(seg.No), summary)
		allStats = append(allStats, summary.segmentStats)
	}
	for i, seg := range s.segs {
		seg.segmentStats = allStats[i]
	}
	s.index = idx
	s.complete = true
	return true, nil
}

// reindexToleratingDamage rebuilds the index if necessary. A damaged segment is marked as missing and causes no error.
// It is meant for the goroutine that applies Raft entries.
func (s *Store) reindexToleratingDamage() error {
	if err := s.reindex(); err != nil && !errors.Is(err, ErrMismatch) {
		return err
	}
	return nil
}

// discardIndex makes the store unreadable until reindex has built a new index. The caller must hold s.mu.
func (s *Store) discardIndex() {
	s.complete = false
	s.index = nil
}

func (s *Store) lockAndViewSegment(seg *segment) *segmentView {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.viewOfSegment(seg)
}

func (s *Store) loadSummary(v *segmentView) (*segmentSummary, error) {
	if v.info.isEmpty() {
		return &segmentSummary{segmentStats: newSegmentStats()}, nil
	}
	if summary, ok := s.readIndexFile(v.info); ok {
		return summary, nil
	}
	return s.scanSegmentFile(v)
}

// scanSegmentFile reads and verifies a segment's whole file, and returns its summary.
func (s *Store) scanSegmentFile(v *segmentView) (*segmentSummary, error) {
	h, err := s.files.acquire(v.info.fileName(), openExisting)
	if err != nil {
		return nil, err
	}
	defer s.files.release(h)
	v.file = h
	return summarizeSegment(v)
}

// markMissingIfDamaged handles an error from reading seg. If the file is absent or corrupt, the segment is marked as
// missing, to be fetched from a peer. If the segment and its file were removed from the store in the meantime, the
// result is ErrStale.
func (s *Store) markMissingIfDamaged(seg *segment, err error) error {
	if !isMissingOrCorrupt(err) {
		return fmt.Errorf("read segment %d: %w", seg.No, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.segs.find(seg.No) != seg {
		return fmt.Errorf("read segment %d: %w", seg.No, ErrStale)
	}
	seg.Hole = seg.Bytes
	seg.HoleCRC = seg.CRC
	seg.synced = false
	s.discardIndex()
	return segmentMismatchError(seg.No, err)
}
