package scheduler

import stdheap "container/heap"

// ordered is what a heap needs of its items: an order, and a field of its own where the item's place is kept.
type ordered[T any] interface {
	before(T) bool
	place() *int
}

// heap is a binary heap, the least item first. Items know their places, so that they can be moved and removed; an item
// that is in no heap has the place -1.
type heap[T ordered[T]] struct{ items []T }

// push puts an item in, or moves it after its order changed.
func (h *heap[T]) push(x T) {
	if i := *x.place(); i >= 0 {
		stdheap.Fix(h, i)
	} else {
		stdheap.Push(h, x)
	}
}

// remove takes an item out; one that is not in does no harm.
func (h *heap[T]) remove(x T) {
	if i := *x.place(); i >= 0 {
		stdheap.Remove(h, i)
	}
}

// first gives the least item.
func (h *heap[T]) first() (x T, ok bool) {
	if len(h.items) == 0 {
		return x, false
	}
	return h.items[0], true
}

// Len and the methods that follow are for container/heap only.
func (h *heap[T]) Len() int { return len(h.items) }

func (h *heap[T]) Less(i, j int) bool { return h.items[i].before(h.items[j]) }

func (h *heap[T]) Push(x any) {
	*x.(T).place() = len(h.items)
	h.items = append(h.items, x.(T))
}

func (h *heap[T]) Pop() any {
	last := len(h.items) - 1
	x := h.items[last]
	clear(h.items[last:])
	h.items, *x.place() = h.items[:last], -1
	return x
}

func (h *heap[T]) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	*h.items[i].place(), *h.items[j].place() = i, j
}
