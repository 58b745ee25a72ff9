package outlog

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

// MaxData is the maximum size in bytes of the data in one frame or feed record.
const MaxData = 1 << 20

// FrameKind is the type of a frame.
type FrameKind byte

const (
	// Data is the kind of a frame that contains output.
	Data FrameKind = 1
	// Skip is the kind of a frame that marks a gap in the output. Frame.SkippedBytes is the number of omitted bytes.
	Skip FrameKind = 2

	// kindDropKey is the kind of a frame that deletes all earlier frames with the same key.
	kindDropKey FrameKind = 3
	// kindDropRun is the kind of a frame that deletes all earlier frames of the same run.
	kindDropRun FrameKind = 4
)

// Key identifies the output stream of one run on one target machine.
type Key struct {
	Run    uint64
	Target uint32
}

// Frame is one numbered chunk of output.
type Frame struct {
	// Seq is the frame's sequence number, which starts at 1 and increases. A Skip frame that replaces several frames
	// has the number of the last one.
	Seq      uint64
	Kind     FrameKind
	AtMillis uint64 // milliseconds since the command started
	Skipped  uint64 // number of omitted bytes, for Skip frames only
	// Data is set for Data frames only. It is valid only during the call that receives the frame.
	Data []byte
}

// A frame is stored on disk as:
//   - the CRC32C of the rest of the frame (4 bytes, little endian)
//   - the kind (high 4 bits) and the body length (low 28 bits), in 4 bytes, little endian
//   - the body
//
// The body starts with the run and the target as uvarints. Data and Skip frames continue with Seq and AtMillis as
// uvarints. A Skip frame ends with Skipped as a uvarint, and a Data frame ends with its data.

const (
	frameHeaderLen = 8
	crcLen         = 4
	bodyLenBits    = 28
	// maxBodyLen is the maximum size of an encoded frame without its header. It allows for the data and five varints.
	maxBodyLen = MaxData + 5*binary.MaxVarintLen64
	// segmentMagic is the string with which every segment file starts.
	segmentMagic = "splog\x00\x01\n"
	magicLen     = int64(len(segmentMagic))
	// maxOffset is the highest file offset or segment number that the index can store.
	maxOffset = math.MaxUint32
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// record is a frame as it is stored in a segment file, together with its key.
type record struct {
	Frame
	key  Key
	size int // bytes on disk
}

func (r *record) isDeletionMarker() bool { return r.Kind == kindDropKey || r.Kind == kindDropRun }

// appendRecord appends the on-disk encoding of f to dst.
func appendRecord(dst []byte, k Key, f Frame) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, frameHeaderLen)...)
	dst = binary.AppendUvarint(dst, k.Run)
	dst = binary.AppendUvarint(dst, uint64(k.Target))
	if f.Kind == Data || f.Kind == Skip {
		dst = binary.AppendUvarint(dst, f.Seq)
		dst = binary.AppendUvarint(dst, f.AtMillis)
	}
	if f.Kind == Skip {
		dst = binary.AppendUvarint(dst, f.Skipped)
	}
	dst = append(dst, f.Data...)

	// Fill in the header, now that the body is known.
	encoded := dst[start:]
	bodyLen := uint32(len(encoded) - frameHeaderLen)
	binary.LittleEndian.PutUint32(encoded[crcLen:], uint32(f.Kind)<<bodyLenBits|bodyLen)
	binary.LittleEndian.PutUint32(encoded, crc32.Checksum(encoded[crcLen:], castagnoli))
	return dst
}

// FrameOverhead returns how many bytes a frame occupies on disk in addition to its data.
func FrameOverhead(k Key, f *Frame) int {
	n := frameHeaderLen + varintLen(k.Run) + varintLen(uint64(k.Target)) + varintLen(f.Seq) + varintLen(f.AtMillis)
	if f.Kind == Skip {
		n += varintLen(f.Skipped)
	}
	return n
}

// recordSize returns a frame's size on disk, given its first frameHeaderLen bytes.
func recordSize(header []byte) (int, error) {
	kind, bodyLen := decodeKindAndBodyLen(header)
	if kind < Data || kind > kindDropRun || bodyLen > maxBodyLen {
		return 0, errFormat
	}
	return frameHeaderLen + bodyLen, nil
}

func decodeKindAndBodyLen(header []byte) (kind FrameKind, bodyLen int) {
	kindAndLen := binary.LittleEndian.Uint32(header[crcLen:])
	return FrameKind(kindAndLen >> bodyLenBits), int(kindAndLen & (1<<bodyLenBits - 1))
}

// decodeRecord decodes b, which must contain exactly one frame. The result's Data aliases b.
func decodeRecord(b []byte) (record, error) {
	if len(b) < frameHeaderLen {
		return record{}, errTruncated
	}
	size, err := recordSize(b)
	if err != nil {
		return record{}, err
	}
	if size != len(b) {
		return record{}, errTruncated
	}
	if crc32.Checksum(b[crcLen:], castagnoli) != binary.LittleEndian.Uint32(b) {
		return record{}, errChecksum
	}

	// The frame is intact, so decode its body.
	r := record{size: size}
	r.Kind, _ = decodeKindAndBodyLen(b)
	d := varintDecoder{buf: b[frameHeaderLen:]}
	r.key.Run = d.uvarint()
	r.key.Target = d.uint32()
	if !r.isDeletionMarker() {
		r.Seq = d.uvarint()
		r.AtMillis = d.uvarint()
	}
	if r.Kind == Skip {
		r.Skipped = d.uvarint()
	}
	hasExtraBytes := r.Kind != Data && len(d.buf) > 0
	if d.failed || hasExtraBytes {
		return record{}, errFormat
	}
	if r.Kind == Data {
		r.Data = d.buf
	}
	return r, nil
}
