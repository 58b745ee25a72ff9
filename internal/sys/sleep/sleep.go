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

// pollOffset moves polling loops half a second away from whole seconds. Jobs are due on whole seconds, and polls should
// not compete with them.
const pollOffset = 500 * time.Millisecond

// UntilNextPoll sleeps until the next poll is due, in a loop that polls once per interval. It returns false if ctx is
// done first.
//
// The polls are aligned to the clock, so that polling loops wake at the same moment. In an idle process, one shared
// wakeup costs much less CPU time than many separate ones.
func UntilNextPoll(ctx context.Context, interval time.Duration) bool {
	sinceEpoch := time.Duration(time.Now().Add(pollOffset).UnixNano())
	sinceLastPoll := sinceEpoch % interval
	return For(ctx, interval-sinceLastPoll)
}

// NotifyNonBlocking signals the goroutine that receives from c, without blocking. c must have a buffer of one, so that
// the signal is kept until the next receive.
func NotifyNonBlocking(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
