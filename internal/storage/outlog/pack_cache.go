package outlog

import (
	"slices"
	"sync"
)

const (
	// maxCachedPacks is the maximum number of entries in a packDirectoryCache.
	maxCachedPacks = 16
	// maxCachedPackBytes limits the total size of the entries in a packDirectoryCache. The newest entry is always kept,
	// and does not count toward the limit.
	maxCachedPackBytes = 2 << 20
)

// packDirectoryCache caches the tables of contents of recently read packs. A pack holds the merged output of one run's
// targets. The cache helps because those targets are usually read one after another.
type packDirectoryCache struct {
	mu      sync.Mutex            // guards entries
	entries []cachedPackDirectory // newest last
}

type cachedPackDirectory struct {
	id packCacheKey
	*packDirectory
}

// packCacheKey identifies one version of a run's packed output. The key changes if the store is restored, or if the
// pack's size or location on disk changes.
type packCacheKey struct {
	run, restoreCount, size uint64
	firstExtent             extent
}

func (c *packDirectoryCache) get(id packCacheKey) *packDirectory {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cached := range c.entries {
		if cached.id == id {
			return cached.packDirectory
		}
	}
	return nil
}

// put adds an entry, and evicts the oldest entries to stay within the limits.
func (c *packDirectoryCache) put(id packCacheKey, p *packDirectory) {
	c.mu.Lock()
	defer c.mu.Unlock()

	// Going from newest to oldest, find the entries that fit within the limits. Leave room for the new one.
	keepFrom := len(c.entries)
	budget := maxCachedPackBytes
	for keepFrom > 0 && len(c.entries)-keepFrom < maxCachedPacks-1 {
		size := len(c.entries[keepFrom-1].data)
		if size > budget {
			break
		}
		budget -= size
		keepFrom--
	}

	c.entries = slices.Delete(c.entries, 0, keepFrom)
	c.entries = append(c.entries, cachedPackDirectory{id, p})
}
