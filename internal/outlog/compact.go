package outlog

import (
	"errors"
	"fmt"
	"slices"
)

// Compact merges the sealed segments numbered firstNo to lastNo into one new segment, which may be empty. It discards
// deleted frames and unneeded deletion markers. Compact is called from a replicated command, so all nodes end up with
// the same segment.
//
// A node can't build the new segment in two cases:
//   - The node has yet to fetch some segments. It marks the new segment as missing, to be fetched from a peer.
//   - A source segment is corrupt. With Options.PeersHaveCopies, the node marks the new segment as missing. Otherwise
//     it keeps the source segments, and CompactionErr reports the error.
func (s *Store) Compact(firstNo, lastNo uint64) error {
	if err := s.Err(); err != nil {
		return err
	}
	s.mu.RLock()
	start, end := s.segs.findSealedSegments(firstNo, lastNo)
	sources := s.segs[start:end:end]
	complete := s.complete
	idx := s.index
	s.mu.RUnlock()
	if len(sources) == 0 {
		return nil
	}
	out := newMergedSegment(sources)
	if !complete {
		out.Unknown = true
		s.replaceSegments(sources, out, nil)
		return nil
	}
	c := compactor{store: s, out: out, index: idx, relocations: make(map[Key]*relocatedFrames)}
	defer c.close()
	for _, seg := range s.segs[:start] {
		if seg.dataBytes > c.index.liveBytes[uint32(seg.No)] {
			c.earlierDead = append(c.earlierDead, seg.segmentStats)
		}
	}
	if err := c.run(sources); err != nil {
		return s.abortCompaction(sources, out, err)
	}
	s.replaceSegments(sources, out, c.relocations)
	return s.reindexToleratingDamage() // a source may have been marked as missing in the meantime
}

// newMergedSegment returns an empty segment that covers the segment numbers of all sources. Its generation (compaction
// count) is higher than any of theirs.
func newMergedSegment(sources []*segment) *segment {
	info := SegmentInfo{No: sources[0].No, Last: sources[len(sources)-1].Last}
	for _, seg := range sources {
		info.Gen = max(info.Gen, seg.Gen+1)
	}
	return newSegment(info)
}

// abortCompaction handles an error during compaction:
//   - A write error fails the store permanently.
//   - If source data is absent or corrupt and other nodes have copies, the result is marked as missing, to be fetched
//     from a peer.
//   - After any other read error, the source segments are kept unchanged.
func (s *Store) abortCompaction(sources []*segment, out *segment, err error) error {
	if storeErr := s.Err(); storeErr != nil {
		return storeErr
	}
	if removeErr := s.files.remove(out.fileName()); removeErr != nil {
		return s.markFailed(fmt.Errorf("remove segment %d: %w", out.No, removeErr))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opts.PeersHaveCopies && isMissingOrCorrupt(err) {
		missing := newSegment(SegmentInfo{No: out.No, Last: out.Last, Gen: out.Gen, Unknown: true})
		s.discardIndex()
		s.replaceSegmentsLocked(sources, missing, nil)
		return nil
	}
	for _, seg := range sources {
		seg.compactErr = err
	}
	return nil
}

// CompactionErr returns the read errors that aborted earlier compactions, or nil. Compact can't return these errors: it
// runs in a Raft command, and one node's read error must not fail the command.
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

func (s *Store) replaceSegmentsLocked(sources []*segment, merged *segment, relocations map[Key]*relocatedFrames) {
	i := slices.Index(s.segs, sources[0])
	s.segs = slices.Concat(s.segs[:i], []*segment{merged}, s.segs[i+len(sources):])
	s.retired = append(s.retired, sources...)
	s.dirDirty = true
	if s.index == nil {
		return
	}
	for _, seg := range sources {
		delete(s.index.liveBytes, uint32(seg.No))
	}
	s.index.liveBytes[uint32(merged.No)] = merged.dataBytes
	for k, reloc := range relocations {
		s.index.replaceExtents(k, uint32(merged.No), uint32(merged.Last), reloc.extents)
	}
}
