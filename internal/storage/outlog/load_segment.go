package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// This file checks the segment files on disk against a manifest, when a store is opened or restored. A node that was
// restored from another node's snapshot keeps appending to the newest segment, even before it has fetched that
// segment's earlier bytes. Those absent bytes at the start of a file are called the hole.
// SegmentInfo.MissingPrefixBytes is their number, and SegmentInfo.MissingPrefixCRC is their CRC.

// loadSegment checks a segment's file against its manifest entry. It returns the segment and a summary of its frames.
// The summary is nil if the segment has to be fetched from a peer.
//
// sealed is true for every segment but the newest. ownManifest is true if this node wrote the manifest.
func (s *Store) loadSegment(info SegmentInfo, sealed, ownManifest bool) (*segment, *segmentSummary, error) {
	seg := newSegment(info)
	seg.flushed = seg.Bytes // none of its bytes are in the write buffer
	if seg.ContentUnknown {
		// The segment is the result of a compaction for which data was missing. Only a peer knows its size and CRC.
		return seg, nil, nil
	}
	if !ownManifest {
		// The other node's hole does not apply to this node.
		seg.MissingPrefixBytes = 0
		seg.MissingPrefixCRC = 0
	}
	if seg.isEmpty() { // an empty segment has no file to check
		return seg, &segmentSummary{segmentStats: newSegmentStats()}, nil
	}

	// A file that matches the manifest is complete, even if the manifest lists a hole.
	summary, err := s.recoverSegmentFile(seg, sealed)
	if err == nil {
		seg.MissingPrefixBytes = 0
		seg.MissingPrefixCRC = 0
		seg.segmentStats = summary.segmentStats
		seg.synced = sealed // a sealed segment is durable once it has been recovered
		return seg, summary, nil
	}
	if !IsDamage(err) {
		return nil, nil, fmt.Errorf("examine segment %d: %w", seg.FirstNo, err)
	}

	// If this node wrote the manifest, it should still have every byte that it had then.
	if ownManifest && seg.MissingPrefixBytes < seg.Bytes {
		switch checkErr := s.verifyBytesAfterHole(seg); {
		case checkErr == nil && seg.MissingPrefixBytes == 0:
			return nil, nil, fmt.Errorf("segment %d is intact, but has an unknown format: %w", seg.FirstNo, err)
		case !IsDamage(checkErr):
			return seg, nil, checkErr
		}
		s.setAside(seg.fileName())
		seg.markDamaged()
	}

	// Mark the whole segment as missing, to be fetched from a peer.
	seg.MissingPrefixBytes = seg.Bytes
	seg.MissingPrefixCRC = seg.CRC
	if sealed {
		return seg, nil, nil
	}
	return seg, nil, s.createEmptySegmentFile(seg)
}

// recoverSegmentFile checks a segment's file and truncates it to seg.Bytes. It returns a summary of the file's frames.
// sealed is true for every segment but the newest.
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

	// If the index file is valid, don't read the segment. Its frames are verified later, whenever they are read.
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

	// Write the index file for next time. It may only describe bytes that are durable, so sync the segment first.
	if err := h.Sync(); err != nil {
		return nil, fmt.Errorf("sync: %w", err)
	}
	return summary, s.writeIndexFile(seg.SegmentInfo, summary, withoutSync)
}

// verifyBytesAfterHole verifies the CRC of a segment file, whose first seg.Hole bytes have not been fetched yet. If it
// matches, the file is truncated to seg.Bytes.
func (s *Store) verifyBytesAfterHole(seg *segment) error {
	h, err := s.files.acquire(seg.fileName(), openExisting)
	if err != nil {
		return fmt.Errorf("open segment %d: %w", seg.FirstNo, err)
	}
	defer s.files.release(h)

	// Continuing from the hole's CRC must give the CRC of the whole segment.
	rest := io.NewSectionReader(h, seg.MissingPrefixBytes, seg.Bytes-seg.MissingPrefixBytes)
	crc := seg.MissingPrefixCRC
	buf := make([]byte, readBufferSize)
	for {
		n, err := rest.Read(buf)
		crc = crc32.Update(crc, castagnoli, buf[:n])
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("read segment %d: %w", seg.FirstNo, err)
		}
	}
	if crc != seg.CRC {
		return segmentMismatchError(seg.FirstNo, errChecksum)
	}
	return h.Truncate(seg.Bytes)
}

// createEmptySegmentFile creates an empty file for seg. This lets the store append to the newest segment before that
// segment's existing data has been fetched.
func (s *Store) createEmptySegmentFile(seg *segment) error {
	h, err := s.files.acquire(seg.fileName(), createOrTruncate)
	if err != nil {
		return fmt.Errorf("create segment %d: %w", seg.FirstNo, err)
	}
	s.files.release(h)
	return nil
}
