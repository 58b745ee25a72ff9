// Package sleep provides a sleep that a context can cancel, and a non-blocking wakeup for goroutines that wait for
// work. It starts no goroutines.
package sleep

import (
	"context"
	"time"
)

// For sleeps for d and returns true. If ctx is done first, it returns false immediately.
func For(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// pollOffset keeps polls away from the start of a second, when jobs are due.
const pollOffset = 500 * time.Millisecond

// UntilNextPoll is like [For], but sleeps only until the next multiple of interval on the clock. Loops that poll with
// it wake an idle process together, which costs much less CPU time than waking it once for each loop.
func UntilNextPoll(ctx context.Context, interval time.Duration) bool {
	return For(ctx, interval-time.Duration(time.Now().Add(pollOffset).UnixNano())%interval)
}

// NotifyNonBlocking signals the goroutine that receives from c, without blocking. c must have a buffer of one, so that
// the signal is kept until the next receive.
func NotifyNonBlocking(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
