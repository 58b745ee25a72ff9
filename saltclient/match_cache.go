package saltclient

import (
	"strings"
	"sync"
)

// maxMatchCacheSize is the size at which a targetMatchCache drops its older entries. The size counts both target
// expressions and minion IDs.
const maxMatchCacheSize = 200_000

// targetMatchCache caches one master's latest list of matching minions for each target expression. It bounds its size
// by keeping two generations of entries. When the current generation is full, the previous generation is dropped and a
// new one begins.
type targetMatchCache struct {
	mu                sync.Mutex          // guards the fields below
	current, previous map[string][]string // a nil slice means that the master was queried but never responded
	size              int                 // number of expressions and minion IDs in current
}

// store caches the minion IDs under an expression's key. Nil IDs record that the master did not respond.
func (c *targetMatchCache) store(key string, ids []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == nil || c.size >= maxMatchCacheSize {
		c.previous = c.current
		c.current = make(map[string][]string)
		c.size = 0
	}

	old, exists := c.current[key]
	if !exists {
		c.size++
	}
	c.size += len(ids) - len(old)
	c.current[key] = ids
}

// lookup returns the minion IDs cached under an expression's key, and whether an entry exists. An entry with nil IDs
// means that the master was queried but never responded.
func (c *targetMatchCache) lookup(key string) (ids []string, cached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ids, cached = c.current[key]
	if !cached {
		ids, cached = c.previous[key]
	}
	return ids, cached
}

// cacheKey returns a string that identifies e.
func (e TargetExpression) cacheKey() string { return e.Type + " " + strings.Join(e.Text, ",") }

func (c *targetMatchCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current = nil
	c.previous = nil
}
