package outlog

import (
	"errors"
	"io"
)

// A segment is a file of frames, and a record is a decoded frame. An extent is a series of one key's frames in a
// segment. The index stores only where the extent starts and how many bytes its frames have, and frames of other keys
// may lie in between. A read first scans forward and skips those frames. If there are too many, it looks up the offsets
// of its own frames in the segment's frameChain, which links each frame to the next one of the same key.

// maxScanGap limits how many bytes of unrelated output a reader scans through. If the gap is larger, the reader looks
// up the offsets of its data and jumps there instead.
const maxScanGap = 32 << 10

// visitExtentFrames calls the visit function for each chunk of output in the given extent. An extent locates a piece of
// one command's output, and k identifies that command. If the function returns false, the method stops and returns
// false.
//
// restoreCount is how many times the store has been restored. The method uses the count to avoid stale cache entries.
// buf is a reusable read buffer.
func (s *Store) visitExtentFrames(
	k Key, part extentToRead, restoreCount uint64, buf *[]byte, visit func(*record) bool,
) (more bool, err error) {
	// The segment's first view.flushed bytes are in its file, and the rest are in memory. Work on a copy of the view,
	// so that the file can be attached to it when it is needed.
	view := *part.view
	extentStart := int64(part.ext.off)
	if extentStart < view.flushed {
		file, err := s.files.acquire(view.info.fileName(), openExisting)
		if err != nil {
			return false, err
		}
		defer s.files.release(file)
		view.file = file
	}

	remainingBytes := part.ext.diskBytes()
	firstReadSize := min(remainingBytes, readBufferSize)
	scan := newFrameScanner(&view, extentStart, firstReadSize, *buf)
	defer func() { *buf = scan.buf[:0] }() // the scanner may have grown the buffer

	// Scan forward until the extent ends, or too many bytes have belonged to other keys.
	lastVisitedOff := extentStart
	scanLimit := extentStart + maxScanGap
	for remainingBytes > 0 && scan.off < scanLimit {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			err = &CorruptError{Segment: view.info.FirstNo, Offset: off, Err: errTruncated}
		}
		if err != nil {
			return false, err
		}
		if r.key != k || r.isDeletionMarker() {
			continue
		}
		lastVisitedOff = off
		remainingBytes -= r.size
		scanLimit += int64(r.size) // k's own frames don't count toward the gap
		if !visit(&r) {
			return false, nil
		}
	}
	if remainingBytes == 0 {
		return true, nil
	}

	// Jump to the remaining frames. Building the chain reads the segment from its start, so it needs the file even if
	// the extent is still in memory.
	if view.file == nil && view.flushed > 0 {
		file, err := s.files.acquire(view.info.fileName(), openExisting)
		if err != nil {
			return false, err
		}
		defer s.files.release(file)
		view.file = file
	}
	chain := s.chains.get(view.info.fileName(), restoreCount)
	maxFrames := remainingBytes / frameHeaderLen // no frame is smaller than its header
	offsets, err := chain.nextOffsetsOfSameKey(&view, lastVisitedOff, maxFrames)
	if err != nil {
		return false, err
	}
	return s.visitFramesAtOffsets(k, scan, offsets, remainingBytes, visit)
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
			break // the other offsets lie beyond the extent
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
