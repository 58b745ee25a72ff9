package outlog

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sort"
)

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

// Segment opens the segment whose first number is segNo, to send it to a peer that is missing it. The error wraps:
//   - ErrSegmentDropped if a feed has dropped the segment.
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
	h, err := s.files.acquire(v.info.fileName(), false)
	if err != nil {
		return nil, fmt.Errorf("open segment %d: %w", segNo, err)
	}
	v.file = h
	return &SegmentReader{Info: v.info, view: v, files: s.files, handle: h}, nil
}

func (s *Store) segmentViewByNumber(segNo uint64) (*segmentView, error) {
	i := sort.Search(len(s.segs), func(i int) bool { return s.segs[i].Last >= segNo })
	switch {
	case i == len(s.segs):
		return nil, ErrSegmentsMissing
	case s.segs[i].No > segNo:
		return nil, ErrSegmentDropped
	case s.segs[i].No < segNo:
		return nil, ErrStale
	case s.segs[i].isMissing():
		return nil, ErrSegmentsMissing
	}
	return s.viewOfSegment(s.segs[i]), nil
}

// Verify reads a segment from disk and checks it for damage. Call it before sending the segment to a peer. segNo is the
// segment's SegmentInfo.No. If the segment is damaged, Verify marks it as missing and returns an error.
func (s *Store) Verify(segNo uint64) error {
	s.mu.RLock()
	v, err := s.segmentViewByNumber(segNo)
	seg := s.segs.find(segNo)
	s.mu.RUnlock()
	if err != nil {
		return fmt.Errorf("segment %d: %w", segNo, err)
	}
	if v.isHead || v.info.isEmpty() {
		return nil
	}
	if _, err := s.scanSegmentFile(v); err != nil {
		return s.markMissingIfDamaged(seg, err)
	}
	return nil
}

// SegmentStore is the interface through which nodes exchange segments. Store implements it.
type SegmentStore interface {
	Verify(segNo uint64) error
	Segment(segNo uint64) (*SegmentReader, error)
	Missing() []SegmentInfo
	Supply(info SegmentInfo, r io.Reader) error
	Complete() bool
	Reindex() error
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

// Supply stores a missing segment that was fetched from a peer. info is the Info of the peer's SegmentReader, and r
// reads the segment from its first byte. The bytes are checked against the manifest. When the last missing segment is
// supplied, Supply rebuilds the index, and reads work again.
//
// Its errors include:
//   - ErrMismatch if the peer's copy is damaged, or was compacted a different number of times.
//   - ErrStale if the segment is no longer needed.
//   - ErrCorrupt if rebuilding the index found another local segment damaged. That segment is now marked as missing.
func (s *Store) Supply(info SegmentInfo, r io.Reader) error {
	s.supplyMu.Lock()
	defer s.supplyMu.Unlock()
	s.mu.RLock()
	seg := s.segs.findSameGeneration(info)
	var want SegmentInfo
	if seg != nil {
		want = seg.SegmentInfo
	}
	s.mu.RUnlock()
	if seg == nil || !want.isMissing() {
		return fmt.Errorf("supply segment %d: %w", info.No, ErrStale)
	}
	if err := s.receiveSegment(want, info, r); err != nil {
		return err
	}
	s.mu.Lock()
	if s.segs.findSameGeneration(info) != seg || seg.Hole != want.Hole {
		s.mu.Unlock()
		return fmt.Errorf("supply segment %d: %w", info.No, ErrStale)
	}
	if seg.Unknown {
		seg.Unknown = false
		seg.Bytes = info.Bytes
		seg.CRC = info.CRC
		seg.flushed = info.Bytes
	}
	seg.Hole, seg.HoleCRC = 0, 0
	s.dirDirty = true
	s.mu.Unlock()
	return s.reindex()
}

// receiveSegment copies the missing bytes of a segment from r to its file, verifies them and syncs the file.
func (s *Store) receiveSegment(want, offered SegmentInfo, r io.Reader) error {
	if want.Unknown && offered.isEmpty() {
		return nil
	}
	size, crc := want.Hole, want.HoleCRC
	if want.Unknown {
		size, crc = offered.Bytes, offered.CRC
	}
	wholeFile := want.Unknown || want.Hole == want.Bytes
	if offered.isMissing() || offered.Bytes < size || size < magicLen || size > maxOffset {
		return segmentMismatchError(want.No, errTruncated)
	}
	isHead := s.isNewestSegment(want)
	h, err := s.files.acquire(want.fileName(), wholeFile && !isHead)
	if err != nil {
		return s.markFailed(fmt.Errorf("open segment %d: %w", want.No, err))
	}
	defer s.files.release(h)
	got, err := s.copyToFile(h, io.LimitReader(r, size))
	if err != nil {
		return fmt.Errorf("supply segment %d: %w", want.No, err)
	}
	if got.off != size || got.crc != crc {
		return segmentMismatchError(want.No, errChecksum)
	}
	// The manifest has no checksum for an Unknown segment, so verify each of its frames.
	if want.Unknown {
		if _, err := summarizeSegment(&segmentView{info: offered, flushed: size, file: h}); err != nil {
			return segmentMismatchError(want.No, err)
		}
	}
	err = h.Sync()
	// Sync the directory too, or a power loss could remove the new file and force another fetch.
	if err == nil && wholeFile {
		err = s.fs.SyncDir(s.dir)
	}
	if err != nil {
		return s.markFailed(fmt.Errorf("sync segment %d: %w", want.No, err))
	}
	return nil
}

func (s *Store) isNewestSegment(info SegmentInfo) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.segs.newest().isSameGeneration(info)
}

// copyToFile copies r to the start of f. The result holds the CRC and the number of bytes copied.
func (s *Store) copyToFile(f File, r io.Reader) (checksumReader, error) {
	var sum checksumReader
	buf := make([]byte, 4*readBufferSize)
	for {
		n, err := io.ReadFull(r, buf)
		if _, writeErr := f.WriteAt(buf[:n], sum.off); writeErr != nil {
			return sum, s.markFailed(writeErr)
		}
		sum.crc = crc32.Update(sum.crc, castagnoli, buf[:n])
		sum.off += int64(n)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return sum, nil
		}
		if err != nil {
			return sum, err
		}
	}
}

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
		sealed := s.segs[:len(s.segs)-1]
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
		if done, err := s.finishReindex(idx, sealed, allStats); done || err != nil {
			return err
		}
	}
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
	h, err := s.files.acquire(v.info.fileName(), false)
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
	s.complete, s.index = false, nil
	return segmentMismatchError(seg.No, err)
}

// finishReindex completes the partly rebuilt index idx, and makes it the store's index. indexedSegs lists the segments
// that idx already covers. It returns false if the store's segment list no longer starts with indexedSegs.
//
// Appends are blocked while it reads the newest segment, because it holds s.mu. This pause occurs once after a node is
// restored from a snapshot.
func (s *Store) finishReindex(idx *frameIndex, indexedSegs []*segment, allStats []segmentStats) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.segs) <= len(indexedSegs) || !slices.Equal(s.segs[:len(indexedSegs)], indexedSegs) || s.segs.anyMissing() {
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
	s.index, s.complete = idx, true
	return true, nil
}
