package output

import (
	"fmt"
	"math"
	"os"
	"sort"

	"github.com/syscollective/saltpeter/internal/wire"
)

// Limits on the output that is kept until it is acknowledged.
const (
	maxMemoryBytes = 1 << 20   // payload in memory; any more goes to the spool file
	maxSpoolBytes  = 256 << 20 // size of the spool file; any more is dropped
	// mergeThreshold is how many frames must be unacknowledged before small frames are merged. Each frame takes about
	// 600 bytes in addition to its payload.
	mergeThreshold = 256
)

// outputFrameQueue numbers output frames, and keeps them until the cluster has committed them. It stores their payloads
// in memory first, and then in an unlinked temporary file (the spool).
type outputFrameQueue struct {
	createTemp     func() (*os.File, error)
	memoryLimit    int64
	spoolLimit     int64
	mergeThreshold int

	frames   []bufferedFrame // in order; frames[0] covers the lowest unacknowledged sequence number
	nextSeq  uint64          // sequence number of the next new frame, starting at 1
	ackedSeq uint64          // all lower sequence numbers are in the replicated state
	sentSeq  uint64          // all lower frames were returned by ReadFrame, and must not change

	memoryBytes   int64
	spool         *os.File
	spoolEnd      int64 // offset of the next write to spool
	spooledFrames int   // unacknowledged frames in spool

	// sizes[i] is the number of output bytes that sequence number i+1 represents. It is needed if a gateway requests
	// frames that were already discarded.
	sizes      []uint32
	largeSizes map[uint64]uint64 // by sequence number, for sizes that overflow uint32
}

