package wire

import (
	"encoding/binary"
	"fmt"
)

// maxFrameRun is the largest valid value of Frame.Run.
const maxFrameRun = 1 << 16

// FrameKind is the type of a binary frame.
type FrameKind byte

// The kinds of binary frames. The values are part of the protocol, so add new ones but never change them.
const (
	FrameOutput FrameKind = 1 // Data holds output
	FrameSkip   FrameKind = 2 // reports omitted output; see Frame.Covers and Frame.Skipped
)

// Frame is a numbered chunk of output, or a range of omitted output (a skip frame). A frame is never renumbered or
// split differently: after a reconnect, the wrapper sends exactly the same frame again.
//
// The encoding starts with Kind (1 byte), followed by Run, Seq and AtMillis as unsigned varints. An output frame ends
// with Data. A skip frame ends with Covers and Skipped, also as varints.
type Frame struct {
	Kind     FrameKind
	Run      int    // the run's ordinal; see Message.Run
	Seq      uint64 // sequence number, starting at 1
	AtMillis uint64 // time since the command started
	Data     []byte
	Covers   uint64 // skip frames only: how many sequence numbers the frame uses up, at least 1
	Skipped  uint64 // skip frames only: how many bytes were omitted
}

// AppendFrame appends the encoding of f to dst and returns the extended slice.
func AppendFrame(dst []byte, f *Frame) []byte {
	dst = append(dst, byte(f.Kind))
	dst = binary.AppendUvarint(dst, uint64(f.Run))
	dst = binary.AppendUvarint(dst, f.Seq)
	dst = binary.AppendUvarint(dst, f.AtMillis)
	if f.Kind == FrameSkip {
		dst = binary.AppendUvarint(dst, f.Covers)
		return binary.AppendUvarint(dst, f.Skipped)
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
		f.Covers = r.next()
		f.Skipped = r.next()
		if len(r.rest) > 0 || f.Covers == 0 {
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
