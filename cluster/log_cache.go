package cluster

import (
	"sync"

	"github.com/hashicorp/raft"
)

// maxCacheBytes limits the size of the log cache. Raft's own cache limits only the number of entries, and 512 entries
// of 256 KiB would take 128 MiB.
const maxCacheBytes = 8 << 20

// logCache holds a contiguous range of the newest log entries, up to a size limit. It saves reads because most entries
// are replicated and applied right after they are written.
type logCache struct {
	maxBytes int

	mu    sync.Mutex // guards the fields below
	first uint64     // index of logs[0]
	logs  []raft.Log
	bytes int
}

func newLogCache(maxBytes int) *logCache { return &logCache{maxBytes: maxBytes} }

func (c *logCache) get(index uint64, log *raft.Log) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index < c.first || index-c.first >= uint64(len(c.logs)) {
		return false
	}
	*log = c.logs[index-c.first]
	return true
}

// put adds entries that were just stored, and evicts the oldest ones if the cache is over its limit. An entry that
// would leave a gap resets the cache. An entry whose index is already cached replaces that entry and all later ones.
func (c *logCache) put(logs []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, log := range logs {
		next := c.first + uint64(len(c.logs))
		switch {
		case len(c.logs) == 0 || log.Index > next || log.Index < c.first:
			c.resetLocked(log.Index)
		case log.Index < next:
			c.truncateLocked(log.Index)
		}
		c.logs = append(c.logs, *log)
		c.bytes += cachedSize(log)
	}
	n := 0
	for ; c.bytes > c.maxBytes && n < len(c.logs); n++ {
		c.bytes -= cachedSize(&c.logs[n])
	}
	c.evictOldestLocked(n)
}

// deleteRange removes the entries from first to last, inclusive. If that would leave a gap, it also removes all entries
// after last.
func (c *logCache) deleteRange(first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	end := c.first + uint64(len(c.logs))
	if len(c.logs) == 0 || last < c.first || first >= end {
		return
	}
	switch {
	case first > c.first:
		c.truncateLocked(first)
	case last+1 >= end:
		c.resetLocked(0)
	default:
		n := int(last + 1 - c.first)
		for i := range n {
			c.bytes -= cachedSize(&c.logs[i])
		}
		c.evictOldestLocked(n)
	}
}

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
		c.bytes -= cachedSize(&c.logs[i])
	}
	clear(c.logs[n:])
	c.logs = c.logs[:n]
}

// evictOldestLocked removes the first n entries. Their part of the backing array is freed when append next reallocates
// it.
func (c *logCache) evictOldestLocked(n int) {
	clear(c.logs[:n])
	c.logs = c.logs[n:]
	c.first += uint64(n)
}

// cachedSize estimates the memory that a cached entry uses: its data plus the raft.Log struct.
func cachedSize(log *raft.Log) int { return len(log.Data) + len(log.Extensions) + 128 }
