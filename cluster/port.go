package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// maxHandshakes limits how many accepted connections may be in their handshake at the same time.
	maxHandshakes = 64
	// acceptRetryDelay is how long to wait after the listener has failed to accept a connection.
	acceptRetryDelay = 100 * time.Millisecond
	// anyNodeID is passed in place of a node ID if any node will do, for example to dial whichever node is at an
	// address.
	anyNodeID = ""
)

// errNotRunning is returned when Raft dials another node before Run is called. This keeps Raft from requesting votes
// too early.
var errNotRunning = errors.New("the node is not running yet")

// errConnRejected is wrapped by the errors that explain why an incoming connection was rejected.
var errConnRejected = errors.New("connection refused")

// peerPortMux accepts and dials all TCP connections between nodes. Raft traffic, request links and join requests share
// one port, and the first byte after the mutual TLS handshake tells them apart. Non-members may connect only to send a
// join request (see Node.acceptsPeer).
type peerPortMux struct {
	selfID, clusterID string
	advertise         string
	listener          net.Listener
	dial              func(ctx context.Context, addr string) (net.Conn, error)
	tls               *keys.NodeTLS
	timings           Timings
	members           func() []Member
	// acceptsPeer reports whether a node may open Raft and link connections.
	acceptsPeer func(id string) bool
	addrState   *ownAddressState
	// serveLink serves an accepted link connection until it ends.
	serveLink func(ctx context.Context, conn net.Conn, peer string)
	// serveJoin serves an accepted join connection.
	serveJoin func(ctx context.Context, conn net.Conn, peer string)
	log       *slog.Logger
	metrics   *metrics

	running   atomic.Bool // whether Raft may dial other nodes
	raftConns chan net.Conn
	closed    chan struct{}
	closeOnce sync.Once

	mu    sync.Mutex // guards conns
	conns map[*trackedConn]bool
}

// run accepts connections until ctx ends.
func (p *peerPortMux) run(ctx context.Context) error {
	p.running.Store(true)
	stop := context.AfterFunc(ctx, func() { p.listener.Close() })
	defer stop()
	var group sync.WaitGroup
	defer group.Wait()
	connSlots := make(chan struct{}, p.timings.MaxConnections)
	handshakeSlots := make(chan struct{}, maxHandshakes)
	for {
		conn, err := p.listener.Accept()
		if ctx.Err() != nil {
			if err == nil {
				conn.Close()
			}
			return nil
		}
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("accept on the node port: %w", err)
			}
			p.log.Warn("accept on the node port", "err", err) // usually too many open files
			sleep.For(ctx, acceptRetryDelay)
			continue
		}
		if !trySend(connSlots) {
			p.reject(conn, "too_many", fmt.Errorf("%w: more than %d connections", errConnRejected, cap(connSlots)))
			continue
		}
		if !trySend(handshakeSlots) {
			<-connSlots
			err := fmt.Errorf("%w: more than %d handshakes at a time", errConnRejected, cap(handshakeSlots))
			p.reject(conn, "too_many", err)
			continue
		}
		releaseConnSlot := func() { <-connSlots }
		releaseHandshakeSlot := func() { <-handshakeSlots }
		group.Go(func() { p.handleConn(ctx, conn, releaseConnSlot, releaseHandshakeSlot) })
	}
}

// handleConn performs the handshake on an accepted connection. It then passes a Raft connection to Raft, or serves a
// link or join connection until it ends.
func (p *peerPortMux) handleConn(ctx context.Context, raw net.Conn, releaseConnSlot, releaseHandshakeSlot func()) {
	p.metrics.conns.Inc()
	tracked, err := p.trackConn(raw, func() {
		releaseConnSlot()
		p.metrics.conns.Dec()
	})
	if err != nil { // trackConn has closed the connection and released its slot
		releaseHandshakeSlot()
		return
	}

	conn, header, err := p.serverHandshake(ctx, tracked)
	releaseHandshakeSlot()
	if err != nil {
		p.reject(tracked, "handshake", err)
		return
	}

	switch header.kind {
	case connKindLink:
		p.serveLink(ctx, conn, header.fromID)
	case connKindJoin:
		p.serveJoin(ctx, conn, header.fromID)
	default: // connKindRaft
		select {
		case p.raftConns <- conn:
			return // Raft now owns the connection
		case <-ctx.Done():
		case <-p.closed:
		}
	}
	conn.Close()
}

func (p *peerPortMux) reject(conn net.Conn, reason string, err error) {
	p.metrics.rejectedConns.WithLabelValues(reason).Inc()
	p.log.Debug("connection on the node port refused", "remote", conn.RemoteAddr().String(), "err", err)
	conn.Close()
}

// connect opens a connection of the given kind to the node at addr. wantID is that node's ID, or "" if only the address
// is known.
func (p *peerPortMux) connect(ctx context.Context, kind byte, wantID, addr string) (net.Conn, error) {
	raw, err := p.dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	tracked, err := p.trackConn(raw, nil)
	if err != nil {
		return nil, err
	}
	conn, err := p.clientHandshake(ctx, tracked, kind, wantID)
	if err != nil {
		tracked.Close()
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	return conn, nil
}

// close closes the listener and all accepted and dialed connections.
func (p *peerPortMux) close() error {
	p.closeOnce.Do(func() { close(p.closed) })
	err := p.listener.Close()
	if errors.Is(err, net.ErrClosed) {
		err = nil
	}
	p.mu.Lock()
	conns := p.conns
	p.conns = nil
	p.mu.Unlock()
	for c := range conns {
		c.Close()
	}
	return err
}

// trackedConn is a connection that is closed when its peerPortMux is closed.
type trackedConn struct {
	net.Conn
	port      *peerPortMux
	closeOnce sync.Once
	release   func() // releases the connection's slot; may be nil
}

func (c *trackedConn) Close() error {
	err := c.Conn.Close()
	c.closeOnce.Do(func() {
		c.port.mu.Lock()
		delete(c.port.conns, c)
		c.port.mu.Unlock()
		if c.release != nil {
			c.release()
		}
	})
	return err
}

// trackConn registers conn so that closing the port also closes it. If the port is already closed, it closes conn
// and returns ErrClosed.
func (p *peerPortMux) trackConn(conn net.Conn, release func()) (*trackedConn, error) {
	c := &trackedConn{Conn: conn, port: p, release: release}
	p.mu.Lock()
	closed := p.conns == nil
	if !closed {
		p.conns[c] = true
	}
	p.mu.Unlock()
	if closed {
		return nil, errors.Join(ErrClosed, c.Close())
	}
	return c, nil
}

// raftStreamLayer adapts a peerPortMux to raft.StreamLayer.
type raftStreamLayer struct{ *peerPortMux }

// Accept implements net.Listener.
func (l raftStreamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-l.raftConns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l raftStreamLayer) Close() error { return l.peerPortMux.close() }

// Addr implements net.Listener. It returns this node's advertised address.
func (l raftStreamLayer) Addr() net.Addr { return nodeAddr(l.advertise) }

// Dial implements raft.StreamLayer.
func (l raftStreamLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if !l.running.Load() {
		return nil, errNotRunning
	}
	if l.addrState.raftBlockedReason() != "" {
		return nil, errAddressUnconfirmed
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	wantID := anyNodeID
	for _, m := range l.members() {
		if m.Addr == string(addr) {
			wantID = m.ID
		}
	}
	return l.connect(ctx, connKindRaft, wantID, string(addr))
}

type nodeAddr string

func (nodeAddr) Network() string  { return "tcp" }
func (a nodeAddr) String() string { return string(a) }
