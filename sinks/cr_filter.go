package sinks

import (
	"bytes"
	"strings"
)

// Progress bars redraw a line by printing a carriage return (\r) and then the new text. A log should hold only the
// final text. The carriage returns divide a line into "segments", and only the last non-empty segment is kept:
//
//	"10%\r20%\r100%\r\ndone\n" becomes "100%\ndone\n"

// maxSegmentBytes limits how much of an unfinished output line is buffered in memory. If the text is longer, it is
// reread from storage once the line is complete.
const maxSegmentBytes = 64 << 10

// ApplyCarriageReturns removes the text that carriage returns overwrite in each line, so "10%\r20%\r" becomes "20%".
// Use carriageReturnFilter to do the same for a stream.
func ApplyCarriageReturns(text string) string {
	if !strings.Contains(text, "\r") {
		return text
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		line = strings.TrimRight(line, "\r")
		lines[i] = line[strings.LastIndexByte(line, '\r')+1:]
	}
	return strings.Join(lines, "\n")
}

var newline = []byte{'\n'}

// crDelimitedSegment is a piece of a line of output: consecutive bytes without a carriage return or newline.
type crDelimitedSegment struct {
	start, size int64  // offset and length in the stream
	data        []byte // the segment's bytes, unless it is too long to hold in memory
}

// appendBytes appends p to the segment. The offset argument is the position of p in the stream. If the segment grows
// beyond the given limit, the new bytes are counted in s.size but not stored.
func (s *crDelimitedSegment) appendBytes(p []byte, offset, limit int64) {
	if s.size == 0 {
		s.start, s.data = offset, s.data[:0]
	}
	s.size += int64(len(p))
	if s.size <= limit {
		s.data = append(s.data, p...)
	}
}

// carriageReturnFilter removes overwritten text from a stream, such as the old states of a progress bar. It splits each
// line into segments at carriage returns, and keeps only the last non-empty segment.
//
// Memory use is bounded for lines of any length. If a segment is too long to buffer, the filter rereads it from the
// source.
type carriageReturnFilter struct {
	emit   func(p []byte) error
	reread func(start, size int64) error // reads a range of the stream again and emits it
	limit  int64                         // maxSegmentBytes, except in tests

	offset   int64              // position in the stream
	previous crDelimitedSegment // the line's last non-empty segment before current
	current  crDelimitedSegment // the segment that is being read
}

// reset prepares the filter for a new stream.
func (f *carriageReturnFilter) reset() {
	f.offset = 0
	f.previous.size = 0
	f.current.size = 0
}

// write filters the next bytes of the stream.
func (f *carriageReturnFilter) write(p []byte) error {
	// Most output has no carriage returns, so its complete lines can pass through unchanged.
	wholeLines := p[:bytes.LastIndexByte(p, '\n')+1]
	if len(wholeLines) > 0 && f.previous.size == 0 && bytes.IndexByte(wholeLines, '\r') < 0 {
		if err := f.writeLinesWithoutCR(wholeLines); err != nil {
			return err
		}
		p = p[len(wholeLines):]
	}

	// Handle the rest one segment at a time.
	for len(p) > 0 {
		i := bytes.IndexAny(p, "\r\n")
		if i < 0 {
			f.appendToSegment(p)
			return nil
		}
		f.appendToSegment(p[:i])
		f.offset++ // for the \r or \n
		if p[i] == '\r' {
			f.handleCarriageReturn()
		} else if err := f.endLine(); err != nil {
			return err
		}
		p = p[i+1:]
	}
	return nil
}

// writeLinesWithoutCR is the fast path for complete lines that contain no carriage return. It emits any text buffered
// by an earlier write, and then p unchanged.
func (f *carriageReturnFilter) writeLinesWithoutCR(p []byte) error {
	if err := f.flush(); err != nil {
		return err
	}
	f.offset += int64(len(p))
	return f.emit(p)
}

func (f *carriageReturnFilter) appendToSegment(p []byte) {
	if len(p) > 0 {
		f.current.appendBytes(p, f.offset, f.limit)
		f.offset += int64(len(p))
	}
}

// handleCarriageReturn saves the current segment of the line as f.previous, and starts a new segment. It does nothing
// if the current segment is empty.
func (f *carriageReturnFilter) handleCarriageReturn() {
	if f.current.size > 0 {
		f.previous, f.current = f.current, f.previous // swap, to reuse the old buffer
		f.current.size = 0
	}
}

func (f *carriageReturnFilter) endLine() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.emit(newline)
}

// flush emits the part of the current line that no carriage return has overwritten. It adds no newline.
func (f *carriageReturnFilter) flush() error {
	f.handleCarriageReturn() // moves the text to keep into f.previous
	s := &f.previous
	defer func() { s.size = 0 }()
	switch {
	case s.size == 0:
		return nil
	case s.size <= f.limit:
		return f.emit(s.data)
	default:
		return f.reread(s.start, s.size)
	}
}
