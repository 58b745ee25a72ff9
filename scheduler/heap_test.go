package scheduler

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// After any sequence of pushes, moves and removals, items store their correct index and come out in order.
func TestHeap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h heap[*jobScheduleState]
		var members []*jobScheduleState
		for i, op := range rapid.SliceOf(rapid.IntRange(0, 9)).Draw(t, "ops") {
			key := rapid.Int64Range(0, 20).Draw(t, "order")
			switch {
			case op < 5 || len(members) == 0:
				x := &jobScheduleState{nextTick: key, rank: i, heapIndex: notInHeap}
				h.push(x)
				members = append(members, x)
			case op < 7:
				x := members[op%len(members)]
				x.nextTick = key
				h.push(x)
			default:
				i := op % len(members)
				h.remove(members[i])
				h.remove(members[i]) // removing twice is harmless
				members = slices.Delete(members, i, i+1)
			}
			for i, x := range h.items {
				if x.heapIndex != i {
					t.Fatalf("the item at position %d has heapIndex %d", i, x.heapIndex)
				}
			}
		}
		if len(h.items) != len(members) {
			t.Fatalf("%d items, want %d", len(h.items), len(members))
		}

		var last *jobScheduleState
		for x, ok := h.peek(); ok; x, ok = h.peek() {
			if last != nil && x.less(last) {
				t.Fatalf("%+v was popped after %+v, want ascending order", x, last)
			}
			last = x
			h.remove(x)
		}
	})
}
