package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// maxOpenRequests limits the unanswered requests on one link, for each priority. The sender holds back further
// requests, so that they can't block other priorities on the shared connection.
var maxOpenRequests = [numPriorities]int{High: 2048, Normal: 512, Low: 128}

const (
	readBufferSize = 64 << 10
	// drainTimeout is how long a link that is being closed, such as one to a former leader, waits for outstanding
	// responses.
	drainTimeout = 250 * time.Millisecond
	// drainPollInterval is how often a link that is being closed checks whether all responses have arrived.
	drainPollInterval = drainTimeout / 25
	// pingsPerTimeout is how many keepalive pings a link sends within one Timings.RPC.
	pingsPerTimeout = 4
)

// errNotSent is wrapped by the error of every request that never left this node.
var errNotSent = errors.New("not sent")

// peerLink is the client side of a long-lived connection to another node, shared by all requests to that node. Requests
// are written in batches in priority order, and responses may arrive in any order. The run method owns the link's
// goroutines.
type peerLink struct {
	peer    Member
	port    *peerPortMux
	queue   *sendQueue
	slots   [numPriorities]chan struct{}
	done    chan struct{}      // closed when the link has ended
	retired context.Context    // canceled when the link stops accepting calls
	retire  context.CancelFunc // closes the link once it is idle, or after drainTimeout
	lastID  atomic.Uint64

	mu       sync.Mutex // guards calls and closeErr
	calls    map[uint64]*pendingCall
	closeErr error
}

// pendingCall is a request that is waiting for its response.
type pendingCall struct {
	prio  Priority
	state atomic.Int32 // stateQueued, stateSent or stateAbandoned
	done  chan struct{}
	resp  []byte
	err   error
}

func newPeerLink(peer Member, p *peerPortMux) *peerLink {
	l := &peerLink{
		peer:  peer,
		port:  p,
		queue: newSendQueue(),
		calls: map[uint64]*pendingCall{},
		done:  make(chan struct{}),
	}
	l.retired, l.retire = context.WithCancel(context.Background())
	for prio := range l.slots {
		l.slots[prio] = make(chan struct{}, maxOpenRequests[prio])
	}
	return l
}

// usable reports whether the link accepts new calls.
func (l *peerLink) usable() bool {
	select {
	case <-l.done:
		return false
	default:
		return l.retired.Err() == nil
	}
}

// roundTrip sends one request and waits for its response. An error that wraps errNotSent means that the other node
// never received the request.
func (l *peerLink) roundTrip(
	ctx context.Context, typ frameType, prio Priority, kind byte, payload []byte,
) ([]byte, error) {
	select {
	case l.slots[prio] <- struct{}{}:
	case <-l.done:
		return nil, fmt.Errorf("%w: link to %s: %w", errNotSent, l.peer.ID, l.err())
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errNotSent, ctx.Err())
	}
	call := &pendingCall{prio: prio, done: make(chan struct{})}
	id := l.lastID.Add(1)
	if err := l.registerCall(id, call); err != nil {
		<-l.slots[prio]
		return nil, err
	}
	l.queue.push(&frame{typ: typ, prio: prio, kind: kind, id: id, payload: payload, callState: &call.state})
	select {
	case <-call.done:
		return call.resp, call.err
	case <-ctx.Done():
		return l.abandonCall(ctx, id, call)
	}
}

// abandonCall cancels a call whose context has ended. A request that was already sent keeps counting toward
// maxOpenRequests until its response arrives, because the server still considers it open.
func (l *peerLink) abandonCall(ctx context.Context, id uint64, call *pendingCall) ([]byte, error) {
	if call.state.CompareAndSwap(stateQueued, stateAbandoned) {
		if l.unregisterCall(id) != nil {
			<-l.slots[call.prio]
		}
		return nil, fmt.Errorf("%w: %w", errNotSent, ctx.Err())
	}
	select {
	case <-call.done:
		return call.resp, call.err
	default:
	}
	l.queue.push(&frame{typ: frameCancel, prio: High, id: id})
	return nil, wrapAsUnknownOutcome(ctx.Err())
}

