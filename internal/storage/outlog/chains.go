package outlog

import (
	"errors"
	"io"
	"slices"
	"sync"
)

// frameChain links each frame in a segment to the next frame with the same key. A segment mixes the frames of many
// keys, and the links let a read jump over the frames that it doesn't need.
type frameChain struct {
	// mu guards the fields below. One reader builds the chain while the others wait.
	mu        sync.Mutex
	offsets   []uint32      // file offset of each Data and Skip frame
	next      []int32       // index in offsets of the same key's next frame, or noNextFrame
	lastByKey map[Key]int32 // index in offsets of each key's last frame so far
	scannedTo int64         // file offset at which the next scan starts
}

// noNextFrame marks the end of a linked list in frameChain.next.
const noNextFrame = -1

// nextOffsetsOfSameKey takes the offset of a frame, and returns the offsets of the next frames that have the same key.
// The limit argument caps the number of offsets. The first call scans the whole segment.
func (c *frameChain) nextOffsetsOfSameKey(v *segmentView, off int64, limit int) ([]uint32, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scannedTo < v.info.Bytes {
		if err := c.linkNewFrames(v); err != nil {
			return nil, err
		}
		if !v.isHead {
			c.lastByKey = nil // the segment can't grow, so there will be nothing more to link
		}
	}

	start, ok := slices.BinarySearch(c.offsets, uint32(off))
	if !ok {
		return nil, &CorruptError{Segment: v.info.FirstNo, Offset: off, Err: errFormat}
	}
	var offsets []uint32
	for pos := c.next[start]; pos != noNextFrame && len(offsets) < limit; pos = c.next[pos] {
		offsets = append(offsets, c.offsets[pos])
	}
	return offsets, nil
}

// linkNewFrames extends the chain with the segment's frames that have not been scanned yet.
func (c *frameChain) linkNewFrames(v *segmentView) error {
	c.scannedTo = max(c.scannedTo, magicLen)
	if c.lastByKey == nil {
		c.lastByKey = make(map[Key]int32)
	}

	var noBufferToReuse []byte
	scan := newFrameScanner(v, c.scannedTo, bulkBufferSize, noBufferToReuse)
	for {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		c.scannedTo = scan.off
		if r.isDeletionMarker() {
			continue
		}

		pos := int32(len(c.offsets))
		if prev, ok := c.lastByKey[r.key]; ok {
			c.next[prev] = pos
		}
		c.lastByKey[r.key] = pos
		c.offsets = append(c.offsets, uint32(off))
		c.next = append(c.next, noNextFrame)
	}
}

// frameChainCache holds a frameChain for each recently read segment file. A frameChain tells a reader where the next
// piece (frame) of a command's output is.
//
// Each frame costs 8 bytes of memory. In the newest segment, each key costs a few dozen bytes more.
type frameChainCache struct {
	// mu guards entries.
	mu      sync.Mutex
	entries []*cachedFrameChain // most recently used last
}

type cachedFrameChain struct {
	frameChain
	name         string
	restoreCount uint64
}

const maxCachedChains = 4

// get returns the cached frameChain for a segment file. If there is none, it adds an empty one.
//
// restoreCount is how many times the store has been restored. It is part of the cache key, so entries from before a
// restore are never reused.
func (c *frameChainCache) get(fileName string, restoreCount uint64) *frameChain {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, cached := range c.entries {
		if cached.name == fileName && cached.restoreCount == restoreCount {
			// Move the entry to the end, as the most recently used one.
			c.entries = slices.Delete(c.entries, i, i+1)
			c.entries = append(c.entries, cached)
			return &cached.frameChain
		}
	}

	if len(c.entries) == maxCachedChains {
		c.entries = slices.Delete(c.entries, 0, 1) // the least recently used entry
	}
	cached := &cachedFrameChain{name: fileName, restoreCount: restoreCount}
	c.entries = append(c.entries, cached)
	return &cached.frameChain
}
