package output

import (
	"fmt"
	"math"
	"os"
	"sort"

	"github.com/syscollective/saltpeter/internal/wire"
)

// Output is sent in frames with consecutive sequence numbers. Each frame is kept until the cluster acknowledges it, so
// that it can be sent again after a reconnect. There are two kinds:
//   - An output frame holds a piece of output, its payload. If memory is short, the payload is stored in a temporary
//     file, the spool.
//   - A skip frame marks a gap, and says how many bytes were dropped there. It can cover several sequence numbers.

// Limits on the output that is kept until it is acknowledged.
const (
	// maxMemoryBytes is how much unacknowledged output is kept in memory. Any more goes to a temporary file.
	maxMemoryBytes = 1 << 20
	// maxSpoolBytes is the size limit of the temporary file for unacknowledged output. Any more output is dropped.
	maxSpoolBytes = 256 << 20
	// mergeThreshold is how many frames must be unacknowledged before the buffer merges small ones.
	// Merging saves memory, because each frame has about 600 bytes of overhead.
	mergeThreshold = 256
)

// outputFrameQueue numbers output frames, and keeps them until the cluster has committed them. It stores their payloads
// in memory first, and then in an unlinked temporary file (the spool).
type outputFrameQueue struct {
	createTemp     func() (*os.File, error)
	memoryLimit    int64
	spoolLimit     int64
	mergeThreshold int

	frames   []bufferedFrame // oldest first; frames[0] covers the lowest unacknowledged sequence number
	nextSeq  uint64          // sequence number of the next new frame, starting at 1
	ackedSeq uint64          // the cluster has acknowledged all lower sequence numbers
	sentSeq  uint64          // frames with lower numbers may have been sent, and must not change

	memoryBytes   int64    // total size of the payloads in memory
	spool         *os.File // nil until it is first needed
	spoolEnd      int64    // offset of the next write to spool
	spooledFrames int      // unacknowledged frames in spool

	// sizes[i] is the number of output bytes that sequence number i+1 stands for. If a gateway asks for frames that
	// were already discarded, these sizes give the length of the gap.
	sizes      []uint32
	largeSizes map[uint64]uint64 // by sequence number; overrides sizes for gaps that are too long for a uint32
}

// bufferedFrame is a chunk of output that stays in an outputFrameQueue until it is acknowledged.
type bufferedFrame struct {
	kind        wire.FrameKind
	seq         uint64
	atMS        uint64 // when the output was written, in milliseconds since the command started
	covers      uint64 // how many sequence numbers the frame uses; always 1 for an output frame
	skipped     uint64 // in a skip frame, the number of dropped bytes
	data        []byte // the payload, if it is in memory
	spoolOffset int64  // otherwise, where the payload starts in the spool file
	size        int    // the length of the payload
}

// endSeq returns the first sequence number after the ones that f covers.
func (f *bufferedFrame) endSeq() uint64 { return f.seq + f.covers }

// isSpooled reports whether f has a payload in the spool file.
func (f *bufferedFrame) isSpooled() bool {
	return f.kind == wire.FrameOutput && f.data == nil && f.size > 0
}

func newOutputFrameQueue(createTemp func() (*os.File, error)) *outputFrameQueue {
	return &outputFrameQueue{
		createTemp:     createTemp,
		memoryLimit:    maxMemoryBytes,
		spoolLimit:     maxSpoolBytes,
		mergeThreshold: mergeThreshold,
		nextSeq:        1,
		ackedSeq:       1,
		sentSeq:        1,
	}
}

// NextSeq returns the sequence number that the next new frame will get. The first frame has number 1.
func (q *outputFrameQueue) NextSeq() uint64 { return q.nextSeq }

// FirstUnackedSeq returns the lowest sequence number that has not been acknowledged.
func (q *outputFrameQueue) FirstUnackedSeq() uint64 { return q.ackedSeq }

