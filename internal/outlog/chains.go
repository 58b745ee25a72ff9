package outlog

import (
	"errors"
	"io"
	"slices"
	"sync"
)

// frameChain links each frame in a segment to the next frame with the same key.
//
// The in-memory index records only extents, which are ranges that may also contain other keys' frames. If many keys are
// finely interleaved, every read of one key would have to read the frames of all keys. Instead the whole segment is
// scanned once, and the resulting chain is kept in a chainCache.
type frameChain struct {
	// mu guards the fields below. One reader builds the chain while the others wait.
	mu        sync.Mutex
	offsets   []uint32 // file offset of each Data and Skip frame
	next      []int32  // index in offsets of the same key's next frame, or -1 if there is none yet
	lastByKey map[Key]int32
	scannedTo int64 // file offset at which the next scan starts
}

// extend adds the frames of the segment that have not been scanned yet to the chain.
func (c *frameChain) extend(v *segmentView) error {
	c.scannedTo = max(c.scannedTo, magicLen)
	if c.lastByKey == nil {
		c.lastByKey = make(map[Key]int32)
	}
	scan := newFrameScanner(v, c.scannedTo, 4*readBufferSize, nil)
	for {
		r, off, err := scan.next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		c.scannedTo = scan.off
		if r.isDrop() {
			continue
		}
		pos := int32(len(c.offsets))
		if prev, ok := c.lastByKey[r.key]; ok {
			c.next[prev] = pos
		}
		c.lastByKey[r.key] = pos
		c.offsets = append(c.offsets, uint32(off))
		c.next = append(c.next, -1)
	}
}

// offsetsAfter returns the offsets of the next frames that have the same key as the frame at offset off. It returns at
// most limit offsets.
func (c *frameChain) offsetsAfter(v *segmentView, off int64, limit int, sealed bool) ([]uint32, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scannedTo < v.info.Bytes {
		if err := c.extend(v); err != nil {
			return nil, err
		}
		if sealed {
			c.lastByKey = nil
		}
	}
	i, ok := slices.BinarySearch(c.offsets, uint32(off))
	if !ok {
		return nil, &CorruptError{Segment: v.info.No, Offset: off, Err: errFormat}
	}
	var offsets []uint32
	for n := c.next[i]; n >= 0 && len(offsets) < limit; n = c.next[n] {
		offsets = append(offsets, c.offsets[n])
	}
	return offsets, nil
}

// chainCache holds the frameChains of the most recently used segments. A chain costs 8 bytes per frame. The chain of
// the segment that is still growing also costs a few dozen bytes per key.
type chainCache struct {
	// mu guards entries.
	mu      sync.Mutex
	entries []*cachedChain // most recently used last
}

type cachedChain struct {
	frameChain
	name  string
	epoch uint64
}

const maxCachedChains = 4

// get returns the chain for a segment file, adding an empty chain if none is cached. The epoch is the store's restore
// counter, so chains from before a Restore are not reused.
func (c *chainCache) get(name string, epoch uint64) *frameChain {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.entries, func(other *cachedChain) bool {
		return other.name == name && other.epoch == epoch
	})
	cached := &cachedChain{name: name, epoch: epoch}
	switch {
	case i >= 0:
		cached = c.entries[i]
		c.entries = slices.Delete(c.entries, i, i+1)
	case len(c.entries) == maxCachedChains:
		c.entries = slices.Delete(c.entries, 0, 1)
	}
	c.entries = append(c.entries, cached)
	return &cached.frameChain
}
