package sinks

import (
	"bytes"
	"strings"
)

// maxSegmentBytes is how much of a line segment is held in memory. A longer segment is read again when its line ends.
const maxSegmentBytes = 64 << 10

// ApplyCarriageReturns removes the text that carriage returns overwrite. Of each line, it keeps the last non-empty
// segment between carriage returns. crFilter does the same for a stream.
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

// segment is a range of a stream that contains no carriage return or newline.
type segment struct {
	start, size int64
	data        []byte // the segment's bytes, if size is within the limit
}

func (s *segment) add(p []byte, offset, limit int64) {
	if s.size == 0 {
		s.start, s.data = offset, s.data[:0]
	}
	s.size += int64(len(p))
	if s.size <= limit {
		s.data = append(s.data, p...)
	}
}

// crFilter is a streaming filter that removes the text that carriage returns overwrite. Of each line, it keeps the last
// non-empty segment between carriage returns, which is roughly what a terminal ends up showing. Memory use is bounded
// for lines of any length, because a segment above the limit is reread from the source.
type crFilter struct {
	emit   func(p []byte) error
	reread func(start, size int64) error // reads a range of the stream again and emits it
	limit  int64                         // maxSegmentBytes, except in tests

	offset            int64 // position in the stream
	previous, current segment
}

// reset prepares the filter for a new stream.
func (f *crFilter) reset() {
	f.offset = 0
	f.previous.size = 0
	f.current.size = 0
}

// write filters the next bytes of the stream.
func (f *crFilter) write(p []byte) error {
	if i := bytes.LastIndexByte(p, '\n'); i >= 0 && f.previous.size == 0 && bytes.IndexByte(p[:i], '\r') < 0 {
		if err := f.writePlainLines(p[:i+1]); err != nil {
			return err
		}
		p = p[i+1:]
	}
	for len(p) > 0 {
		i := bytes.IndexAny(p, "\r\n")
		if i < 0 {
			f.add(p)
			return nil
		}
		f.add(p[:i])
		f.offset++
		if p[i] == '\r' {
			f.endSegment()
		} else if err := f.endLine(); err != nil {
			return err
		}
		p = p[i+1:]
	}
	return nil
}

// writePlainLines is the fast path for complete lines without carriage returns. It first emits the start of the first
// line, which an earlier write may have buffered.
func (f *crFilter) writePlainLines(p []byte) error {
	if err := f.flush(); err != nil {
		return err
	}
	f.offset += int64(len(p))
	return f.emit(p)
}

func (f *crFilter) add(p []byte) {
	if len(p) > 0 {
		f.current.add(p, f.offset, f.limit)
		f.offset += int64(len(p))
	}
}

// endSegment handles a carriage return: a non-empty current segment replaces the previous segment.
func (f *crFilter) endSegment() {
	if f.current.size > 0 {
		f.previous, f.current = f.current, f.previous
		f.current.size = 0
	}
}

func (f *crFilter) endLine() error {
	if err := f.flush(); err != nil {
		return err
	}
	return f.emit(newline)
}

// flush emits the surviving segment of the current line, without a newline.
func (f *crFilter) flush() error {
	f.endSegment()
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
