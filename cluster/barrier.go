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

// Barrier waits until this node's state machine has caught up, so that a following read is linearizable. When it
// returns, this node has applied every entry that any node had acknowledged as committed before the call.
//
// Barrier commits one entry through the leader, and returns its index. The entry may also carry other waiting
// proposals. If there is no leader, Barrier waits for one until ctx ends.
func (n *Node) Barrier(ctx context.Context) (index uint64, err error) {
	err = n.retryUntilHandled(ctx, func(ctx context.Context) error {
		if n.raft.State() == raft.Leader {
			var committed commitResult
			committed, err = n.proposeBarrier(ctx)
			index = committed.index
		} else {
			index, err = n.barriers.wait(ctx)
		}
		// A barrier is safe to repeat, so retry even if the outcome is unknown.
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

// requestBarrier requests a barrier from the leader and returns the index of the committed entry.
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

// barrierBatcher lets concurrent Barrier calls on a follower share requests to the leader. All callers that arrive
// while one request is in flight share the next one.
type barrierBatcher struct {
	request func(ctx context.Context) (uint64, error)
	wake    chan struct{}
	closed  <-chan struct{} // closed when the node shuts down

	mu   sync.Mutex // guards next
	next *sharedBarrierRequest
}

// sharedBarrierRequest is one barrier request to the leader, shared by a batch of callers.
type sharedBarrierRequest struct {
	done  chan struct{}
	index uint64
	err   error
}

func newBarrierBatcher(request func(ctx context.Context) (uint64, error), closed <-chan struct{}) *barrierBatcher {
	return &barrierBatcher{request: request, wake: make(chan struct{}, 1), closed: closed}
}

// wait joins the next barrier request to the leader, and returns the log index of that barrier. It never uses a request
// that was sent before the call.
func (b *barrierBatcher) wait(ctx context.Context) (uint64, error) {
	b.mu.Lock()
	if b.next == nil {
		b.next = &sharedBarrierRequest{done: make(chan struct{})}
	}
	round := b.next
	b.mu.Unlock()
	trySend(b.wake)
	select {
	case <-round.done:
		return round.index, round.err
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
		b.mu.Lock()
		round := b.next
		b.next = nil
		b.mu.Unlock()
		if round != nil {
			reqCtx, cancel := context.WithTimeout(ctx, timeout)
			round.index, round.err = b.request(reqCtx)
			cancel()
			close(round.done)
		}
	}
}
