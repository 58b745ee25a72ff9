package output

import (
	"fmt"
	"os"
)

// maxTailInMemory is the largest ringBuffer that is kept in memory. Larger ones use a file, so that a large
// output_limit costs disk space rather than memory.
const maxTailInMemory = 1 << 20

// ringBuffer keeps the newest bytes of a stream, up to a fixed capacity, and remembers when they were written. Offsets
// count from the start of the stream, and the byte at an offset is stored at offset % capacity.
type ringBuffer struct {
	capacity   int64
	mem        []byte              // grows as needed; unused if file is set
	file       *os.File            // the storage, if capacity exceeds maxTailInMemory
	begin, end int64               // the ring holds the bytes from offset begin up to, but not including, end
	marks      []timestampedOffset // when bytes were written, oldest first
}

// timestampedOffset records when the output at a given offset was written. The same time applies to the bytes that
// follow, up to the next timestampedOffset.
type timestampedOffset struct {
	offset int64
	atMS   uint64 // milliseconds since the command started
}

// timeMarkIntervalMS is the minimum time between two timestamps that a ringBuffer records, in milliseconds.
const timeMarkIntervalMS = 200

// newRingBuffer returns an empty ring buffer. A large buffer is stored in a temporary file. If that file can't be
// created, newRingBuffer returns both the error and a smaller, usable buffer in memory.
func newRingBuffer(capacity int64, createTemp func() (*os.File, error)) (*ringBuffer, error) {
	b := &ringBuffer{capacity: capacity}
	if capacity <= maxTailInMemory {
		return b, nil
	}
	f, err := createTemp()
	if err != nil {
		b.capacity = maxTailInMemory // keep less output, but let the command run
		return b, fmt.Errorf("make ring file: %w", err)
	}
	b.file = f
	return b, nil
}

func (b *ringBuffer) len() int64 { return b.end - b.begin }

// write appends p to the ring, and returns how many bytes of the stream had to be dropped.
func (b *ringBuffer) write(p []byte, atMS uint64) (dropped int64) {
	b.recordWriteTimestamp(atMS)

	// If p is larger than the ring, drop everything but the end of p.
	if skip := int64(len(p)) - b.capacity; skip > 0 {
		dropped = b.len() + skip
		b.end += skip
		b.begin = b.end
		p = p[skip:]
	}
	// Drop the oldest bytes to make space.
	if excess := b.len() + int64(len(p)) - b.capacity; excess > 0 {
		dropped += excess
		b.begin += excess
	}

	err := b.copyIntoRing(p)
	b.end += int64(len(p))
	if err != nil {
		// The write to the file failed, so drop everything in the ring.
		dropped += b.len()
		b.begin = b.end
	}
	b.pruneWriteTimestamps()
	return dropped
}

// copyIntoRing copies p to the end of the ring, wrapping around at most once.
func (b *ringBuffer) copyIntoRing(p []byte) error {
	if b.file == nil && int64(len(b.mem)) < b.capacity {
		b.grow(b.end + int64(len(p)))
	}
	for offset := b.end; len(p) > 0; {
		pos := offset % b.capacity
		n := min(int64(len(p)), b.capacity-pos)
		if b.file == nil {
			copy(b.mem[pos:], p[:n])
		} else if _, err := b.file.WriteAt(p[:n], pos); err != nil {
			return err
		}
		offset += n
		p = p[n:]
	}
	return nil
}

// grow enlarges the ring's memory to at least endOffset bytes, or to the ring's capacity if that is less.
func (b *ringBuffer) grow(endOffset int64) {
	if endOffset <= int64(len(b.mem)) {
		return
	}
	const minSize = 4096
	size := max(endOffset, 2*int64(len(b.mem)), minSize)
	mem := make([]byte, min(size, b.capacity))
	copy(mem, b.mem)
	b.mem = mem
}

// takeOldest removes and returns up to n of the oldest bytes in the buffer. atMS is the time when the first byte was
// written. If the buffer's file can't be read, data is nil and lost is the number of bytes removed.
func (b *ringBuffer) takeOldest(n int64) (data []byte, atMS uint64, lost int64) {
	n = min(n, b.len())
	data = make([]byte, n)
	atMS = b.timestampAtOffset(b.begin)
	err := b.copyFromRing(data)
	b.begin += n
	b.pruneWriteTimestamps()
	if err != nil {
		return nil, atMS, n
	}
	return data, atMS, 0
}

// copyFromRing fills p with the oldest bytes of the ring, wrapping around at most once.
func (b *ringBuffer) copyFromRing(p []byte) error {
	for offset := b.begin; len(p) > 0; {
		pos := offset % b.capacity
		n := min(int64(len(p)), b.capacity-pos)
		if b.file == nil {
			copy(p[:n], b.mem[pos:])
		} else if _, err := b.file.ReadAt(p[:n], pos); err != nil {
			return err
		}
		offset += n
		p = p[n:]
	}
	return nil
}

// recordWriteTimestamp records atMS as the time at which the next byte is written. It does nothing if the previous
// timestamp is recent enough.
func (b *ringBuffer) recordWriteTimestamp(atMS uint64) {
	if n := len(b.marks); n > 0 && atMS < b.marks[n-1].atMS+timeMarkIntervalMS {
		return
	}
	b.marks = append(b.marks, timestampedOffset{b.end, atMS})
}

// timestampAtOffset returns when the byte at offset was written. That byte must still be in the buffer.
func (b *ringBuffer) timestampAtOffset(offset int64) uint64 {
	var atMS uint64
	for _, m := range b.marks {
		if m.offset > offset {
			break
		}
		atMS = m.atMS
	}
	return atMS
}

// pruneWriteTimestamps drops the timestamps of bytes that are no longer in the buffer.
func (b *ringBuffer) pruneWriteTimestamps() {
	// Keep the last timestamp at or before b.begin, because it applies to the oldest byte.
	n := 0
	for n+1 < len(b.marks) && b.marks[n+1].offset <= b.begin {
		n++
	}
	if n > 0 {
		b.marks = append(b.marks[:0], b.marks[n:]...)
	}
}
