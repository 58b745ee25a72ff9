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
	// maxFrameData is the most data that one frame may hold, in bytes. It leaves room in the part for the encoding.
	maxFrameData = MaxPartSize - 1024
	// frameOverhead is the estimated size of an encoded frame without its data, in bytes.
	frameOverhead = 32
)

// Writer writes a backup file. Its first error is sticky, so callers only need to check the error from Close.
type Writer struct {
	buffered *bufio.Writer
	dst      io.Writer
	checksum hash.Hash
	err      error
	totals   Totals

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

// Write appends bytes to the snapshot of the replicated state.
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

// WriteFrame appends a chunk of output, and copies f.Data. The frames of one target must be written in sequence order.
func (w *Writer) WriteFrame(f Frame) error {
	if len(f.Data) > maxFrameData {
		// A restore sends each part in one Raft log entry. This frame would not fit, so record it as omitted output.
		f.Skip = true
		f.Skipped = uint64(len(f.Data))
		f.Data = nil
	}
	if w.frameBytes+len(f.Data) > PartSize {
		w.flushFrames()
	}
	f.Data = append([]byte(nil), f.Data...)
	w.frames = append(w.frames, f)
	w.frameBytes += len(f.Data) + frameOverhead
	w.totals.Frames++
	w.totals.Output += uint64(len(f.Data))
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
	if w.err == nil {
		w.err = w.buffered.Flush()
	}
	if w.err == nil {
		_, w.err = w.dst.Write(w.checksum.Sum(nil))
	}
	if w.err != nil {
		return Totals{}, fmt.Errorf("write backup: %w", w.err)
	}
	out := w.totals
	out.SHA256 = hex.EncodeToString(w.checksum.Sum(nil))
	return out, nil
}

func (w *Writer) flushSnapshot() {
	if len(w.snapshotBuf) > 0 {
		w.writePart(KindSnapshot, w.snapshotBuf)
		w.totals.Record += uint64(len(w.snapshotBuf))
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
