package cluster

import (
	"sync"

	"github.com/hashicorp/raft"
)

// maxCacheBytes limits the memory that the log cache uses. Raft's own cache is unsuitable because it limits only the
// number of entries: 512 of the largest would take 128 MiB.
const maxCacheBytes = 8 << 20

// logCache holds a contiguous range of the newest log entries, up to a size limit. It avoids most disk reads, because
// entries are usually replicated and applied right after they are written.
type logCache struct {
	maxBytes int

	mu    sync.Mutex // guards the fields below
	first uint64     // index of logs[0]
	logs  []raft.Log
	bytes int // total cachedEntrySize of logs
}

func newLogCache(maxBytes int) *logCache { return &logCache{maxBytes: maxBytes} }

// get copies the entry at index to log, and reports whether the entry was cached.
func (c *logCache) get(index uint64, log *raft.Log) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index < c.first || index-c.first >= uint64(len(c.logs)) {
		return false
	}
	*log = c.logs[index-c.first]
	return true
}

// put caches newly stored entries, and evicts the oldest entries to stay within the size limit.
func (c *logCache) put(logs []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, log := range logs {
		next := c.first + uint64(len(c.logs))
		switch {
		case len(c.logs) == 0 || log.Index > next || log.Index < c.first:
			// The entry does not continue the cached range, so it starts a new one.
			c.resetLocked(log.Index)
		case log.Index < next:
			// The entry replaces a cached entry, which invalidates all later ones.
			c.truncateLocked(log.Index)
		}
		c.logs = append(c.logs, *log)
		c.bytes += cachedEntrySize(log)
	}

	for c.bytes > c.maxBytes && len(c.logs) > 0 {
		c.evictOldestLocked(1)
	}
}

// deleteRange removes the entries from firstIndex to lastIndex, inclusive. If that would leave a gap in the cache, it
// also removes all later entries.
func (c *logCache) deleteRange(firstIndex, lastIndex uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	end := c.first + uint64(len(c.logs))
	if len(c.logs) == 0 || lastIndex < c.first || firstIndex >= end {
		return
	}
	switch {
	case firstIndex > c.first: // the oldest cached entries remain
		c.truncateLocked(firstIndex)
	case lastIndex+1 >= end: // nothing remains
		c.resetLocked(0)
	default: // the newest cached entries remain
		c.evictOldestLocked(int(lastIndex + 1 - c.first))
	}
}

// resetLocked empties the cache, and sets the index at which the next cached range starts.
func (c *logCache) resetLocked(first uint64) {
	clear(c.logs)
	c.first = first
	c.logs = c.logs[:0]
	c.bytes = 0
}

// truncateLocked removes the entry at index and all later ones.
func (c *logCache) truncateLocked(index uint64) {
	n := int(index - c.first)
	for i := n; i < len(c.logs); i++ {
		c.bytes -= cachedEntrySize(&c.logs[i])
	}
	clear(c.logs[n:])
	c.logs = c.logs[:n]
}

// evictOldestLocked removes the n oldest entries from the cache.
func (c *logCache) evictOldestLocked(n int) {
	for i := range n {
		c.bytes -= cachedEntrySize(&c.logs[i])
	}
	// Clearing releases the entries' data. The slots themselves are freed when append next reallocates the slice.
	clear(c.logs[:n])
	c.logs = c.logs[n:]
	c.first += uint64(n)
}

// cachedEntrySize estimates the memory that a cached entry uses: its data plus the raft.Log struct.
func cachedEntrySize(log *raft.Log) int {
	const structSize = 128
	return len(log.Data) + len(log.Extensions) + structSize
}
