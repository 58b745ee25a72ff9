// Package cache provides a size-limited map for values that can be computed again, and detects when a cached file has
// changed. It starts no goroutines.
package cache

import "sync"

// Map is a map that is safe for concurrent use and is cleared whenever it is full.
type Map[K comparable, V any] struct {
	maxEntries int
	mu         sync.Mutex // guards entries
	entries    map[K]V
}

// New returns an empty Map that holds up to maxEntries values.
func New[K comparable, V any](maxEntries int) *Map[K, V] {
	return &Map[K, V]{maxEntries: maxEntries, entries: map[K]V{}}
}

// Get returns the cached value for key, and reports whether there is one.
func (m *Map[K, V]) Get(key K) (V, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	value, ok := m.entries[key]
	return value, ok
}

// Add caches value and returns it. If key already has a value, Add keeps and returns that value instead.
func (m *Map[K, V]) Add(key K, value V) V {
	m.mu.Lock()
	defer m.mu.Unlock()
	if cached, ok := m.entries[key]; ok {
		return cached
	}
	if len(m.entries) >= m.maxEntries {
		m.entries = map[K]V{}
	}
	m.entries[key] = value
	return value
}

// Len returns the number of cached values.
func (m *Map[K, V]) Len() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.entries)
}