// addOutputFrame adds data to the queue, and may retain the slice. If neither memory nor disk has space, it drops the
// data and records the gap.
func (q *outputFrameQueue) addOutputFrame(data []byte, atMS uint64) {
	if q.mergeIntoLastFrame(data) {
		return
	}

	seq := q.assignSequenceNumber(uint64(len(data)))
	f := bufferedFrame{kind: wire.FrameOutput, seq: seq, atMS: atMS, covers: 1, size: len(data)}
	if q.fitsInMemory(data) {
		f.data = data
		q.memoryBytes += int64(len(data))
	} else if !q.writeFrameToSpool(&f, data) {
		q.recordDroppedFrame(seq, atMS, uint64(len(data)))
		return
	}
	q.frames = append(q.frames, f)
}

func (q *outputFrameQueue) fitsInMemory(data []byte) bool {
	return q.memoryBytes+int64(len(data)) <= q.memoryLimit
}

// mergeIntoLastFrame tries to append data to the newest queued frame, and reports whether it did. It only tries when
// the queue is long. This keeps many tiny frames from using up memory while no node is reachable.
func (q *outputFrameQueue) mergeIntoLastFrame(data []byte) bool {
	if len(q.frames) < q.mergeThreshold {
		return false
	}
	last := &q.frames[len(q.frames)-1]
	alreadySent := last.seq < q.sentSeq // a frame must never change after it was sent
	if last.kind != wire.FrameOutput || alreadySent || last.size+len(data) > maxFrameSize {
		return false
	}

	// The payload must stay in one piece, either in memory or in the spool file.
	if last.data != nil {
		if !q.fitsInMemory(data) {
			return false
		}
		last.data = append(last.data, data...)
		q.memoryBytes += int64(len(data))
	} else {
		endsSpool := last.spoolOffset+int64(last.size) == q.spoolEnd
		if !endsSpool || !q.appendToSpool(data) {
			return false
		}
	}

	last.size += len(data)
	q.sizes[last.seq-1] += uint32(len(data)) // sequence numbers start at 1
	return true
}

// addSkipFrame queues a marker for a gap in the output. The size argument is the number of bytes that were dropped
// before they reached the queue.
func (q *outputFrameQueue) addSkipFrame(size, atMS uint64) {
	seq := q.assignSequenceNumber(size)
	f := bufferedFrame{kind: wire.FrameSkip, seq: seq, atMS: atMS, covers: 1, skipped: size}
	q.frames = append(q.frames, f)
}

// recordDroppedFrame records a gap in the output because a new frame could not be stored. The arguments are that
// frame's sequence number, its time, and its size in bytes.
func (q *outputFrameQueue) recordDroppedFrame(seq, atMS, size uint64) {
	// If the queue already ends with a gap that has not been sent, extend that gap.
	if len(q.frames) > 0 {
		last := &q.frames[len(q.frames)-1]
		if last.kind == wire.FrameSkip && last.seq >= q.sentSeq {
			last.covers++
			last.skipped += size
			return
		}
	}
	q.frames = append(q.frames, bufferedFrame{kind: wire.FrameSkip, seq: seq, atMS: atMS, covers: 1, skipped: size})
}

// assignSequenceNumber allocates the next sequence number, and records how many bytes of output that number covers.
func (q *outputFrameQueue) assignSequenceNumber(size uint64) uint64 {
	seq := q.nextSeq
	if size >= math.MaxUint32 {
		if q.largeSizes == nil {
			q.largeSizes = make(map[uint64]uint64)
		}
		q.largeSizes[seq] = size
		size = math.MaxUint32
	}
	q.sizes = append(q.sizes, uint32(size))
	q.nextSeq++
	return seq
}

// outputBytesAt returns how many bytes of output the given sequence number covers.
func (q *outputFrameQueue) outputBytesAt(seq uint64) uint64 {
	if size, ok := q.largeSizes[seq]; ok {
		return size
	}
	return uint64(q.sizes[seq-1])
}

// writeFrameToSpool writes a frame's payload to the temporary spool file, and records its offset in f. It returns false
// if the file is full or the disk fails.
func (q *outputFrameQueue) writeFrameToSpool(f *bufferedFrame, data []byte) bool {
	if q.spool == nil {
		file, err := q.createTemp()
		if err != nil {
			return false
		}
		q.spool = file
	}
	f.spoolOffset = q.spoolEnd
	if !q.appendToSpool(data) {
		return false
	}
	q.spooledFrames++
	return true
}

