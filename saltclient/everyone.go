package saltclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// told is what one master says to a question.
type told[T any] struct {
	from   *connection
	answer T // with an error, too, there may be a part of one
	err    error
}

// askAll asks all connections side by side, and gives what they say in the order in which it came. Who takes more than grace longer than the first
// that had an answer is not waited for.
func askAll[T any](ctx context.Context, connections []*connection, grace time.Duration, question func(context.Context, Master) (T, error)) []told[T] {
	return fromAll(ctx, connections, grace, func(ctx context.Context, c *connection) (T, error) {
		return askMaster(ctx, c, callLimit, question)
	})
}

// fromAll is askAll for what is asked of each separately.
func fromAll[T any](ctx context.Context, connections []*connection, grace time.Duration, ask func(context.Context, *connection) (T, error)) []told[T] {
	late := fmt.Errorf("no answer %s after another master's", grace)
	ctx, cancel := context.WithCancelCause(ctx)
	answers := make(chan told[T], len(connections))
	var g sync.WaitGroup
	defer g.Wait()
	defer cancel(nil)
	for _, c := range connections {
		g.Go(func() {
			a := told[T]{from: c}
			a.answer, a.err = ask(ctx, c)
			if a.err != nil && errors.Is(context.Cause(ctx), late) {
				a.err = fmt.Errorf("%s: %w", c.get().Name(), late)
			}
			answers <- a
		})
	}
	out := make([]told[T], len(connections))
	var timer *time.Timer
	for i := range out { // each ends with ctx
		out[i] = <-answers
		if out[i].err == nil && timer == nil {
			timer = time.AfterFunc(grace, func() { cancel(late) })
			defer timer.Stop()
		}
	}
	return out
}
