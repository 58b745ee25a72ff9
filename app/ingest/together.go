package ingest

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

// togetherEvery is how often those who wait together have a barrier.
const togetherEvery = 100 * time.Millisecond

// SharedBarrier gives a barrier for answers that change nothing: that something is not there, or was decided long ago. Anybody can ask for them
// again and again, and a barrier is an entry of the log. So all who wait for one share it, and there are ten a second at most, however
// many ask.
func SharedBarrier(barrier func(context.Context) error) func(context.Context) error {
	return (&together{barrier: barrier}).wait
}

type together struct {
	barrier func(context.Context) error

	mu   sync.Mutex // guards what follows
	next *round     // has not begun; nil if nobody waits
	last time.Time  // when the last one began
}

type round struct {
	over chan struct{} // closed once err is set
	err  error
}

// wait joins the next round. The first of it carries it out: if that one gives up, the others are told so and ask again.
func (t *together) wait(ctx context.Context) error {
	t.mu.Lock()
	r, first, pause := t.next, t.next == nil, time.Until(t.last.Add(togetherEvery))
	if first {
		r = &round{over: make(chan struct{})}
		t.next = r
	}
	t.mu.Unlock()
	if first {
		t.carryOut(ctx, r, pause)
	}
	select {
	case <-r.over:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *together) carryOut(ctx context.Context, r *round, pause time.Duration) {
	if pause > 0 {
		sleep.For(ctx, pause)
	}
	t.mu.Lock()
	t.next, t.last = nil, time.Now()
	t.mu.Unlock()
	r.err = t.barrier(ctx)
	close(r.over)
}
