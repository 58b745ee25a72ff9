package saltclient

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// masterReply is one master's result of a query.
type masterReply[T any] struct {
	conn  *connection
	value T // may hold a partial result even if err is set
	err   error
}

// queryAll runs query against all connections concurrently, and returns the replies in order of arrival. Queries that
// are still running grace after the first success are canceled.
func queryAll[T any](
	ctx context.Context, connections []*connection, grace time.Duration, query func(context.Context, Master) (T, error),
) []masterReply[T] {
	return fanOut(ctx, connections, grace, func(ctx context.Context, c *connection) (T, error) {
		return queryMaster(ctx, c, callTimeout, query)
	})
}

// fanOut is like queryAll, but passes each connection to call, which must apply limits and timeouts itself.
func fanOut[T any](
	ctx context.Context, connections []*connection, grace time.Duration,
	call func(context.Context, *connection) (T, error),
) []masterReply[T] {
	lateErr := fmt.Errorf("no answer %s after another master's", grace)
	ctx, cancel := context.WithCancelCause(ctx)
	replies := make(chan masterReply[T], len(connections))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	for _, c := range connections {
		wg.Go(func() {
			reply := masterReply[T]{conn: c}
			reply.value, reply.err = call(ctx, c)
			if reply.err != nil && errors.Is(context.Cause(ctx), lateErr) {
				reply.err = fmt.Errorf("%s: %w", c.getMaster().Name(), lateErr)
			}
			replies <- reply
		})
	}
	out := make([]masterReply[T], len(connections))
	var timer *time.Timer
	for i := range out { // every call returns once ctx is done
		out[i] = <-replies
		if out[i].err == nil && timer == nil {
			timer = time.AfterFunc(grace, func() { cancel(lateErr) })
			defer timer.Stop()
		}
	}
	return out
}
