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
	conn  *masterConnection
	value T // may hold a partial result even if err is set
	err   error
}

// queryAllMasters runs a query on all connections concurrently, and returns the replies in order of arrival. After the
// first success, the other queries get gracePeriod to finish and are then canceled.
func queryAllMasters[T any](
	ctx context.Context, connections []*masterConnection, gracePeriod time.Duration,
	query func(context.Context, Master) (T, error),
) []masterReply[T] {
	call := func(ctx context.Context, c *masterConnection) (T, error) {
		return queryMaster(ctx, c, masterCallTimeout, query)
	}
	return fanOutToConnections(ctx, connections, gracePeriod, call)
}

// fanOutToConnections runs call for all connections concurrently, and returns the results in order of arrival. Once one
// call has succeeded, the others are canceled after the grace period. Unlike queryAllMasters, it applies no load limits
// or timeouts to the calls.
func fanOutToConnections[T any](
	ctx context.Context, connections []*masterConnection, grace time.Duration,
	call func(context.Context, *masterConnection) (T, error),
) []masterReply[T] {
	lateErr := fmt.Errorf("no answer within %s of another master's answer", grace)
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
				// Report why the call was canceled, instead of just "context canceled".
				reply.err = fmt.Errorf("%s: %w", c.getMaster().Name(), lateErr)
			}
			replies <- reply
		})
	}

	// Collect all replies. The first success starts the grace period.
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

// forEachConnection calls f for all connections concurrently, and waits for the calls to return.
func (m *Masters) forEachConnection(f func(*masterConnection)) {
	var wg sync.WaitGroup
	for _, c := range m.allConnections() {
		wg.Go(func() { f(c) })
	}
	wg.Wait()
}
