package fsm

import (
	"cmp"
)

// Several parts of the state expire or become due at some time, such as retries. They are indexed by that time rather
// than queued in order of insertion. That way, an entry that a wrong clock dated in the future can't hold up others.

// timeKey is the key of an index that sorts by time, and then by ID.
type timeKey[T cmp.Ordered] struct {
	millis int64
	id     T
}

func newTimeIndex[T cmp.Ordered]() orderedSet[timeKey[T]] {
	less := func(a, b timeKey[T]) bool {
		if a.millis != b.millis {
			return a.millis < b.millis
		}
		return a.id < b.id
	}
	return newOrderedSet(less)
}

// dueEntries returns the IDs of the entries that are due at nowMillis, up to the given limit. It also returns the due
// time of the next entry after those, or 0 if there is none.
func dueEntries[T cmp.Ordered](index orderedSet[timeKey[T]], nowMillis int64, limit int) (due []T, next int64) {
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
