// Package cache provides a size-limited map for values that can be computed again, and detects when a cached file has
// changed. It starts no goroutines.
package cache

import lru "github.com/hashicorp/golang-lru/v2"

// Map is a map that is safe for concurrent use. When it is full, it drops the entry that was used longest ago.
type Map[K comparable, V any] = lru.Cache[K, V]

// New returns an empty Map that holds up to maxEntries values, which must be positive.
func New[K comparable, V any](maxEntries int) *Map[K, V] {
	m, _ := lru.New[K, V](maxEntries)
	return m
}
