package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sort"
)

// A Raft snapshot only lists the store's segments (files), so a node that receives one must fetch their contents from
// its peers. The sending node calls Verify and Segment. The receiving node calls Missing and ImportSegment. A missing
// segment is in one of two states:
//   - It has a hole. Its first MissingPrefixBytes bytes are absent, and any later bytes were appended on this node.
//   - It is ContentUnknown. It is the result of a compaction that this node lacked the data for, so even its size is
//     not known.
//
// Compaction rewrites segments, and may merge neighbors. Each rewrite starts a new generation of the segment, and only
// copies of the same generation are interchangeable.

// SegmentStore is the interface through which nodes exchange segments. Store implements it.
type SegmentStore interface {
	Verify(segNo uint64) error
	VerifyAfterReadErrors() error
	Damaged() []string
	Segment(segNo uint64) (*SegmentReader, error)
	Missing() []SegmentInfo
	ImportSegment(info SegmentInfo, r io.Reader) error
	Complete() bool
	Reindex() error
}

// SegmentReader reads a segment as it was when the reader was opened. The caller must close it.
type SegmentReader struct {
	Info   SegmentInfo
	view   *segmentView
	files  *fileCache
	handle *fileHandle
}

// ReadAt reads the segment as if it were a file of Info.Bytes bytes.
func (r *SegmentReader) ReadAt(p []byte, off int64) (int, error) { return r.view.ReadAt(p, off) }

// Close releases the segment's file.
func (r *SegmentReader) Close() error {
	if r.handle != nil {
		r.files.release(r.handle)
	}
	return nil
}

// Segment opens a segment in order to send it to a peer. segNo is the segment's SegmentInfo.FirstNo. The error wraps:
//   - ErrSegmentDropped if the store is a [Feed], and has dropped the segment to stay within its size limit.
//   - ErrStale if compaction has merged the segment into an earlier one.
//   - ErrSegmentsMissing if this node is missing the segment too, or has not created it yet.
func (s *Store) Segment(segNo uint64) (*SegmentReader, error) {
	s.mu.RLock()
	v, err := s.segmentViewByNumber(segNo)
	s.mu.RUnlock()
	if err != nil {
		return nil, fmt.Errorf("segment %d: %w", segNo, err)
	}
	if v.info.isEmpty() {
		return &SegmentReader{Info: v.info, view: v}, nil
	}
	h, err := s.files.acquire(v.info.fileName(), openExisting)
	if err != nil {
		return nil, fmt.Errorf("open segment %d: %w", segNo, err)
	}
	v.file = h
	return &SegmentReader{Info: v.info, view: v, files: s.files, handle: h}, nil
}

// segmentViewByNumber returns a view of the segment with the given number. If the segment is not available, the error
// says why. The caller must hold s.mu.
func (s *Store) segmentViewByNumber(segNo uint64) (*segmentView, error) {
	// A segment covers the numbers from FirstNo to LastNo. The two differ if compaction has merged several segments.
	i := sort.Search(len(s.segs), func(i int) bool { return s.segs[i].LastNo >= segNo })
	switch {
	case i == len(s.segs): // not created yet
		return nil, ErrSegmentsMissing
	case s.segs[i].FirstNo > segNo:
		return nil, ErrSegmentDropped
	case s.segs[i].FirstNo < segNo: // merged into s.segs[i]
		return nil, ErrStale
	case s.segs[i].isMissing():
		return nil, ErrSegmentsMissing
	}
	return s.viewOfSegment(s.segs[i]), nil
}

// Verify checks a segment's file for damage. Call it before sending the segment to a peer. If the file is damaged,
// Verify marks the segment as missing and returns an error.
func (s *Store) Verify(segNo uint64) error {
	s.mu.RLock()
	v, err := s.segmentViewByNumber(segNo)
	seg := s.segs.find(segNo)
	s.mu.RUnlock()
	if err != nil {
		return fmt.Errorf("segment %d: %w", segNo, err)
	}

	if v.info.isEmpty() {
		return nil
	}
	s.files.forget(v.info.fileName()) // an open file stays readable after it was deleted or replaced
	if _, err := s.scanSegmentFile(v); err != nil {
		return s.markMissingIfDamaged(seg, err)
	}
	return nil
}

// Missing returns the segments that this node has yet to fetch. While there are any, reads return ErrSegmentsMissing.
func (s *Store) Missing() []SegmentInfo {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var missing []SegmentInfo
	for _, seg := range s.segs {
		if seg.isMissing() {
			missing = append(missing, seg.SegmentInfo)
		}
	}
	return missing
}

// Complete reports whether the store can be read, which means that no segment is missing and the index is built.
func (s *Store) Complete() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.complete
}

