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

// Bounds of the exponential backoff between attempts to reach the leader.
const (
	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = 200 * time.Millisecond
)

type leaderWaitContextKey struct{}

// WithLeaderWait returns a context that limits how long Call and Barrier wait for a leader to be available. Once a
// leader has accepted the request, they wait for its response until ctx ends.
func WithLeaderWait(ctx context.Context, maxWait time.Duration) context.Context {
	return context.WithValue(ctx, leaderWaitContextKey{}, maxWait)
}

// Call sends a request to the leader's Handler, and returns the Handler's result.
//
// If this node is the leader, the Handler receives req directly. Otherwise Call gets the payload from encode and sends
// it in one network hop. The result is then a []byte.
//
// Call retries until it finds the current leader, so ctx should have a deadline or come from WithLeaderWait. It retries
// only requests that were certainly not handled. If the request may have been handled, the error wraps ErrUnknown.
func (n *Node) Call(
	ctx context.Context, prio Priority, kind byte, req any, encode func() ([]byte, error),
) (any, error) {
	if prio >= numPriorities {
		return nil, fmt.Errorf("call: unknown priority %d", prio)
	}
	f := &frame{typ: frameCall, prio: prio, kind: kind}
	var resp any
	err := n.retryUntilHandled(ctx, func(ctx context.Context) error {
		payload, err := n.callLeader(ctx, f, encode, func(ctx context.Context) (err error) {
			resp, err = n.runHandler(ctx, kind, req)
			return err
		})
		if payload != nil {
			resp = payload
		}
		return err
	})
	n.metrics.calls.WithLabelValues(outcomeLabel(err)).Inc()
	return resp, err
}

func checkPayloadSize(payload []byte) error {
	if len(payload) > MaxPayload {
		return fmt.Errorf("%w: payload of %d bytes (allowed: %d)", ErrTooLarge, len(payload), MaxPayload)
	}
	return nil
}

// Ask sends a request to the PeerHandler of the member with the given id, which need not be the leader. It does not
// retry, because the caller can try another member.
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

// retryUntilHandled calls attempt repeatedly, as long as its error shows that the request was certainly not handled. It
// gives up when ctx ends, the node closes, or the limit from WithLeaderWait expires.
func (n *Node) retryUntilHandled(ctx context.Context, attempt func(context.Context) error) error {
	var waitExpired <-chan time.Time
	if maxWait, ok := ctx.Value(leaderWaitContextKey{}).(time.Duration); ok {
		waitExpired = time.After(maxWait)
	}
	for delay := minRetryDelay; ; delay = min(delay*2, maxRetryDelay) {
		changed := n.leaderChange.changed()
		err := attempt(ctx)
		notHandled := errors.Is(err, ErrNotLeader) || errors.Is(err, errNotSent) || errors.Is(err, ErrClosed)
		if !notHandled || errors.Is(err, ErrUnknown) {
			return err
		}
		select {
		case <-n.closing:
			return ErrClosed
		case <-ctx.Done():
			return fmt.Errorf("%w, gave up: %w", wrapAsNotLeader(err), ctx.Err())
		case <-waitExpired:
			return wrapAsNotLeader(err)
		case <-changed:
		case <-time.After(delay):
		}
	}
}

// wrapAsNotLeader wraps err in ErrNotLeader, which is how callers recognize a request that was not handled.
func wrapAsNotLeader(err error) error {
	if errors.Is(err, ErrNotLeader) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotLeader, err)
}

// callLeader makes one attempt to send a request frame to the leader, and returns the response payload. Both callbacks
// are optional:
//   - encode creates f's payload if it is missing. It is called only if the leader is another node.
//   - handleLocally handles the request if the leader is this node. The default is handleFrame.
func (n *Node) callLeader(
	ctx context.Context, f *frame, encode func() ([]byte, error), handleLocally func(context.Context) error,
) ([]byte, error) {
	addr, id := n.raft.LeaderWithID()
	switch {
	case id == raft.ServerID(n.cfg.ID) && handleLocally != nil:
		return nil, handleLocally(ctx)
	case id == raft.ServerID(n.cfg.ID):
		return n.handleFrame(ctx, f)
	case id == "":
		return nil, &NotLeaderError{}
	}
	if encode != nil && f.payload == nil {
		payload, err := encode()
		if err == nil {
			err = checkPayloadSize(payload)
		}
		if err != nil {
			return nil, err
		}
		f.payload = payload
	}
	return n.links.roundTrip(ctx, Member{ID: string(id), Addr: string(addr)}, f)
}

