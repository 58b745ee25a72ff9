package outlog

import (
	"errors"
	"io"
)

// readBufferSize is the number of bytes that a frameScanner normally reads at once.
const readBufferSize = 64 << 10

// bulkBufferSize is the buffer size in bytes for operations that read or write a whole segment.
const bulkBufferSize = 4 * readBufferSize

// frameScanner reads and verifies the frames of a segment file in order, and decodes each into a record. It reuses its
// buffer, so a frame's data is valid only until the next frame is read.
type frameScanner struct {
	r        io.ReaderAt
	seg      uint64 // segment number, for error messages
	off      int64  // file offset of the next frame
	end      int64  // size of the segment
	readSize int    // size of the next read; later reads use readBufferSize
	buf      []byte
	bufStart int // buf[bufStart:] holds the bytes at off
}

// newFrameScanner returns a scanner that reads the segment, starting at the given byte offset. firstReadSize is the
// size of the first read, in bytes. buf is a buffer to reuse, and may be nil.
func newFrameScanner(v *segmentView, from int64, firstReadSize int, buf []byte) *frameScanner {
	return &frameScanner{r: v, seg: v.info.FirstNo, off: from, end: v.info.Bytes, readSize: firstReadSize, buf: buf[:0]}
}

// next returns the next frame and its offset. It returns io.EOF at the end of the segment, and a *CorruptError for
// invalid bytes.
func (s *frameScanner) next() (record, int64, error) {
	off := s.off
	if off == s.end {
		return record{}, off, io.EOF
	}

	// Read the header to learn the frame's size, and then read the whole frame.
	if err := s.fill(frameHeaderLen); err != nil {
		return record{}, off, s.wrapCorrupt(off, err)
	}
	size, err := recordSize(s.buf[s.bufStart:])
	if err != nil {
		return record{}, off, s.wrapCorrupt(off, err)
	}
	if err := s.fill(size); err != nil {
		return record{}, off, s.wrapCorrupt(off, err)
	}
	r, err := decodeRecord(s.buf[s.bufStart : s.bufStart+size])
	if err != nil {
		return record{}, off, s.wrapCorrupt(off, err)
	}

	s.bufStart += size
	s.off += int64(size)
	return r, off, nil
}

// seek moves the scanner to the frame at offset off. readSize is a hint for how many bytes to read from there.
func (s *frameScanner) seek(off int64, readSize int) {
	s.off = off
	s.readSize = min(readSize, readBufferSize)
	s.buf = s.buf[:0]
	s.bufStart = 0
}

// rawBytes returns the on-disk bytes of r, which must be the most recently scanned frame.
func (s *frameScanner) rawBytes(r *record) []byte { return s.buf[s.bufStart-r.size : s.bufStart] }

// wrapCorrupt turns an error about invalid bytes into a *CorruptError. It returns other errors unchanged.
func (s *frameScanner) wrapCorrupt(off int64, err error) error {
	if errors.Is(err, errTruncated) || errors.Is(err, errChecksum) || errors.Is(err, errFormat) {
		return &CorruptError{Segment: s.seg, Offset: off, Err: err}
	}
	return err
}

// fill reads from the segment until the buffer holds at least n unread bytes.
func (s *frameScanner) fill(n int) error {
	buffered := len(s.buf) - s.bufStart
	if buffered >= n {
		return nil
	}
	leftInSegment := s.end - s.off
	if leftInSegment < int64(n) {
		return errTruncated
	}

	// Read ahead, but not past the end of the segment.
	want := max(n, s.readSize)
	if int64(want) > leftInSegment {
		want = int(leftInSegment)
	}
	s.readSize = readBufferSize

	// Move the unread bytes to the front of a buffer that is large enough.
	unread := s.buf[s.bufStart:]
	if cap(s.buf) < want {
		s.buf = make([]byte, max(want, readBufferSize))
	}
	s.buf = s.buf[:want]
	copy(s.buf, unread)
	s.bufStart = 0

	// Fill the rest of the buffer. A complete read may come with io.EOF, so check the count first.
	got, err := s.r.ReadAt(s.buf[buffered:], s.off+int64(buffered))
	if got == want-buffered {
		return nil
	}
	s.buf = s.buf[:buffered] // discard the partial read
	if errors.Is(err, io.EOF) {
		return errTruncated
	}
	return err
}
