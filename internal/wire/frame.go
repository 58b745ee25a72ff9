package wire

import (
	"encoding/binary"
	"fmt"
)

// A binary frame has one of these layouts. Kind is one byte, Data fills the rest of the frame, and all other fields are
// unsigned varints.
//
//	output: Kind Run Seq AtMillis Data
//	skip:   Kind Run Seq AtMillis Covers Skipped

// maxFrameRun is the largest valid value of Frame.Run.
const maxFrameRun = 1 << 16

// FrameKind is the type of a binary frame.
type FrameKind byte

// The kinds of binary frames. The values are part of the protocol, so add new ones but never change them.
const (
	// FrameOutput marks a frame that carries a chunk of the command's output in Frame.Data.
	FrameOutput FrameKind = 1
	// FrameSkip marks a frame that stands in for omitted output. Frame.SkippedBytes says how many bytes were omitted.
	FrameSkip FrameKind = 2
)

// Frame is a binary message that carries a numbered chunk of a command's output, or reports that some output was
// omitted. After a reconnect, the wrapper resends a frame with exactly the same number and content.
type Frame struct {
	Kind         FrameKind
	Run          int    // the run's number on this connection; see Message.Run
	Seq          uint64 // sequence number, starting at 1
	AtMillis     uint64 // time since the command started
	Data         []byte
	SeqSpan      uint64 // skip frames only: how many sequence numbers the frame uses up, at least 1
	SkippedBytes uint64 // skip frames only: how many bytes were omitted
}

// AppendFrame appends the encoding of f to dst and returns the extended slice.
func AppendFrame(dst []byte, f *Frame) []byte {
	dst = append(dst, byte(f.Kind))
	dst = binary.AppendUvarint(dst, uint64(f.Run))
	dst = binary.AppendUvarint(dst, f.Seq)
	dst = binary.AppendUvarint(dst, f.AtMillis)
	if f.Kind == FrameSkip {
		dst = binary.AppendUvarint(dst, f.SeqSpan)
		return binary.AppendUvarint(dst, f.SkippedBytes)
	}
	return append(dst, f.Data...)
}

// ParseFrame decodes a binary frame. The returned Data points into b.
func ParseFrame(b []byte) (Frame, error) {
	if len(b) == 0 {
		return Frame{}, fmt.Errorf("%w: empty frame", ErrMalformed)
	}

	f := Frame{Kind: FrameKind(b[0])}
	r := uvarintReader{rest: b[1:]}
	run := r.next()
	f.Seq = r.next()
	f.AtMillis = r.next()
	switch f.Kind {
	case FrameOutput:
		f.Data = r.rest
	case FrameSkip:
		f.SeqSpan = r.next()
		f.SkippedBytes = r.next()
		if len(r.rest) > 0 || f.SeqSpan == 0 {
			r.malformed = true
		}
	default:
		return Frame{}, fmt.Errorf("%w: frame kind %d", ErrMalformed, b[0])
	}

	if r.malformed || run > maxFrameRun || f.Seq == 0 || len(f.Data) > MaxOutput {
		return Frame{}, fmt.Errorf("%w: frame of kind %d", ErrMalformed, b[0])
	}
	f.Run = int(run)
	return f, nil
}

// uvarintReader reads consecutive unsigned varints. If one is invalid, it sets malformed, so the caller needs to check
// for errors only once.
type uvarintReader struct {
	rest      []byte
	malformed bool
}

func (r *uvarintReader) next() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.malformed = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}
