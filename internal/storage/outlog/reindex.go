package outlog

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// The in-memory index must cover every segment, so the store discards it whenever a segment is missing or damaged. Once
// all segments are back, the index is rebuilt from a summary of each segment. Most of that work happens without the
// store's lock, so that appends can continue.

// Reindex retries building the index. The store normally builds the index when the last missing segment arrives. If
// that fails, reads keep failing until Reindex succeeds.
func (s *Store) Reindex() error {
	s.supplyMu.Lock()
	defer s.supplyMu.Unlock()
	return s.reindex()
}

// reindex rebuilds the index. It does nothing if the index is already built, or if this node has yet to fetch some
// segments.
func (s *Store) reindex() error {
	for {
		s.mu.RLock()
		sealed := s.segs.sealed()
		done := s.complete || s.segs.anyMissing()
		s.mu.RUnlock()
		if done {
			return nil
		}

		// Index the sealed segments (all but the newest) without holding the lock.
		idx := newFrameIndex()
		allStats := make([]segmentStats, 0, len(sealed)) // allStats[i] belongs to sealed[i]
		for _, seg := range sealed {
			summary, err := s.loadSummary(s.lockAndViewSegment(seg))
			if err != nil {
				return s.markMissingIfDamaged(seg, err)
			}
			idx.addSummary(uint32(seg.FirstNo), summary)
			allStats = append(allStats, summary.segmentStats)
		}

		finished, err := s.finishReindex(idx, sealed, allStats)
		if finished || err != nil {
			return err
		}
		// The segments changed in the meantime, so start over.
	}
}

// finishReindex adds the remaining segments to idx, and makes idx the store's index. indexedSegs lists the segments
// that are already in idx, and allStats holds their statistics.
//
// It returns false if those segments have changed since they were indexed. The caller must then start over.
func (s *Store) finishReindex(idx *frameIndex, indexedSegs []*segment, allStats []segmentStats) (bool, error) {
	// The lock blocks appends while the newest segment is read. This pause occurs once after a node is restored from a
	// snapshot.
	s.mu.Lock()
	defer s.mu.Unlock()
	unchanged := len(s.segs) > len(indexedSegs) && slices.Equal(s.segs[:len(indexedSegs)], indexedSegs)
	if !unchanged || s.segs.anyMissing() {
		return false, nil
	}

	for _, seg := range s.segs[len(indexedSegs):] {
		summary, err := s.loadSummary(s.viewOfSegment(seg))
		if err != nil {
			return false, fmt.Errorf("read segment %d: %w", seg.FirstNo, s.noteReadError(seg.FirstNo, err))
		}
		idx.addSummary(uint32(seg.FirstNo), summary)
		allStats = append(allStats, summary.segmentStats)
	}

	for i, seg := range s.segs {
		seg.segmentStats = allStats[i]
	}
	s.index = idx
	s.complete = true
	return true, nil
}

// reindexToleratingDamage is like reindex, but returns no error for a damaged segment (ErrMismatch), because a peer can
// supply a good copy. The goroutine that applies Raft entries uses this variant.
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

// loadSummary returns a summary of a segment's frames. It uses the segment's index file if that is valid, and reads the
// whole segment otherwise.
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

// markMissingIfDamaged handles an error from reading seg, and returns the error to report. If the file is absent or
// corrupt, it marks the segment as missing, so that it is fetched from a peer.
func (s *Store) markMissingIfDamaged(seg *segment, err error) error {
	if !IsDamage(err) {
		return fmt.Errorf("read segment %d: %w", seg.FirstNo, err)
	}

	s.mu.RLock()
	name := seg.fileName()
	s.mu.RUnlock()
	s.setAside(name)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.segs.find(seg.FirstNo) != seg {
		// The segment and its file were removed from the store during the read, so nothing is damaged.
		return fmt.Errorf("read segment %d: %w", seg.FirstNo, ErrStale)
	}

	seg.markDamaged()
	s.discardIndex()
	if errors.Is(err, fs.ErrNotExist) && seg == s.segs.newest() {
		err = errors.Join(err, s.createEmptySegmentFile(seg))
	}
	return segmentMismatchError(seg.FirstNo, err)
}
