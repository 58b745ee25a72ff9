// Package output buffers a command's output in the wrapper until the cluster has acknowledged it.
//
// A [Buffer] splits the output into numbered frames, enforces the job's output limit, and keeps the frames in memory
// or in a temporary file so that they can be sent again. Writing never waits for the cluster: output that can't be
// kept is counted and reported in a skip frame. The package starts no goroutines.
package output

import (
	"os"
)

const (
	// maxFrameSize is the most bytes of output that one frame holds.
	maxFrameSize = 32 << 10
	// flushIntervalMS is how long output is collected before a frame that is not full is created, in milliseconds since
	// the previous frame.
	flushIntervalMS = 200
	// defaultLimit is the output limit of a job that sets none, in bytes.
	defaultLimit = 1 << 20
	// minPendingCapacity is the fewest bytes that are allocated for collecting a frame.
	minPendingCapacity = 512
)

// A token bucket limits the rate at which the middle part of long output is sent.
const (
	// middleRate is the rate limit for the middle part of long output, in bytes per second.
	middleRate = 64 << 10
	// middleBurst is how many bytes from the middle part of long output can be sent at once.
	middleBurst = 16 << 10
	// tokensPerByte is what one byte costs in the rate limit's token bucket. At this price, the bucket gains exactly
	// middleRate tokens per millisecond.
	tokensPerByte = 1000
)

// Buffer splits a command's output into numbered frames for sending, and enforces the job's output limit. It is not
// safe for concurrent use. It has no clock, so callers pass all times as milliseconds since the command started.
//
// If the output does not exceed the limit, none of it is dropped. Of longer output, at most 1.5 times the limit is
// kept, in three parts of up to half the limit each:
//
//   - The head is the start of the output. It is turned into frames without a rate limit.
//   - The middle is turned into frames at middleRate bytes per second. Until then it waits in a ring buffer, whose size
//     is also half the limit.
//   - The tail is what remains in the ring buffer when the command ends. It is turned into frames at that point.
//
// The ring buffer keeps only the newest bytes. A skip frame (a gap marker) reports how many bytes it has dropped.
type Buffer struct {
	*outputFrameQueue
	tail *ringBuffer

	headLeft     int64 // bytes that may still be framed without a rate limit
	middleLeft   int64 // bytes that may still be framed from tail before the command ends
	tokens       int64 // token bucket for middleRate, in thousandths of a byte
	lastRefillMS uint64

	pending     []byte // bytes of the head that are not framed yet
	pendingAtMS uint64
	dropped     int64  // bytes that tail has dropped since the last frame
	nextFlushMS uint64 // until this time, only full frames are created
	finished    bool
}

// NewBuffer returns a buffer with the given output limit in bytes, or 1 MiB if limit is not positive. createTemp
// provides files for output that doesn't fit in memory. The buffer is usable even if NewBuffer also returns an error,
// but then keeps less output.
func NewBuffer(limit int64, createTemp func() (*os.File, error)) (*Buffer, error) {
	if limit <= 0 {
		limit = defaultLimit
	}
	half := limit / 2
	tail, err := newRingBuffer(max(half, 1), createTemp)
	return &Buffer{
		outputFrameQueue: newOutputFrameQueue(createTemp),
		tail:             tail,
		headLeft:         limit - half,
		middleLeft:       half,
		tokens:           middleBurst * tokensPerByte,
	}, err
}

// Close closes the buffer's temporary files, if it has any.
func (b *Buffer) Close() {
	b.tail.file.Close()
	b.spool.Close()
}

// Write adds output that the command wrote atMS milliseconds after it started. It does not retain p.
func (b *Buffer) Write(p []byte, atMS uint64) {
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
	if len(p) > 0 {
		b.flushPendingOutput(atMS)
		b.dropped += b.tail.write(p, atMS)
	}
}

// Flush turns buffered output into frames, as far as the rate limits allow at time atMS. It returns when to call Flush
// next, or false if no further call is needed for now. Both times are in milliseconds since the command started.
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
	if n := min(allowedByRate, b.middleLeft, b.tail.len()); n > 0 {
		b.tokens -= n * tokensPerByte
		b.middleLeft -= n
		b.flushRingBuffer(n, atMS)
	}

	if !b.hasMiddleOutput() {
		return 0, false
	}
	b.nextFlushMS = atMS + flushIntervalMS
	return b.nextFlushMS, true
}

// hasMiddleOutput reports whether the ring buffer holds output that may be sent before the command ends.
func (b *Buffer) hasMiddleOutput() bool { return b.tail.len() > 0 && b.middleLeft > 0 }

// Finish turns all remaining output into frames. It is called when the command has ended.
func (b *Buffer) Finish(atMS uint64) {
	if b.finished {
		return
	}
	b.finished = true
	b.flushPendingOutput(atMS)
	b.flushRingBuffer(b.tail.len(), atMS)
	if b.dropped > 0 {
		b.addSkipFrame(uint64(b.dropped), atMS)
		b.dropped = 0
	}
}

// refillRateLimitTokens adds the tokens earned since the last refill to the token bucket that limits the output rate.
// The bucket holds at most middleBurst tokens.
func (b *Buffer) refillRateLimitTokens(atMS uint64) {
	if atMS > b.lastRefillMS {
		elapsedMS := min(atMS-b.lastRefillMS, 1<<20) // the cap prevents an overflow
		earned := int64(elapsedMS) * middleRate
		b.tokens = min(b.tokens+earned, middleBurst*tokensPerByte)
		b.lastRefillMS = atMS
	}
}

func (b *Buffer) flushPendingOutput(atMS uint64) {
	if len(b.pending) == 0 {
		return
	}
	b.addOutputFrame(b.pending, b.pendingAtMS)
	b.pending = nil
	b.nextFlushMS = atMS + flushIntervalMS
}

// flushRingBuffer turns the n oldest bytes of the ring buffer into frames. If earlier bytes were dropped, it first adds
// a skip frame, which marks the gap.
func (b *Buffer) flushRingBuffer(n int64, atMS uint64) {
	for n > 0 {
		if b.dropped > 0 {
			b.addSkipFrame(uint64(b.dropped), b.tail.timestampAtOffset(b.tail.begin))
			b.dropped = 0
		}
		data, writtenAtMS, lost := b.tail.takeOldest(min(n, maxFrameSize))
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