// ImportSegment stores a peer's copy of a missing segment file. The offered argument describes the copy, and r provides
// its content from the first byte. When the last missing segment arrives, ImportSegment rebuilds the index, and the
// store becomes readable again.
//
// Its errors include:
//   - ErrMismatch if the peer's copy is damaged or incomplete.
//   - ErrStale if the segment is no longer needed, or the peer's copy was compacted a different number of times.
//   - ErrCorrupt if another local segment turns out to be damaged. That segment is then marked as missing.
func (s *Store) ImportSegment(offered SegmentInfo, r io.Reader) error {
	s.supplyMu.Lock()
	defer s.supplyMu.Unlock()

	s.mu.RLock()
	seg := s.segs.findSameGeneration(offered)
	var local SegmentInfo // a copy, because seg may change once the lock is released
	if seg != nil {
		local = seg.SegmentInfo
	}
	s.mu.RUnlock()
	if seg == nil || !local.isMissing() {
		return fmt.Errorf("supply segment %d: %w", offered.FirstNo, ErrStale)
	}

	if err := s.receiveSegment(local, offered, r); err != nil {
		return err
	}

	// Mark the segment as present, unless it changed during the transfer.
	s.mu.Lock()
	if s.segs.findSameGeneration(offered) != seg || seg.MissingPrefixBytes != local.MissingPrefixBytes {
		s.mu.Unlock()
		return fmt.Errorf("supply segment %d: %w", offered.FirstNo, ErrStale)
	}
	if seg.ContentUnknown {
		seg.ContentUnknown = false
		seg.Bytes = offered.Bytes
		seg.CRC = offered.CRC
		seg.flushed = offered.Bytes
	}
	seg.MissingPrefixBytes = 0
	seg.MissingPrefixCRC = 0
	s.dirDirty = true // the directory needs to be synced
	s.mu.Unlock()

	return s.reindex() // does nothing while other segments are missing
}

// receiveSegment copies the missing part of a segment from a peer to the local file. It verifies the data and syncs the
// file. A failure of the local disk makes the store reject all further changes (markFailed).
//
// local describes this node's copy of the segment, and offered describes the peer's copy.
func (s *Store) receiveSegment(local, offered SegmentInfo, r io.Reader) error {
	if local.ContentUnknown && offered.isEmpty() {
		return nil // an empty segment has no file
	}

	// Fetch only the hole, unless this node doesn't know the segment's size.
	size, crc := local.MissingPrefixBytes, local.MissingPrefixCRC
	if local.ContentUnknown {
		size, crc = offered.Bytes, offered.CRC
	}
	peerLacksBytes := offered.isMissing() || offered.Bytes < size
	isValidSize := magicLen <= size && size <= maxOffset // every segment file starts with magicLen fixed bytes
	if peerLacksBytes || !isValidSize {
		return segmentMismatchError(local.FirstNo, errTruncated)
	}

	// Never truncate the newest segment's file, because this node may be appending to it.
	wholeFile := local.ContentUnknown || local.MissingPrefixBytes == local.Bytes
	isNewest := s.isNewestSegment(local)
	createOrTruncate := wholeFile && !isNewest
	h, err := s.files.acquire(local.fileName(), createOrTruncate)
	if err != nil {
		return s.markSegmentFailed("open", local.FirstNo, err)
	}
	defer s.files.release(h)

	gotSize, gotCRC, err := s.copyToFile(h, io.LimitReader(r, size))
	if err != nil {
		return fmt.Errorf("supply segment %d: %w", local.FirstNo, err)
	}
	if gotSize != size || gotCRC != crc {
		return segmentMismatchError(local.FirstNo, errChecksum)
	}
	// For an ContentUnknown segment, crc came from the peer too. So also check each frame, which summarizeSegment does.
	if local.ContentUnknown {
		if _, err := summarizeSegment(&segmentView{info: offered, flushed: size, file: h}); err != nil {
			return segmentMismatchError(local.FirstNo, err)
		}
	}

	err = h.Sync()
	// Sync the directory too, or a power loss could remove the new file and force another fetch.
	if err == nil && wholeFile {
		err = s.fs.SyncDir(s.dir)
	}
	if err != nil {
		return s.markSegmentFailed("sync", local.FirstNo, err)
	}
	return nil
}

func (s *Store) isNewestSegment(info SegmentInfo) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.segs.newest().isSameGeneration(info)
}

// copyToFile copies r to the start of f, and returns the size and the CRC32C of the copied bytes.
func (s *Store) copyToFile(f File, r io.Reader) (size int64, crc uint32, err error) {
	buf := make([]byte, bulkBufferSize)
	for {
		n, readErr := io.ReadFull(r, buf)
		if _, writeErr := f.WriteAt(buf[:n], size); writeErr != nil {
			return size, crc, s.markFailed(writeErr)
		}
		crc = crc32.Update(crc, castagnoli, buf[:n])
		size += int64(n)
		if errors.Is(readErr, io.EOF) || errors.Is(readErr, io.ErrUnexpectedEOF) {
			return size, crc, nil
		}
		if readErr != nil {
			return size, crc, readErr
		}
	}
}
