package backup

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"io"

	"github.com/fxamacker/cbor/v2"
)

const (
	// maxFrameData is the maximum number of bytes of command output in one Frame. It leaves room for the encoding, so
	// that a Frame fits in MaxPartSize.
	maxFrameData = MaxPartSize - 1024
	// frameOverhead is the estimated size of an encoded frame without its data, in bytes.
	frameOverhead = 32
)

// Writer writes a backup file. After an error, it writes nothing more and Close returns that error. So callers only
// need to check the result of Close.
type Writer struct {
	buffered *bufio.Writer
	dst      io.Writer
	checksum hash.Hash
	err      error
	totals   Totals

	// Snapshot bytes and frames are buffered here until there are enough for one part of the file.
	snapshotBuf []byte
	frames      []Frame
	frameBytes  int // estimated encoded size of frames
}

// NewWriter starts a backup on dst by writing the header and the Metadata.
func NewWriter(dst io.Writer, about Metadata) *Writer {
	w := &Writer{dst: dst, checksum: sha256.New()}
	w.buffered = bufio.NewWriterSize(io.MultiWriter(dst, w.checksum), 64<<10)
	w.writeRaw([]byte(magic))
	w.writeRaw([]byte{formatVersion})
	w.writeCBORPart(KindMetadata, about)
	return w
}

// Write adds the next bytes of the state machine's snapshot to the backup.
func (w *Writer) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 && w.err == nil {
		chunkSize := min(len(p), PartSize-len(w.snapshotBuf))
		w.snapshotBuf = append(w.snapshotBuf, p[:chunkSize]...)
		p = p[chunkSize:]
		if len(w.snapshotBuf) == PartSize {
			w.flushSnapshot()
		}
	}
	return n - len(p), w.err
}

// WriteFrame adds a chunk of command output to the backup. It copies f.Data. The frames of each target must be written
// in order of Seq.
func (w *Writer) WriteFrame(f Frame) error {
	if len(f.Data) > maxFrameData {
		// A restore sends each part in one Raft log entry. This frame would not fit, so record it as omitted output.
		f.Skip = true
		f.Skipped = uint64(len(f.Data))
		f.Data = nil
	}

	// Start a new part if the frame would take the current one past the usual size, PartSize.
	if w.frameBytes+len(f.Data) > PartSize {
		w.flushFrames()
	}
	f.Data = append([]byte(nil), f.Data...)
	w.frames = append(w.frames, f)
	w.frameBytes += len(f.Data) + frameOverhead
	w.totals.Frames++
	w.totals.OutputBytes += uint64(len(f.Data))
	if w.frameBytes >= PartSize {
		w.flushFrames()
	}
	return w.err
}

// Close finishes the backup and returns its totals. It does not close the underlying writer.
func (w *Writer) Close() (Totals, error) {
	w.flushFrames()
	w.flushSnapshot()
	w.writeCBORPart(KindEnd, w.totals)

	// Flush the buffer to complete the checksum. Then write the checksum straight to dst, so that it is not hashed.
	if w.err == nil {
		w.err = w.buffered.Flush()
	}
	if w.err == nil {
		_, w.err = w.dst.Write(w.checksum.Sum(nil))
	}
	if w.err != nil {
		return Totals{}, fmt.Errorf("write backup: %w", w.err)
	}

	totals := w.totals
	totals.SHA256 = hex.EncodeToString(w.checksum.Sum(nil))
	return totals, nil
}

func (w *Writer) flushSnapshot() {
	if len(w.snapshotBuf) > 0 {
		w.writePart(KindSnapshot, w.snapshotBuf)
		w.totals.SnapshotBytes += uint64(len(w.snapshotBuf)) // Record is the size of the snapshot
		w.snapshotBuf = w.snapshotBuf[:0]
	}
}

func (w *Writer) flushFrames() {
	if len(w.frames) > 0 {
		w.writeCBORPart(KindOutput, w.frames)
		w.frames = w.frames[:0]
		w.frameBytes = 0
	}
}

func (w *Writer) writeCBORPart(kind PartKind, v any) {
	body, err := cbor.Marshal(v)
	if err != nil && w.err == nil {
		w.err = err
	}
	w.writePart(kind, body)
}

// writePart writes the size, the kind and the body of one part.
func (w *Writer) writePart(kind PartKind, body []byte) {
	size := 1 + len(body) // includes the byte for the kind
	if size > MaxPartSize && w.err == nil {
		w.err = fmt.Errorf("a part of kind %d has %d bytes", kind, len(body))
	}
	header := binary.AppendUvarint(nil, uint64(size))
	header = append(header, byte(kind))
	w.writeRaw(header)
	w.writeRaw(body)
	if kind == KindSnapshot || kind == KindOutput {
		w.totals.Parts++
	}
}

func (w *Writer) writeRaw(b []byte) {
	if w.err == nil {
		_, w.err = w.buffered.Write(b)
	}
}
