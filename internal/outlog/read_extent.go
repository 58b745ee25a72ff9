package outlog

import (
	"errors"
	"io"
)

// maxScanGap limits how many bytes a read wastes on the frames of other keys. Past the limit, the read stops scanning,
// and uses the segment's frameChain to jump to the frames that it needs.
const maxScanGap = 32 << 10

// visitExtentFrames calls visit for each frame of k in one extent. It returns false if visit returned false.
func (s *Store) visitExtentFrames(
	k Key, part extentToRead, restoreCount uint64, buf *[]byte, visit func(*record) bool,
) (more bool, err error) {
	v := *part.view
	if int64(part.ext.off) < v.flushed {
		h, err := s.files.acquire(v.info.fileName(), openExisting)
		if err != nil {
			return false, err
		}
		defer s.files.release(h)
		v.file = h
	}
	remaining := part.ext.diskBytes()
	lastOff := int64(part.ext.off)
	scan := newFrameScanner(&v, lastOff, min(remaining, readBufferSize), *buf)
	defer func() { *buf = scan.buf[:0] }()
	limit := lastOff + maxScanGap
	for remaining > 0 && scan.off < limit {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			err = &CorruptError{Segment: v.info.No, Offset: off, Err: errTruncated}
		}
		if err != nil {
			return false, err
		}
		if r.key != k || r.isDeletionMarker() {
			continue
		}
		lastOff = off
		remaining -= r.size
		limit += int64(r.size)
		if !visit(&r) {
			return false, nil
		}
	}
	if remaining == 0 {
		return true, nil
	}
	// The extent is not flushed yet, but building the chain reads the segment's file from the start.
	if v.file == nil && v.flushed > 0 {
		h, err := s.files.acquire(v.info.fileName(), openExisting)
		if err != nil {
			return false, err
		}
		defer s.files.release(h)
		v.file = h
	}
	chain := s.chains.get(v.info.fileName(), restoreCount)
	maxFrames := remaining / frameHeaderLen
	offsets, err := chain.nextOffsetsOfSameKey(&v, lastOff, maxFrames)
	if err != nil {
		return false, err
	}
	return s.visitFramesAtOffsets(k, scan, offsets, remaining, visit)
}

// visitFramesAtOffsets calls visit for the frames at the given offsets, until their sizes add up to remainingBytes.
func (s *Store) visitFramesAtOffsets(
	k Key, scan *frameScanner, offsets []uint32, remainingBytes int, visit func(*record) bool,
) (more bool, err error) {
	for _, off := range offsets {
		if remainingBytes == 0 {
			break
		}
		scan.seek(int64(off), remainingBytes)
		r, _, err := scan.next()
		if err != nil {
			return false, err
		}
		if r.key != k || r.isDeletionMarker() {
			return false, &CorruptError{Segment: scan.seg, Offset: int64(off), Err: errFormat}
		}
		remainingBytes -= r.size
		if !visit(&r) {
			return false, nil
		}
	}
	if remainingBytes != 0 {
		return false, &CorruptError{Segment: scan.seg, Offset: scan.off, Err: errTruncated}
	}
	return true, nil
}
