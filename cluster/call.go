package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// Bounds of the exponential backoff between attempts to reach the leader.
const (
	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = 200 * time.Millisecond
)

// maxPollingRequests is how many requests of one node can be waiting for their next attempt to reach the leader.
const maxPollingRequests = 16

type leaderWaitContextKey struct{}

// WithLeaderWait returns a context that limits how long Call and Barrier wait for a leader to be available. The limit
// does not apply to a request that a leader has already accepted.
func WithLeaderWait(ctx context.Context, maxWait time.Duration) context.Context {
	return context.WithValue(ctx, leaderWaitContextKey{}, maxWait)
}

// Call sends a request to the leader's Handler, and returns the Handler's result.
//
// If this node is the leader, Call passes req directly to the Handler. On any other node, it calls the encode function,
// sends the encoded request, and returns the response as a []byte.
//
// Call retries until it reaches the leader, so ctx should have a deadline or come from WithLeaderWait. If the leader
// may already have handled the request, Call stops retrying and returns an error that wraps ErrUnknown.
func (n *Node) Call(
	ctx context.Context, prio Priority, kind byte, req any, encode func() ([]byte, error),
) (any, error) {
	if prio >= numPriorities {
		return nil, fmt.Errorf("call: unknown priority %d", prio)
	}

	f := &frame{typ: frameCall, prio: prio, kind: kind}
	var resp any
	err := n.retryUntilHandled(ctx, func(ctx context.Context) error {
		leader, err := n.knownLeader()
		if err != nil {
			return err
		}
		if leader.Self {
			resp, err = n.runHandler(ctx, kind, req)
			return err
		}

		if err := encodePayloadOnce(f, encode); err != nil {
			return err
		}
		payload, err := n.links.roundTrip(ctx, leader, f)
		if payload != nil { // a nil []byte would make resp a non-nil interface
			resp = payload
		}
		return err
	})
	n.metrics.calls.WithLabelValues(outcomeLabel(err)).Inc()
	return resp, err
}

// encodePayloadOnce sets f's payload to the result of encode. It does nothing if an earlier attempt has already set the
// payload, or if encode is nil.
func encodePayloadOnce(f *frame, encode func() ([]byte, error)) error {
	if f.payload != nil || encode == nil {
		return nil
	}
	payload, err := encode()
	if err != nil {
		return err
	}
	if err := checkPayloadSize(payload); err != nil {
		return err
	}
	f.payload = payload
	return nil
}

// Ask sends a request to any member, leader or not, and returns the response of that member's Config.PeerHandler. It
// does not retry, because the caller can try another member.
func (n *Node) Ask(ctx context.Context, id string, prio Priority, kind byte, payload []byte) ([]byte, error) {
	if prio >= numPriorities {
		return nil, fmt.Errorf("ask: unknown priority %d", prio)
	}
	if err := checkPayloadSize(payload); err != nil {
		return nil, err
	}

	for _, m := range n.Members() {
		if m.ID != id {
			continue
		}
		f := &frame{typ: framePeerCall, prio: prio, kind: kind, payload: payload}
		if m.Self {
			return n.handleFrame(ctx, f)
		}
		return n.links.roundTrip(ctx, m, f)
	}
	return nil, fmt.Errorf("ask %s: no member has this id", id)
}

func checkPayloadSize(payload []byte) error {
	if len(payload) > MaxPayload {
		return fmt.Errorf("%w: payload of %d bytes (allowed: %d)", ErrTooLarge, len(payload), MaxPayload)
	}
	return nil
}

