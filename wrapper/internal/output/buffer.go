// Package output buffers a command's output in the wrapper until the cluster has acknowledged it.
//
// A [Buffer] splits the output into numbered frames, enforces the job's output limit, and keeps the frames in memory
// or in a temporary file so that they can be sent again. Writing never waits for the cluster: output that can't be
// kept is dropped, and a "skip frame" reports the size of the gap. The package starts no goroutines.
package output

import "os"

// Long output is kept in three parts, each up to half the size of the output limit:
//
//   - The head is the start of the output. It is turned into frames without a rate limit.
//   - The middle is turned into frames at a limited rate. Until then, it waits in a ring buffer that drops its oldest
//     bytes when it is full.
//   - The tail is what remains in the ring buffer when the command ends. It is turned into frames at that point.

const (
	// maxFrameSize is the most bytes of output that one frame holds.
	maxFrameSize = 32 << 10
	// flushIntervalMS is the minimum time between two frames of output, in milliseconds. A full frame does not have to
	// wait.
	flushIntervalMS = 200
	// defaultLimit is the output limit of a job that sets none, in bytes.
	defaultLimit = 1 << 20
	// minPendingCapacity is the minimum capacity in bytes of the buffer that collects the next frame of output.
	minPendingCapacity = 512
)

// A token bucket limits the rate at which the middle part of long output is sent.
const (
	// middleRate limits how fast the middle part of a long output is sent, in bytes per second.
	middleRate = 64 << 10
	// middleBurst is how many bytes may be sent at once before middleRate limits the output.
	middleBurst = 16 << 10
	// tokensPerByte is how many tokens the rate limiter charges for one byte of output. With this unit, a rate in bytes
	// per second is the same number as a rate in tokens per millisecond.
	tokensPerByte = 1000
)

// Buffer splits a command's output into numbered frames for sending, and enforces the job's output limit. Output within
// the limit is kept whole. Longer output is cut to at most 1.5 times the limit, and keeps its start and end.
//
// A Buffer is not safe for concurrent use. Its methods take the time in milliseconds since the command started.
type Buffer struct {
	*outputFrameQueue
	ring *ringBuffer // holds the output after the head, until it is turned into frames

	headLeft     int64 // how many more bytes belong to the head
	middleLeft   int64 // how many more bytes may be taken from the ring buffer before the command ends
	tokens       int64 // the balance of the token bucket; see tokensPerByte
	lastRefillMS uint64

	pending     []byte // bytes of the head that are being collected for the next frame
	pendingAtMS uint64 // when the first of those bytes was written
	dropped     int64  // bytes that the ring buffer has dropped, and that no skip frame has reported yet
	nextFlushMS uint64 // until this time, only full frames are created
	finished    bool
}

// NewBuffer returns a buffer with the given output limit in bytes. If limit is not positive, the limit is 1 MiB.
// createTemp provides files for output that doesn't fit in memory.
//
// If NewBuffer returns an error, the buffer is still usable, but keeps less output.
func NewBuffer(limit int64, createTemp func() (*os.File, error)) (*Buffer, error) {
	if limit <= 0 {
		limit = defaultLimit
	}
	half := limit / 2
	ring, err := newRingBuffer(max(half, 1), createTemp)
	return &Buffer{
		outputFrameQueue: newOutputFrameQueue(createTemp),
		ring:             ring,
		headLeft:         limit - half,
		middleLeft:       half,
		tokens:           middleBurst * tokensPerByte,
	}, err
}

// Close closes the buffer's temporary files, if it has any.
func (b *Buffer) Close() {
	b.ring.file.Close()
	b.spool.Close() // the frame queue's file
}

