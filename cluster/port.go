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
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// All traffic between nodes uses one TCP port, the node port. It carries three kinds of connection: Raft's own, links
// for the requests of one node to another, and join requests. Each connection starts with a mutual TLS handshake and a
// header that states its kind (see handshake.go). This file accepts connections, limits their number, and passes each
// one to the handler for its kind.

const (
	// maxHandshakes limits how many accepted connections may be in their handshake at the same time.
	maxHandshakes = 64
	// acceptRetryDelay is how long to wait after the listener has failed to accept a connection.
	acceptRetryDelay = 100 * time.Millisecond
	// anyNodeID is passed in place of a node ID if any node will do, for example to dial whichever node is at an
	// address.
	anyNodeID = ""
)

// errNotRunning means that Raft tried to dial another node before Node.Run was called. Such dials fail, so that a node
// can't request votes while it is still starting.
var errNotRunning = errors.New("the node is not running yet")

// errConnRejected means that this node rejected an incoming connection. The error that wraps it gives the reason.
var errConnRejected = errors.New("connection refused")

// peerPortMux accepts and dials all TCP connections between nodes. Raft traffic, requests between members and join
// requests all share one port. Non-members may connect only to send a join request.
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
	// addrState blocks Raft traffic while the other members don't recognize this node at its current address.
	addrState *addressConfirmationState
	// serveLink serves an accepted link connection until it ends.
	serveLink func(ctx context.Context, conn net.Conn, peer string)
	// serveJoin serves an accepted join connection.
	serveJoin func(ctx context.Context, conn net.Conn, peer string)
	log       *slog.Logger
	metrics   *metrics

	running   atomic.Bool   // whether Raft may dial other nodes
	raftConns chan net.Conn // passes accepted connections to Raft
	closed    chan struct{}
	closeOnce sync.Once

	mu    sync.Mutex            // guards conns
	conns map[*trackedConn]bool // all open connections; nil once the port is closed
}

// run accepts connections until ctx ends.
func (p *peerPortMux) run(ctx context.Context) error {
	p.running.Store(true)
	stop := context.AfterFunc(ctx, func() { p.listener.Close() })
	defer stop()
	var group sync.WaitGroup
	defer group.Wait()

	// These semaphores limit the open connections, and the connections that are not yet authenticated. A send takes
	// a slot, and a receive releases it.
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

// handleConn authenticates an accepted connection, and passes it to the handler for its kind. It releases the handshake
// slot after the handshake, and the connection slot when the connection is closed.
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

// reject closes an incoming connection, logs err, and increments the metric for rejected connections. The reason
// argument is the metric's label.
func (p *peerPortMux) reject(conn net.Conn, reason string, err error) {
	p.metrics.rejectedConns.WithLabelValues(reason).Inc()
	p.log.Debug("connection on the node port refused", "remote", conn.RemoteAddr().String(), "err", err)
	conn.Close()
}

// connect opens a connection of the given kind to the node at addr. wantID is the ID that this node expects there, or
// anyNodeID.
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
	release   func() // called once, when the connection is closed; may be nil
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

// trackConn registers conn so that closing the port also closes it. release may be nil, and is called when conn is
// closed. If the port is already closed, trackConn closes conn and returns ErrClosed.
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
		return &raftServerConn{Conn: conn, timeout: l.timings.RPC}, nil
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
	go func() { // nobody waits for the copies of a heartbeat, so their dials must end with the port
		select {
		case <-l.closed:
			cancel()
		case <-ctx.Done():
		}
	}()

	// Raft passes only the address. Look up which member must answer there.
	wantID := anyNodeID
	for _, m := range l.members() {
		if m.Addr == string(addr) {
			wantID = m.ID
		}
	}
	conn, err := l.connect(ctx, connKindRaft, wantID, string(addr))
	if err != nil {
		return nil, err
	}
	return &raftClientConn{Conn: conn, timeout: timeout}, nil
}

// nodeAddr is a host:port string that implements net.Addr.
type nodeAddr string

func (nodeAddr) Network() string  { return "tcp" }
func (a nodeAddr) String() string { return string(a) }