// retryUntilHandled calls attempt repeatedly, as long as its error shows that the request was certainly not handled. It
// gives up when ctx ends, the node closes, or the limit from WithLeaderWait expires.
func (n *Node) retryUntilHandled(ctx context.Context, attempt func(context.Context) error) error {
	var waitExpired <-chan time.Time
	if maxWait, ok := ctx.Value(leaderWaitContextKey{}).(time.Duration); ok {
		waitExpired = time.After(maxWait)
	}
	for delay := minRetryDelay; ; delay = min(delay*2, maxRetryDelay) {
		leaderChanged, otherHandled := n.leaderChange.changed(), n.retryHandled.changed()
		err := attempt(ctx)
		if !isSafeToRetry(err) {
			if isRetry := delay > minRetryDelay; isRetry && ctx.Err() == nil {
				n.retryHandled.notify()
			}
			return err
		}

		// However many requests wait, only a few poll. The others follow once one of those gets through.
		pollSlots := n.pollSlots
		var pollDue <-chan time.Time
		for isWaiting := true; isWaiting; {
			isWaiting = false
			select {
			case <-n.closing:
				return ErrClosed
			case <-ctx.Done():
				return fmt.Errorf("%w, gave up: %w", wrapAsNotLeader(err), ctx.Err())
			case <-waitExpired:
				return wrapAsNotLeader(err)
			case <-leaderChanged:
				delay = minRetryDelay
			case <-otherHandled:
			case <-pollDue:
			case pollSlots <- struct{}{}:
				time.AfterFunc(delay, func() { <-n.pollSlots })
				pollSlots = nil
				pollDue = time.After(delay)
				isWaiting = true
			}
		}
	}
}

// isSafeToRetry reports whether err proves that a request was not handled.
func isSafeToRetry(err error) bool {
	if errors.Is(err, ErrUnknown) {
		return false
	}
	return errors.Is(err, ErrNotLeader) || errors.Is(err, errNotSent) || errors.Is(err, ErrClosed)
}

// wrapAsNotLeader wraps err in ErrNotLeader, which is how callers recognize a request that was not handled.
func wrapAsNotLeader(err error) error {
	if errors.Is(err, ErrNotLeader) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotLeader, err)
}

// callLeader makes one attempt to send a request frame to the leader, and returns the response payload. If this node is
// the leader, it handles the frame itself.
func (n *Node) callLeader(ctx context.Context, f *frame) ([]byte, error) {
	leader, err := n.knownLeader()
	if err != nil {
		return nil, err
	}
	if leader.Self {
		return n.handleFrame(ctx, f)
	}
	return n.links.roundTrip(ctx, leader, f)
}

// knownLeader returns the current leader, with only ID, Addr and Self filled in. It returns a *NotLeaderError if this
// node knows of no leader.
func (n *Node) knownLeader() (Member, error) {
	addr, id := n.raft.LeaderWithID()
	if id == "" {
		return Member{}, &NotLeaderError{}
	}
	return Member{ID: string(id), Addr: string(addr), Self: string(id) == n.cfg.ID}, nil
}

// handleFrame handles a request frame from this node or another one, and returns the response payload.
func (n *Node) handleFrame(ctx context.Context, f *frame) ([]byte, error) {
	switch f.typ {
	case frameBarrier:
		committed, err := n.proposeBarrier(ctx)
		return binary.BigEndian.AppendUint64(nil, committed.index), err
	case frameLogPosition:
		payload := binary.BigEndian.AppendUint64(nil, n.raft.CurrentTerm())
		payload = binary.BigEndian.AppendUint64(payload, n.raft.LastIndex())
		payload = binary.AppendVarint(payload, int64(n.store.medianWriteTime()))
		if isOwn, _ := n.shortage.status(); isOwn {
			payload = append(payload, 1)
		}
		return payload, nil
	case framePeerCall:
		if n.cfg.PeerHandler == nil {
			return nil, &remoteHandlerError{Text: fmt.Sprintf("no handler for peer requests of kind %d", f.kind)}
		}
		return n.cfg.PeerHandler(ctx, f.kind, f.payload)
	case frameJoin:
		return n.handleJoinAsLeader(ctx, f.payload)
	default: // frameCall
		resp, err := n.runHandler(ctx, f.kind, f.payload)
		payload, _ := resp.([]byte)
		return payload, err
	}
}

// runHandler calls Config.Handler with a context that is canceled when this node's leadership ends. It returns
// ErrNotLeader if this node is not serving as the leader.
func (n *Node) runHandler(ctx context.Context, kind byte, req any) (any, error) {
	leadership := n.leading.Load()
	if leadership == nil {
		return nil, n.notLeaderErr()
	}
	if n.cfg.Handler == nil {
		return nil, &remoteHandlerError{Text: fmt.Sprintf("no handler for requests of kind %d", kind)}
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopWatchingLeadership := context.AfterFunc(leadership.ctx, cancel)
	defer stopWatchingLeadership()

	resp, err := n.cfg.Handler(ctx, kind, req)
	// A handler that was interrupted may already have done part of its work.
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		err = wrapAsUnknownOutcome(err)
	}
	return resp, err
}