// appendToSpool appends data to the spool file, and reports whether it succeeded.
func (q *outputFrameQueue) appendToSpool(data []byte) bool {
	if q.spoolEnd+int64(len(data)) > q.spoolLimit {
		return false
	}
	if _, err := q.spool.WriteAt(data, q.spoolEnd); err != nil {
		return false
	}
	q.spoolEnd += int64(len(data))
	return true
}

// Ack discards all frames with sequence numbers below endSeq.
func (q *outputFrameQueue) Ack(endSeq uint64) {
	endSeq = min(endSeq, q.nextSeq)

	acked := 0
	for acked < len(q.frames) && q.frames[acked].endSeq() <= endSeq {
		f := &q.frames[acked]
		if f.data != nil {
			q.memoryBytes -= int64(f.size)
		} else if f.isSpooled() {
			q.spooledFrames--
		}
		acked++
	}
	if acked > 0 {
		clear(q.frames[:acked])
		q.frames = q.frames[acked:]
	}

	q.ackedSeq = max(q.ackedSeq, endSeq)
	q.sentSeq = max(q.sentSeq, endSeq)
	if q.spooledFrames == 0 {
		q.spoolEnd = 0 // the file holds no needed data, so reuse it from the start
	}
}

// ReadFrame returns the frame with sequence number seq, and the next sequence number to read. seq must be below
// NextSeq. The frame then counts as sent.
//
// If that output is no longer available, the returned frame marks a gap. If the cause is a failed read from disk,
// ReadFrame also returns the error.
func (q *outputFrameQueue) ReadFrame(seq uint64) (wire.Frame, uint64, error) {
	i := sort.Search(len(q.frames), func(i int) bool { return q.frames[i].endSeq() > seq })
	discarded := i == len(q.frames) || q.frames[i].seq > seq
	if discarded {
		// Skip ahead to the oldest frame that is still kept.
		gapEnd := q.nextSeq
		if i < len(q.frames) {
			gapEnd = q.frames[i].seq
		}
		q.sentSeq = max(q.sentSeq, gapEnd)
		return q.newSkipFrame(seq, gapEnd), gapEnd, nil
	}

	f := &q.frames[i]
	endSeq := f.endSeq()
	q.sentSeq = max(q.sentSeq, endSeq)

	// If seq is in the middle of a skip frame, return only the rest of that frame.
	if f.seq < seq {
		return q.newSkipFrame(seq, endSeq), endSeq, nil
	}

	frame := wire.Frame{Kind: f.kind, Seq: f.seq, AtMillis: f.atMS, Data: f.data}
	if f.kind == wire.FrameSkip {
		frame.SeqSpan = f.covers
		frame.SkippedBytes = f.skipped
	} else if f.isSpooled() {
		frame.Data = make([]byte, f.size)
		if _, err := q.spool.ReadAt(frame.Data, f.spoolOffset); err != nil {
			return q.convertToSkipFrame(f), endSeq, fmt.Errorf("read spool: %w", err)
		}
	}
	return frame, endSeq, nil
}

// convertToSkipFrame permanently replaces a frame's output with a marker that says how many bytes are missing. It
// returns the converted frame. Call it when the output can't be read from disk.
func (q *outputFrameQueue) convertToSkipFrame(f *bufferedFrame) wire.Frame {
	f.kind = wire.FrameSkip
	f.skipped = uint64(f.size)
	f.size = 0
	q.spooledFrames--
	return wire.Frame{Kind: wire.FrameSkip, Seq: f.seq, AtMillis: f.atMS, SeqSpan: f.covers, SkippedBytes: f.skipped}
}

// newSkipFrame returns a frame that marks a gap in the output. It replaces the frames with sequence numbers in [seq,
// endSeq).
func (q *outputFrameQueue) newSkipFrame(seq, endSeq uint64) wire.Frame {
	f := wire.Frame{Kind: wire.FrameSkip, Seq: seq, SeqSpan: endSeq - seq}
	for n := seq; n < endSeq; n++ {
		f.SkippedBytes += q.outputBytesAt(n)
	}
	return f
}
