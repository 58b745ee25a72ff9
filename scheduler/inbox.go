package scheduler

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/internal/sleep"
)

// inbox gathers what one goroutine works off.
type inbox[T any] struct {
	wake chan struct{} // capacity 1

	mu   sync.Mutex // guards list
	list []T
}

func newInbox[T any]() *inbox[T] { return &inbox[T]{wake: make(chan struct{}, 1)} }

func (b *inbox[T]) add(some []T) {
	if len(some) == 0 {
		return
	}
	b.mu.Lock()
	b.list = append(b.list, some...)
	b.mu.Unlock()
	sleep.Wake(b.wake)
}

// take empties the inbox.
func (b *inbox[T]) take() []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := b.list
	b.list = nil
	return list
}

// each gives what has come, until ctx ends.
func (b *inbox[T]) each(ctx context.Context, do func([]T)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-b.wake:
		}
		do(b.take())
	}
}
