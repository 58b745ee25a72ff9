package fsm

import (
	"cmp"

	"github.com/tidwall/btree"
)

// timeKey is an index key that sorts by time, then by ID. Insertion order does not matter, so an entry with a wrong
// future date can't hold up other entries.
type timeKey[T cmp.Ordered] struct {
	millis int64
	id     T
}

func newTimeIndex[T cmp.Ordered]() *btree.BTreeG[timeKey[T]] {
	less := func(a, b timeKey[T]) bool {
		if a.millis != b.millis {
			return a.millis < b.millis
		}
		return a.id < b.id
	}
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}

// dueEntries returns the IDs of the index entries that are due at nowMillis, up to the given limit. next is the due
// time of the first remaining entry, or 0 if none remains.
func dueEntries[T cmp.Ordered](index *btree.BTreeG[timeKey[T]], nowMillis int64, limit int) (due []T, next int64) {
	index.Scan(func(key timeKey[T]) bool {
		if key.millis > nowMillis || len(due) == limit {
			next = key.millis
			return false
		}
		due = append(due, key.id)
		return true
	})
	return due, next
}
