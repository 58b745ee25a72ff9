package outlog

import (
	"errors"
	"slices"
)

// Compaction replaces a range of sealed segments (all but the newest) with one new segment that holds only the frames
// that are still needed. Every node runs the same compaction from the Raft log, and gets the same bytes. A node that
// can't read the sources marks the merged segment as ContentUnknown: its size and checksum are unknown until a peer
// supplies the file.
//
// A segment covers the segment numbers from FirstNo to LastNo. The two differ only after a merge.

// Compact merges the sealed segments numbered firstNo to lastNo into one segment, and leaves out deleted output.
//
// If a source can't be read, Compact does not return an error. The node either fetches the merged segment from a peer,
// or keeps the sources and reports the failure through CompactionErr.
func (s *Store) Compact(firstNo, lastNo uint64) error {
	if err := s.Err(); err != nil {
		return err
	}

	s.mu.RLock()
	start, end := s.segs.findSealedSegments(firstNo, lastNo)
	sources := s.segs[start:end:end]
	hasAllSegments := s.complete
	idx := s.index
	s.mu.RUnlock()
	if len(sources) == 0 {
		return nil
	}

	merged := newMergedSegment(sources)
	if !hasAllSegments {
		// This node has yet to fetch some segments, so it can't build the merged one. It will fetch that too.
		merged.ContentUnknown = true
		s.replaceSegments(sources, merged, nil) // no data was copied, so there are no relocations
		return nil
	}

	c := compactor{store: s, out: merged, index: idx, relocations: make(map[Key]*relocatedFrames)}
	defer c.close()
	// Note the earlier segments that still hold deleted frames. The markers that deleted those frames must be kept.
	// Reading s.segs needs no lock here, because only this goroutine replaces the list.
	for _, seg := range s.segs[:start] {
		hasDeletedFrames := seg.dataBytes > c.index.liveBytes[uint32(seg.FirstNo)]
		if hasDeletedFrames {
			c.earlierDead = append(c.earlierDead, seg.segmentStats)
		}
	}

	if err := c.run(sources); err != nil {
		return s.abortCompaction(sources, merged, err)
	}
	s.replaceSegments(sources, merged, c.relocations)

	// Another goroutine may have marked a source as missing in the meantime, which discards the index. If so, the
	// index can be rebuilt now that the source is replaced.
	return s.reindexToleratingDamage()
}

// newMergedSegment returns an empty segment to merge the given segments into. It spans their whole range of segment
// numbers, and has a higher Gen (compaction count) than any of them.
func newMergedSegment(sources []*segment) *segment {
	info := SegmentInfo{FirstNo: sources[0].FirstNo, LastNo: sources[len(sources)-1].LastNo}
	for _, seg := range sources {
		info.Gen = max(info.Gen, seg.Gen+1)
	}
	return newSegment(info)
}

// abortCompaction cleans up after a failed compaction, and deletes the unfinished file of the merged segment. The err
// argument is the cause of the failure. The method returns an error only if the whole store has failed permanently.
func (s *Store) abortCompaction(sources []*segment, merged *segment, err error) error {
	// A write error has already failed the store.
	if storeErr := s.Err(); storeErr != nil {
		return storeErr
	}
	if removeErr := s.files.remove(merged.fileName()); removeErr != nil {
		return s.markSegmentFailed("remove", merged.FirstNo, removeErr)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	// If a source is absent or corrupt, fetch the merged segment from a peer instead of building it.
	if s.opts.PeersHaveCopies && IsDamage(err) {
		missing := newSegment(SegmentInfo{
			FirstNo: merged.FirstNo, LastNo: merged.LastNo, Gen: merged.Gen, ContentUnknown: true,
		})
		s.discardIndex()
		s.replaceSegmentsLocked(sources, missing, nil) // no relocations
		return nil
	}

	// Otherwise keep the sources unchanged, and remember the error.
	for _, seg := range sources {
		seg.compactErr = s.noteReadError(seg.FirstNo, err)
	}
	return nil
}

// CompactionErr returns the read errors that aborted earlier compactions, or nil. Compact does not return them itself,
// because a read error on one node must not fail a replicated command.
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

// replaceSegmentsLocked is like replaceSegments, but the caller must hold s.mu. The relocations map tells the index
// where each key's data is in the merged segment. The map may be nil.
func (s *Store) replaceSegmentsLocked(sources []*segment, merged *segment, relocations map[Key]*relocatedFrames) {
	i := slices.Index(s.segs, sources[0])
	s.segs = slices.Concat(s.segs[:i], []*segment{merged}, s.segs[i+len(sources):])
	s.retired = append(s.retired, sources...) // their files are deleted later, because a snapshot may need them
	s.dirDirty = true

	if s.index == nil { // it will be rebuilt from the segments
		return
	}
	for _, seg := range sources {
		delete(s.index.liveBytes, uint32(seg.FirstNo))
	}
	s.index.liveBytes[uint32(merged.FirstNo)] = merged.dataBytes
	for k, reloc := range relocations {
		s.index.replaceExtents(k, uint32(merged.FirstNo), uint32(merged.LastNo), reloc.extents)
	}
}
