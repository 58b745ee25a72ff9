package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A barrier is a log entry that a node waits for, to be sure that it has applied all earlier entries. The leader
// commits a barrier itself. A follower asks the leader to commit one, and then waits until it has applied that entry
// too.

// Barrier waits until this node has applied every entry that any node had acknowledged as committed before the call. A
// read that follows is therefore linearizable.
//
// Barrier asks the leader to commit one entry, and returns that entry's index. If there is no leader, it waits for one
// until ctx ends.
func (n *Node) Barrier(ctx context.Context) (index uint64, err error) {
	err = n.retryUntilHandled(ctx, func(ctx context.Context) error {
		var err error
		if n.raft.State() == raft.Leader {
			var committed commitResult
			committed, err = n.proposeBarrier(ctx)
			index = committed.index
		} else {
			index, err = n.barriers.wait(ctx) // shares a call of requestBarrier with other callers
		}
		// A barrier is safe to repeat even if its outcome is unknown. Replace the error with one that causes a retry.
		if errors.Is(err, ErrUnknown) && ctx.Err() == nil {
			err = fmt.Errorf("%w: %s", ErrNotLeader, err.Error())
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("barrier: %w", err)
	}
	return index, n.fsmAdapter.waitApplied(ctx, index)
}

// requestBarrier asks the leader to commit a barrier entry, and returns that entry's index.
func (n *Node) requestBarrier(ctx context.Context) (uint64, error) {
	resp, err := n.callLeader(ctx, &frame{typ: frameBarrier, prio: High})
	if err != nil {
		return 0, err
	}
	if len(resp) != 8 {
		return 0, wrapAsUnknownOutcome(fmt.Errorf("%w: barrier of %d bytes", errMalformedFrame, len(resp)))
	}
	return binary.BigEndian.Uint64(resp), nil
}

// barrierBatcher combines concurrent Barrier calls on a follower into fewer requests to the leader. All callers that
// arrive while one request is in flight share the next one.
type barrierBatcher struct {
	request func(ctx context.Context) (uint64, error)
	wake    chan struct{}   // tells run that a caller is waiting
	closed  <-chan struct{} // closed when the node shuts down

	mu   sync.Mutex            // guards next
	next *sharedBarrierRequest // the request that has not been sent yet, or nil
}

// sharedBarrierRequest lets concurrent calls of [Node.Barrier] share one request to the leader. It holds the result of
// that request.
type sharedBarrierRequest struct {
	done  chan struct{} // closed once index and err are set
	index uint64
	err   error
}

// wait returns the log index of a barrier that the leader committed after this call began. Concurrent callers may share
// that barrier.
func (b *barrierBatcher) wait(ctx context.Context) (uint64, error) {
	// Share the next request. The one in flight is not safe, because its barrier may predate this call.
	b.mu.Lock()
	if b.next == nil {
		b.next = &sharedBarrierRequest{done: make(chan struct{})}
	}
	shared := b.next
	b.mu.Unlock()

	trySend(b.wake)
	select {
	case <-shared.done:
		return shared.index, shared.err
	case <-b.closed:
		return 0, ErrClosed
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run sends barrier requests until ctx ends. Only one request is in flight at a time, and callers that arrive meanwhile
// share the next one.
func (b *barrierBatcher) run(ctx context.Context, timeout time.Duration) {
	for {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return
		}

		// Take the waiting request. Callers that arrive from now on start a new one.
		b.mu.Lock()
		shared := b.next
		b.next = nil
		b.mu.Unlock()

		if shared != nil {
			reqCtx, cancel := context.WithTimeout(ctx, timeout)
			shared.index, shared.err = b.request(reqCtx)
			cancel()
			close(shared.done)
		}
	}
}