// Write adds a piece of the command's output to the buffer. atMS is when the output was written, in milliseconds since
// the command started. Write does not retain p.
func (b *Buffer) Write(p []byte, atMS uint64) {
	// Collect the head of the output into frames.
	for len(p) > 0 && b.headLeft > 0 {
		if len(b.pending) == 0 {
			b.pendingAtMS = atMS
			capacity := max(len(p), minPendingCapacity)
			b.pending = make([]byte, 0, min(capacity, maxFrameSize))
		}
		roomInFrame := maxFrameSize - len(b.pending)
		n := min(int64(len(p)), int64(roomInFrame), b.headLeft)
		b.pending = append(b.pending, p[:n]...)
		b.headLeft -= n
		p = p[n:]
		if len(b.pending) == maxFrameSize {
			b.flushPendingOutput(atMS)
		}
	}

	// Everything after the head goes to the ring buffer.
	if len(p) > 0 {
		b.flushPendingOutput(atMS)
		b.dropped += b.ring.write(p, atMS)
	}
}

// Flush packs as much buffered output into frames as the rate limits allow. atMS is the current time. If some output
// has to wait, Flush returns the time for the next call and true. Both times are in milliseconds since the command
// started.
func (b *Buffer) Flush(atMS uint64) (nextMS uint64, ok bool) {
	if len(b.pending) == 0 && !b.hasMiddleOutput() {
		return 0, false
	}
	if atMS < b.nextFlushMS {
		return b.nextFlushMS, true
	}

	b.flushPendingOutput(atMS)
	b.refillRateLimitTokens(atMS)
	allowedByRate := b.tokens / tokensPerByte
	if n := min(allowedByRate, b.middleLeft, b.ring.len()); n > 0 {
		b.tokens -= n * tokensPerByte
		b.middleLeft -= n
		b.moveRingBytesToFrames(n, atMS)
	}

	if !b.hasMiddleOutput() {
		return 0, false
	}
	b.nextFlushMS = atMS + flushIntervalMS
	return b.nextFlushMS, true
}

// hasMiddleOutput reports whether the ring buffer holds output that may be sent before the command ends. This is output
// from the middle of a long stream, and only a limited amount of it may be sent.
func (b *Buffer) hasMiddleOutput() bool { return b.ring.len() > 0 && b.middleLeft > 0 }

// Finish turns all remaining output into frames. It is called when the command has ended.
func (b *Buffer) Finish(atMS uint64) {
	if b.finished {
		return
	}
	b.finished = true
	b.flushPendingOutput(atMS)
	b.moveRingBytesToFrames(b.ring.len(), atMS)
	if b.dropped > 0 {
		b.addSkipFrame(uint64(b.dropped), atMS)
		b.dropped = 0
	}
}

// refillRateLimitTokens refills the token bucket that limits the output rate, according to the time that has passed. A
// full bucket allows middleBurst bytes.
func (b *Buffer) refillRateLimitTokens(atMS uint64) {
	if atMS > b.lastRefillMS {
		elapsedMS := min(atMS-b.lastRefillMS, 1<<20) // the cap prevents an overflow
		earned := int64(elapsedMS) * middleRate
		b.tokens = min(b.tokens+earned, middleBurst*tokensPerByte)
		b.lastRefillMS = atMS
	}
}

// flushPendingOutput turns the bytes in b.pending into an output frame, without waiting for enough bytes to fill the
// frame.
func (b *Buffer) flushPendingOutput(atMS uint64) {
	if len(b.pending) == 0 {
		return
	}
	b.addOutputFrame(b.pending, b.pendingAtMS)
	b.pending = nil
	b.nextFlushMS = atMS + flushIntervalMS
}

// moveRingBytesToFrames moves the oldest n bytes from the ring buffer into frames. If earlier bytes were dropped, it
// first adds a frame that marks the gap.
func (b *Buffer) moveRingBytesToFrames(n int64, atMS uint64) {
	for n > 0 {
		if b.dropped > 0 {
			b.addSkipFrame(uint64(b.dropped), b.ring.timestampAtOffset(b.ring.begin))
			b.dropped = 0
		}

		// If the ring buffer's file can't be read, the bytes are lost and data is empty.
		data, writtenAtMS, lost := b.ring.takeOldest(min(n, maxFrameSize))
		b.dropped += lost
		if len(data) == 0 && lost == 0 {
			return
		}
		n -= int64(len(data)) + lost
		if len(data) > 0 {
			b.addOutputFrame(data, writtenAtMS)
			b.nextFlushMS = atMS + flushIntervalMS
		}
	}
}
