package outlog

import (
	"errors"
	"io"
)

// An extent is a series of one key's frames in a segment. The index records only where the extent starts and how many
// bytes its frames have, and frames of other keys may lie in between. A read first scans forward and skips those
// frames. If there are too many, it looks up the offsets of its own frames in the segment's frameChain.

// maxScanGap limits how many bytes of unrelated output a reader scans through. If the gap is larger, the reader looks
// up the offsets of its data and jumps there instead.
const maxScanGap = 32 << 10

// visitExtentFrames reads one stored range of output, and calls visit for each record that has the given key. If visit
// returns false, the method stops and returns false too. buf is a reusable read buffer.
func (s *Store) visitExtentFrames(
	k Key, part extentToRead, restoreCount uint64, buf *[]byte, visit func(*record) bool,
) (more bool, err error) {
	// The file is needed only if the extent starts in the part of the segment that has been written to disk.
	v := *part.view
	if int64(part.ext.off) < v.flushed {
		h, err := s.files.acquire(v.info.fileName(), openExisting)
		if err != nil {
			return false, err
		}
		defer s.files.release(h)
		v.file = h
	}

	// Scan forward until the extent ends, or too many bytes have belonged to other keys.
	remaining := part.ext.diskBytes()
	lastOff := int64(part.ext.off)
	scan := newFrameScanner(&v, lastOff, min(remaining, readBufferSize), *buf)
	defer func() { *buf = scan.buf[:0] }()
	scanLimit := lastOff + maxScanGap
	for remaining > 0 && scan.off < scanLimit {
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
		scanLimit += int64(r.size) // k's own frames don't count toward the gap
		if !visit(&r) {
			return false, nil
		}
	}
	if remaining == 0 {
		return true, nil
	}

	// Jump to the remaining frames. Building the chain reads the segment from its start, so it needs the file even if
	// the extent is still in memory.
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

// visitFramesAtOffsets reads the output frame at each offset and passes it to the visit callback. If the callback
// returns false, the method stops and returns false too.
//
// It returns a CorruptError if a frame has a key other than k, or if the frame sizes don't add up to remainingBytes.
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
