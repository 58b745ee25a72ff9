package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// loadSegment checks a segment's file against its manifest entry, and returns the segment and its summary. ownManifest
// means that this node wrote the manifest.
//
// An absent or different file is an error if the manifest shows that this node had the segment. Otherwise the segment
// is marked as missing, to be fetched from a peer.
func (s *Store) loadSegment(info SegmentInfo, sealed, ownManifest bool) (*segment, *segmentSummary, error) {
	want := info
	if !ownManifest && !info.Unknown {
		// The other node's hole does not apply to this node.
		want.Hole = 0
		want.HoleCRC = 0
	}
	seg := newSegment(want)
	seg.flushed = want.Bytes
	if want.Unknown {
		return seg, nil, nil
	}
	if want.isEmpty() {
		return seg, &segmentSummary{segmentStats: newSegmentStats()}, nil
	}
	summary, err := s.recoverSegmentFile(seg, sealed)
	if err == nil {
		seg.Hole = 0
		seg.HoleCRC = 0
		seg.segmentStats = summary.segmentStats
		seg.synced = sealed
		return seg, summary, nil
	}
	if !isMissingOrCorrupt(err) {
		return nil, nil, fmt.Errorf("examine segment %d: %w", seg.No, err)
	}

	// The file is absent or different. If this node wrote the manifest, it must still have every byte that it had then.
	if ownManifest && want.Hole == 0 {
		return nil, nil, segmentMismatchError(seg.No, err)
	}
	if ownManifest && want.Hole < want.Bytes {
		return seg, nil, s.verifyPartlyMissingSegment(seg)
	}

	// Mark the whole segment as missing, to be fetched from a peer.
	seg.Hole = seg.Bytes
	seg.HoleCRC = seg.CRC
	if sealed {
		return seg, nil, nil
	}
	return seg, nil, s.createEmptySegmentFile(seg)
}

// recoverSegmentFile checks that a segment's file has the expected contents, truncates it to seg.Bytes, and returns its
// summary. A sealed segment with a valid index file is not read here. Its frames are verified later, when they are
// read.
func (s *Store) recoverSegmentFile(seg *segment, sealed bool) (*segmentSummary, error) {
	h, err := s.files.acquire(seg.fileName(), openExisting)
	if err != nil {
		return nil, err
	}
	defer s.files.release(h)
	size, err := h.Size()
	if err != nil {
		return nil, err
	}
	if size < seg.Bytes {
		return nil, fmt.Errorf("%w: %d bytes of %d", ErrMismatch, size, seg.Bytes)
	}
	if sealed && size == seg.Bytes {
		if summary, ok := s.readIndexFile(seg.SegmentInfo); ok {
			return summary, nil
		}
	}
	summary, err := summarizeSegment(&segmentView{info: seg.SegmentInfo, flushed: seg.Bytes, file: h})
	if err != nil {
		return nil, err
	}
	if size > seg.Bytes {
		if err := h.Truncate(seg.Bytes); err != nil {
			return nil, fmt.Errorf("cut: %w", err)
		}
	}
	if !sealed {
		return summary, nil
	}
	// An index file may only describe bytes that are durable.
	if err := h.Sync(); err != nil {
		return nil, fmt.Errorf("sync: %w", err)
	}
	return summary, s.writeIndexFile(seg.SegmentInfo, summary, withoutSync)
}

// verifyPartlyMissingSegment verifies a segment whose beginning is missing on this node (see SegmentInfo.Hole). It
// checks the CRC of the remaining bytes, and truncates the file to seg.Bytes.
func (s *Store) verifyPartlyMissingSegment(seg *segment) error {
	h, err := s.files.acquire(seg.fileName(), openExisting)
	if err != nil {
		return segmentMismatchError(seg.No, err)
	}
	defer s.files.release(h)
	rest := io.NewSectionReader(h, seg.Hole, seg.Bytes-seg.Hole)
	crc := seg.HoleCRC
	buf := make([]byte, readBufferSize)
	for {
		n, err := rest.Read(buf)
		crc = crc32.Update(crc, castagnoli, buf[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read segment %d: %w", seg.No, err)
		}
	}
	if crc != seg.CRC {
		return segmentMismatchError(seg.No, errChecksum)
	}
	return h.Truncate(seg.Bytes)
}

// createEmptySegmentFile creates an empty file for seg. The newest segment needs a file for appends, even before its
// earlier contents have been fetched.
func (s *Store) createEmptySegmentFile(seg *segment) error {
	h, err := s.files.acquire(seg.fileName(), createOrTruncate)
	if err != nil {
		return fmt.Errorf("create segment %d: %w", seg.No, err)
	}
	s.files.release(h)
	return nil
}
