package ingest

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// minBarrierInterval is the shortest time between two Raft barriers that [SharedBarrier] starts.
const minBarrierInterval = 100 * time.Millisecond

// SharedBarrier wraps a Raft barrier function so that concurrent callers share one call. It makes at most ten calls per
// second.
//
// Use it for requests that change nothing, such as those answered with "not found". Anyone can repeat such requests,
// and each barrier adds an entry to the Raft log.
func SharedBarrier(barrier func(context.Context) error) func(context.Context) error {
	return (&barrierCoalescer{barrier: barrier}).wait
}

// barrierCoalescer lets concurrent callers share one Raft barrier, which the first caller performs. A caller never
// joins a barrier that has already started, because that barrier could miss writes that the caller must see.
type barrierCoalescer struct {
	barrier func(context.Context) error

	mu        sync.Mutex         // guards the fields below
	next      *sharedBarrierCall // the call that has not started yet, or nil if no caller is waiting
	lastStart time.Time          // when the previous call started
}

// sharedBarrierCall holds the result of one Raft barrier, which several callers wait for.
type sharedBarrierCall struct {
	done chan struct{} // closed once err is set
	err  error
}

// wait blocks until the next Raft barrier has completed, and returns its result. Concurrent callers share one barrier.
func (g *barrierCoalescer) wait(ctx context.Context) error {
	g.mu.Lock()
	call := g.next
	isFirst := g.next == nil
	delay := time.Until(g.lastStart.Add(minBarrierInterval))
	if isFirst {
		call = &sharedBarrierCall{done: make(chan struct{})}
		g.next = call
	}
	g.mu.Unlock()

	// The barrier runs with the first caller's context. If that context is canceled, all callers get the error and have
	// to retry.
	if isFirst {
		g.runSharedCall(ctx, call, delay)
	}

	select {
	case <-call.done:
		return call.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runSharedCall waits for delay, runs the Raft barrier, and publishes the result in call.
func (g *barrierCoalescer) runSharedCall(ctx context.Context, call *sharedBarrierCall, delay time.Duration) {
	if delay > 0 {
		sleep.For(ctx, delay)
	}

	// From now on, new callers need a new barrier.
	g.mu.Lock()
	g.next, g.lastStart = nil, time.Now()
	g.mu.Unlock()
	call.err = g.barrier(ctx)
	close(call.done)
}
