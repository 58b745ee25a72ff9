package scheduler

import stdheap "container/heap"

// notInHeap is the index of an item that is not in a heap.
const notInHeap = -1

// heapItem is an element of a heap.
type heapItem[T any] interface {
	// less reports whether this item sorts before the given one.
	less(T) bool
	// heapIndexPtr returns the address of the field in which the heap stores this item's position.
	heapIndexPtr() *int
}

// heap is a binary min-heap. Each item stores its own index, so that it can be moved or removed. An item that is not in
// a heap must have the index notInHeap.
type heap[T heapItem[T]] struct{ items []T }

// push adds x to the heap. If x is already in the heap, push moves it to the position for its new sort key.
func (h *heap[T]) push(x T) {
	if i := *x.heapIndexPtr(); i != notInHeap {
		stdheap.Fix(h, i)
	} else {
		stdheap.Push(h, x)
	}
}

// remove removes x from the heap. It does nothing if x is not in the heap.
func (h *heap[T]) remove(x T) {
	if i := *x.heapIndexPtr(); i != notInHeap {
		stdheap.Remove(h, i)
	}
}

// peek returns the smallest item without removing it. It returns false if the heap is empty.
func (h *heap[T]) peek() (x T, ok bool) {
	if len(h.items) == 0 {
		return x, false
	}
	return h.items[0], true
}

// The methods below implement the interface of package container/heap. Don't call them directly.

func (h *heap[T]) Len() int { return len(h.items) }

func (h *heap[T]) Less(i, j int) bool { return h.items[i].less(h.items[j]) }

func (h *heap[T]) Push(x any) {
	item := x.(T)
	*item.heapIndexPtr() = len(h.items)
	h.items = append(h.items, item)
}

func (h *heap[T]) Pop() any {
	last := len(h.items) - 1
	x := h.items[last]
	clear(h.items[last:]) // don't keep a reference to x
	h.items = h.items[:last]
	*x.heapIndexPtr() = notInHeap
	return x
}

func (h *heap[T]) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	*h.items[i].heapIndexPtr() = i
	*h.items[j].heapIndexPtr() = j
}
