package scheduler

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// inbox is an unbounded queue with a single consumer. Adding items never blocks.
type inbox[T any] struct {
	// wake signals the consumer that there may be new items. Its capacity is 1.
	wake chan struct{}

	mu    sync.Mutex // guards items
	items []T
}

func newInbox[T any]() *inbox[T] { return &inbox[T]{wake: make(chan struct{}, 1)} }

func (b *inbox[T]) add(items []T) {
	if len(items) == 0 {
		return
	}
	b.mu.Lock()
	b.items = append(b.items, items...)
	b.mu.Unlock()
	sleep.NotifyNonBlocking(b.wake)
}

// drain removes and returns all queued items.
func (b *inbox[T]) drain() []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	items := b.items
	b.items = nil
	return items
}

// consume waits for items and passes them to handle, until ctx is done. Each call to handle gets all items that are
// queued, which may be none.
func (b *inbox[T]) consume(ctx context.Context, handle func([]T)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		}
		handle(b.drain())
	}
}