func (l *peerLink) registerCall(id uint64, call *pendingCall) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closeErr != nil {
		return fmt.Errorf("%w: link to %s: %w", errNotSent, l.peer.ID, l.closeErr)
	}
	l.calls[id] = call
	return nil
}

// unregisterCall removes a pending call and returns it. It returns nil if the call was already removed.
func (l *peerLink) unregisterCall(id uint64) *pendingCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	call := l.calls[id]
	delete(l.calls, id)
	return call
}

func (l *peerLink) isIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.calls) == 0
}

func (l *peerLink) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.closeErr
}

// run connects to the peer and exchanges frames until the connection breaks or ctx ends. Calling l.retire also stops
// it, after waiting up to drainTimeout for pending calls.
//
// Any remaining calls then fail. Sent calls get ErrUnknown, and unsent calls get errNotSent.
func (l *peerLink) run(ctx context.Context) {
	err := l.runConn(ctx)
	l.mu.Lock()
	l.closeErr = err
	calls := l.calls
	l.calls = map[uint64]*pendingCall{}
	l.mu.Unlock()
	close(l.done)
	for _, call := range calls {
		if call.state.CompareAndSwap(stateQueued, stateAbandoned) {
			call.err = fmt.Errorf("%w: link to %s: %w", errNotSent, l.peer.ID, err)
		} else {
			call.err = wrapAsUnknownOutcome(fmt.Errorf("link to %s: %w", l.peer.ID, err))
		}
		close(call.done)
	}
}

// runConn connects to the peer and exchanges frames. It returns the error that ended the connection.
func (l *peerLink) runConn(ctx context.Context) error {
	conn, err := l.dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	// When either goroutine below returns, it cancels ctx. That closes the connection, which ends readLoop.
	ctx, cancel := context.WithCancel(ctx)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()

	pingTicker := time.NewTicker(l.port.timings.RPC / pingsPerTimeout)
	defer pingTicker.Stop()
	group.Go(func() {
		defer cancel()
		l.queue.writeLoop(ctx, conn, pingTicker.C)
	})
	group.Go(func() {
		defer cancel()
		l.waitDrained(ctx)
	})
	return l.readLoop(conn)
}

// dial connects to the peer. It gives up if the link is retired (closed to new calls), as happens when the leader
// changes. The waiting calls can then go to the new leader.
func (l *peerLink) dial(ctx context.Context) (net.Conn, error) {
	ctx, stop := context.WithTimeout(ctx, l.port.timings.RPC)
	defer stop()
	defer context.AfterFunc(l.retired, stop)()
	return l.port.connect(ctx, connKindLink, l.peer.ID, l.peer.Addr)
}

// readLoop delivers responses to the pending calls. It fails if no frame, not even a ping, arrives within the RPC
// timeout.
func (l *peerLink) readLoop(conn net.Conn) error {
	r := bufio.NewReaderSize(conn, readBufferSize)
	for {
		if err := conn.SetReadDeadline(time.Now().Add(l.port.timings.RPC)); err != nil {
			return err
		}
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		if f.typ != frameResponse {
			continue
		}
		if call := l.unregisterCall(f.id); call != nil {
			<-l.slots[call.prio]
			call.resp, call.err = decodeResponse(f.payload)
			close(call.done)
		}
	}
}

// waitDrained blocks until the link has been retired (closed to new calls) and its pending calls have finished. It
// waits at most drainTimeout for those calls, and returns early if ctx ends.
func (l *peerLink) waitDrained(ctx context.Context) {
	select {
	case <-l.retired.Done():
	case <-ctx.Done():
		return
	}
	deadline := time.After(drainTimeout)
	for !l.isIdle() {
		select {
		case <-time.After(drainPollInterval):
		case <-deadline:
			return
		case <-ctx.Done():
			return
		}
	}
}