// handleFrame handles a request frame from this node or another one, and returns the response payload.
func (n *Node) handleFrame(ctx context.Context, f *frame) ([]byte, error) {
	switch f.typ {
	case frameBarrier:
		committed, err := n.proposeBarrier(ctx)
		return binary.BigEndian.AppendUint64(nil, committed.index), err
	case frameLogPosition:
		payload := binary.BigEndian.AppendUint64(nil, n.raft.CurrentTerm())
		return binary.BigEndian.AppendUint64(payload, n.raft.LastIndex()), nil
	case framePeerCall:
		if n.cfg.PeerHandler == nil {
			return nil, &remoteHandlerError{Text: fmt.Sprintf("no handler for peer requests of kind %d", f.kind)}
		}
		return n.cfg.PeerHandler(ctx, f.kind, f.payload)
	case frameJoin:
		return n.handleJoinAsLeader(ctx, f.payload)
	default:
		resp, err := n.runHandler(ctx, f.kind, f.payload)
		payload, _ := resp.([]byte)
		return payload, err
	}
}

// runHandler calls Config.Handler with a context that is canceled when this node's leadership ends. It returns
// ErrNotLeader if this node is not serving as the leader.
func (n *Node) runHandler(ctx context.Context, kind byte, req any) (any, error) {
	lead := n.leading.Load()
	if lead == nil {
		return nil, n.notLeaderErr()
	}
	if n.cfg.Handler == nil {
		return nil, &remoteHandlerError{Text: fmt.Sprintf("no handler for requests of kind %d", kind)}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(lead.ctx, cancel)()
	resp, err := n.cfg.Handler(ctx, kind, req)
	if err != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)) {
		err = wrapAsUnknownOutcome(err)
	}
	return resp, err
}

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

// requestBarrier requests a barrier from the leader and returns the index of the committed entry.
func (n *Node) requestBarrier(ctx context.Context) (uint64, error) {
	resp, err := n.callLeader(ctx, &frame{typ: frameBarrier, prio: High}, nil, nil)
	if err != nil {
		return 0, err
	}
	if len(resp) != 8 {
		return 0, wrapAsUnknownOutcome(fmt.Errorf("%w: barrier of %d bytes", errMalformedFrame, len(resp)))
	}
	return binary.BigEndian.Uint64(resp), nil
}

// peerLinkPool holds this node's links, which are its long-lived connections to other nodes. It creates them on demand.
type peerLinkPool struct {
	port *peerPortMux
	// spawn runs a function in a goroutine that Node.Run owns. It returns false if the node is not running.
	spawn func(func(context.Context)) bool

	mu    sync.Mutex // guards links
	links map[string]*peerLink
}

// roundTrip sends a request to peer and waits for the response.
func (p *peerLinkPool) roundTrip(ctx context.Context, peer Member, f *frame) ([]byte, error) {
	l, err := p.getOrDial(peer)
	if err != nil {
		return nil, err
	}
	return l.roundTrip(ctx, f.typ, f.prio, f.kind, f.payload)
}

// getOrDial returns the link to peer, creating one if necessary. The link may still be connecting.
func (p *peerLinkPool) getOrDial(peer Member) (*peerLink, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.links[peer.ID]; l != nil && l.usable() && l.peer.Addr == peer.Addr {
		return l, nil
	}
	l := newPeerLink(peer, p.port)
	if !p.spawn(l.run) {
		return nil, ErrClosed
	}
	p.links[peer.ID] = l
	return l, nil
}

// drainAllLinksExcept gracefully closes the links to all nodes except keepID. It is called when the leader changes.
// Calls to an unreachable former leader would otherwise keep waiting for that node.
func (p *peerLinkPool) drainAllLinksExcept(keepID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for peer, l := range p.links {
		if peer != keepID {
			l.retire()
			delete(p.links, peer)
		}
	}
}