// bufferedFrame is a frame in an outputFrameQueue. Its payload is either in memory, in the data field, or in the
// queue's temporary file, at spoolOffset.
type bufferedFrame struct {
	kind        wire.FrameKind
	seq         uint64
	atMS        uint64
	covers      uint64 // count of sequence numbers; always 1 for an output frame
	skipped     uint64
	data        []byte
	spoolOffset int64
	size        int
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
func (b *outputFrameQueue) NextSeq() uint64 { return b.nextSeq }

// FirstUnackedSeq returns the lowest sequence number that has not been acknowledged.
func (b *outputFrameQueue) FirstUnackedSeq() uint64 { return b.ackedSeq }

// addOutputFrame adds data as an output frame, and may retain the slice. If there is no space, the data is dropped and
// a skip frame reports its size.
func (b *outputFrameQueue) addOutputFrame(data []byte, atMS uint64) {
	if b.mergeIntoLastFrame(data) {
		return
	}
	f := bufferedFrame{kind: wire.FrameOutput, seq: b.nextSeq, atMS: atMS, covers: 1, size: len(data)}
	b.assignSequenceNumber(uint64(len(data)))
	if b.fitsInMemory(data) {
		f.data = data
		b.memoryBytes += int64(len(data))
	} else if !b.writeFrameToSpool(&f, data) {
		b.recordDroppedFrame(f.seq, atMS, uint64(len(data)))
		return
	}
	b.frames = append(b.frames, f)
}

func (b *outputFrameQueue) fitsInMemory(data []byte) bool {
	return b.memoryBytes+int64(len(data)) <= b.memoryLimit
}

// mergeIntoLastFrame appends data to the newest frame if many frames are unacknowledged, and reports whether it did.
// Without merging, tiny writes would fill the memory with frames while no node is reachable.
func (b *outputFrameQueue) mergeIntoLastFrame(data []byte) bool {
	if len(b.frames) < b.mergeThreshold {
		return false
	}
	last := &b.frames[len(b.frames)-1]
	alreadySent := last.seq < b.sentSeq // a frame must never change after it was sent
	if last.kind != wire.FrameOutput || alreadySent || last.size+len(data) > maxFrameSize {
		return false
	}

	// The payload must stay in one piece, either in memory or in the spool file.
	if last.data != nil {
		if !b.fitsInMemory(data) {
			return false
		}
		last.data = append(last.data, data...)
		b.memoryBytes += int64(len(data))
	} else {
		endsSpool := last.spoolOffset+int64(last.size) == b.spoolEnd
		if !endsSpool || !b.appendToSpool(data) {
			return false
		}
	}

	last.size += len(data)
	b.sizes[last.seq-1] += uint32(len(data))
	return true
}

// addSkipFrame adds a frame that reports how many bytes of output were dropped.
func (b *outputFrameQueue) addSkipFrame(size, atMS uint64) {
	f := bufferedFrame{kind: wire.FrameSkip, seq: b.nextSeq, atMS: atMS, covers: 1, skipped: size}
	b.assignSequenceNumber(size)
	b.frames = append(b.frames, f)
}

// recordDroppedFrame records that a new frame with size bytes of output could not be stored. It adds a skip frame (a
// gap marker) in its place. If the last frame is already a skip frame and has not been sent, it extends that frame
// instead.
func (b *outputFrameQueue) recordDroppedFrame(seq, atMS, size uint64) {
	if len(b.frames) > 0 {
		last := &b.frames[len(b.frames)-1]
		if last.kind == wire.FrameSkip && last.seq >= b.sentSeq {
			last.covers++
			last.skipped += size
			return
		}
	}
	b.frames = append(b.frames, bufferedFrame{kind: wire.FrameSkip, seq: seq, atMS: atMS, covers: 1, skipped: size})
}

// assignSequenceNumber assigns the next sequence number to a frame, and records how many bytes of output the frame
// covers.
func (b *outputFrameQueue) assignSequenceNumber(size uint64) {
	if size >= math.MaxUint32 {
		if b.largeSizes == nil {
			b.largeSizes = make(map[uint64]uint64)
		}
		b.largeSizes[b.nextSeq] = size
		size = math.MaxUint32
	}
	b.sizes = append(b.sizes, uint32(size))
	b.nextSeq++
}

// writeFrameToSpool writes a frame's payload to the temporary spool file, and records its offset in f. It returns false
// if the file is full or the disk fails.
func (b *outputFrameQueue) writeFrameToSpool(f *bufferedFrame, data []byte) bool {
	if b.spool == nil {
		file, err := b.createTemp()
		if err != nil {
			return false
		}
		b.spool = file
	}
	f.spoolOffset = b.spoolEnd
	if !b.appendToSpool(data) {
		return false
	}
	b.spooledFrames++
	return true
}

// appendToSpool appends data to the spool file, and reports whether it succeeded.
func (b *outputFrameQueue) appendToSpool(data []byte) bool {
	if b.spoolEnd+int64(len(data)) > b.spoolLimit {
		return false
	}
	if _, err := b.spool.WriteAt(data, b.spoolEnd); err != nil {
		return false
	}
	b.spoolEnd += int64(len(data))
	return true
}

// Ack discards all frames with sequence numbers below nextSeq.
func (b *outputFrameQueue) Ack(nextSeq uint64) {
	nextSeq = min(nextSeq, b.nextSeq)
	n := 0
	for n < len(b.frames) && b.frames[n].endSeq() <= nextSeq {
		f := &b.frames[n]
		if f.data != nil {
			b.memoryBytes -= int64(f.size)
		} else if f.isSpooled() {
			b.spooledFrames--
		}
		n++
	}
	if n > 0 {
		clear(b.frames[:n])
		b.frames = b.frames[n:]
	}
	b.ackedSeq = max(b.ackedSeq, nextSeq)
	b.sentSeq = max(b.sentSeq, nextSeq)
	if b.spooledFrames == 0 {
		b.spoolEnd = 0 // the file holds no needed data, so reuse it from the start
	}
}

// ReadFrame returns the frame with sequence number seq, and the next sequence number to read. The argument must be
// below NextSeq.
//
// If the frame was already discarded, ReadFrame returns a skip frame (a gap marker) that reaches to the oldest frame
// still kept. If the payload can't be read from disk, it returns a skip frame and an error.
func (b *outputFrameQueue) ReadFrame(seq uint64) (wire.Frame, uint64, error) {
	i := sort.Search(len(b.frames), func(i int) bool { return b.frames[i].endSeq() > seq })
	discarded := i == len(b.frames) || b.frames[i].seq > seq
	if discarded {
		// Skip ahead to the oldest frame that is still kept.
		nextSeq := b.nextSeq
		if i < len(b.frames) {
			nextSeq = b.frames[i].seq
		}
		return b.newSkipFrame(seq, nextSeq), nextSeq, nil
	}
	f := &b.frames[i]
	nextSeq := f.endSeq()
	// seq is in the middle of a skip frame, so return only the rest of that.
	if f.seq < seq {
		return b.newSkipFrame(seq, nextSeq), nextSeq, nil
	}
	frame := wire.Frame{Kind: f.kind, Seq: f.seq, AtMillis: f.atMS, Data: f.data}
	if f.kind == wire.FrameSkip {
		frame.Covers = f.covers
		frame.Skipped = f.skipped
	} else if f.isSpooled() {
		frame.Data = make([]byte, f.size)
		if _, err := b.spool.ReadAt(frame.Data, f.spoolOffset); err != nil {
			return b.convertToSkipFrame(f), nextSeq, fmt.Errorf("read spool: %w", err)
		}
	}
	b.sentSeq = max(b.sentSeq, nextSeq)
	return frame, nextSeq, nil
}

// convertToSkipFrame permanently replaces an output frame with a skip frame, which reports the output as omitted. It is
// used when the payload can't be read from the spool file.
func (b *outputFrameQueue) convertToSkipFrame(f *bufferedFrame) wire.Frame {
	f.kind = wire.FrameSkip
	f.skipped = uint64(f.size)
	f.size = 0
	b.spooledFrames--
	b.sentSeq = max(b.sentSeq, f.endSeq())
	return wire.Frame{Kind: wire.FrameSkip, Seq: f.seq, AtMillis: f.atMS, Covers: f.covers, Skipped: f.skipped}
}

// newSkipFrame returns a frame that reports the output with sequence numbers [seq, endSeq) as omitted. It marks those
// numbers as sent.
func (b *outputFrameQueue) newSkipFrame(seq, endSeq uint64) wire.Frame {
	f := wire.Frame{Kind: wire.FrameSkip, Seq: seq, Covers: endSeq - seq}
	for n := seq; n < endSeq; n++ {
		size := uint64(b.sizes[n-1])
		if largeSize, ok := b.largeSizes[n]; ok {
			size = largeSize
		}
		f.Skipped += size
	}
	b.sentSeq = max(b.sentSeq, endSeq)
	return f
}
