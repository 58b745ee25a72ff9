package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// The kinds of connection between nodes. The kind is the first byte of the connection header, which is the first
// message inside TLS.
const (
	connKindRaft = 'R'
	connKindLink = 'F'
	connKindJoin = 'J'

	prefaceVersion = 1
	maxHandshakes  = 64 // limit on connections that have not completed the handshake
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
			sleep.For(ctx, 100*time.Millisecond)
			continue
		}
		if !trySend(connSlots) {
			p.reject(conn, "too_many", fmt.Errorf("%w: more than %d connections", errConnRejected, cap(connSlots)))
			continue
		}
		if !trySend(handshakeSlots) {
			<-connSlots
			p.reject(conn, "too_many",
				fmt.Errorf("%w: more than %d handshakes at a time", errConnRejected, cap(handshakeSlots)))
			continue
		}
		group.Go(func() { p.handleConn(ctx, conn, func() { <-connSlots }, func() { <-handshakeSlots }) })
	}
}

// trySend sends on c without blocking, and reports whether it succeeded.
func trySend(c chan struct{}) bool {
	select {
	case c <- struct{}{}:
		return true
	default:
		return false
	}
}

func (p *peerPortMux) reject(conn net.Conn, reason string, err error) {
	p.metrics.rejectedConns.WithLabelValues(reason).Inc()
	p.log.Debug("connection on the node port refused", "remote", conn.RemoteAddr().String(), "err", err)
	conn.Close()
}

// handleConn performs the handshake on an accepted connection. It then passes a Raft connection to Raft, or serves a
// link or join connection until it ends.
func (p *peerPortMux) handleConn(ctx context.Context, raw net.Conn, release, releaseHandshake func()) {
	p.metrics.conns.Inc()
	tracked, err := p.trackConn(raw, func() { release(); p.metrics.conns.Dec() })
	if err != nil { // trackConn has closed the connection and released its slot
		releaseHandshake()
		return
	}
	conn, kind, peer, err := p.serverHandshake(ctx, tracked)
	releaseHandshake()
	if err != nil {
		p.reject(tracked, "handshake", err)
		return
	}
	switch kind {
	case connKindLink:
		p.serveLink(ctx, conn, peer)
	case connKindJoin:
		p.serveJoin(ctx, conn, peer)
	default:
		select {
		case p.raftConns <- conn:
			return
		case <-ctx.Done():
		case <-p.closed:
		}
	}
	conn.Close()
}

// serverHandshake authenticates an accepted connection and reads its header, within the handshake timeout.
func (p *peerPortMux) serverHandshake(
	ctx context.Context, tracked *trackedConn,
) (conn net.Conn, kind byte, peer string, err error) {
	if err := tracked.SetDeadline(time.Now().Add(p.timings.Handshake)); err != nil {
		return nil, 0, "", err
	}
	conn = tracked
	certID := ""
	if p.tls != nil {
		tlsConn := tls.Server(tracked, p.tls.Server())
		if err := tlsConn.HandshakeContext(ctx); err != nil {
			return nil, 0, "", fmt.Errorf("%w: %w", errConnRejected, err)
		}
		if certID, err = p.tls.PeerID(tlsConn.ConnectionState()); err != nil {
			return nil, 0, "", fmt.Errorf("%w: %w", errConnRejected, err)
		}
		conn = tlsConn
	}
	hello, err := readConnectionHeader(conn)
	if err != nil {
		return nil, 0, "", err
	}
	if err := p.checkConnectionHeader(hello, certID); err != nil {
		return nil, 0, "", err
	}
	return conn, hello.kind, hello.fromID, conn.SetDeadline(time.Time{})
}

// checkConnectionHeader validates the first message of an accepted connection:
//   - The caller must not be asking for a different node.
//   - The caller's claimed ID must match certID, the ID in its TLS certificate.
//   - The caller must be a member of this cluster, unless it is sending a join request.
//
// When a member dials this node by ID, checkConnectionHeader also sets p.addrState.reached. That flag allows this node
// to request votes (see address_change.go).
func (p *peerPortMux) checkConnectionHeader(hello connectionHeader, certID string) error {
	switch {
	case hello.kind != connKindRaft && hello.kind != connKindLink && hello.kind != connKindJoin:
		return fmt.Errorf("%w: unknown connection type %q", errConnRejected, hello.kind)
	case hello.kind != connKindJoin && hello.clusterID != p.clusterID:
		return fmt.Errorf("%w: it belongs to cluster %q", errConnRejected, hello.clusterID)
	case hello.toID != "" && hello.toID != p.selfID:
		return fmt.Errorf("%w: it dialed node %q", errConnRejected, hello.toID)
	case p.tls != nil && hello.fromID != certID:
		return fmt.Errorf("%w: it claims to be node %q, but its certificate is for %q",
			errConnRejected, hello.fromID, certID)
	}
	accepted := p.acceptsPeer(hello.fromID)
	if accepted && hello.toID == p.selfID {
		p.addrState.reached.Store(true)
	}
	switch {
	case hello.kind == connKindJoin:
		// The leader checks join requests, so that it can explain a rejection.
		return nil
	case !accepted:
		return fmt.Errorf("%w: node %q is not a member", errConnRejected, hello.fromID)
	case hello.kind == connKindRaft && p.addrState.raftBlockedReason() != "":
		return fmt.Errorf("%w: %w", errConnRejected, errAddressUnconfirmed)
	}
	return nil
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

func (p *peerPortMux) clientHandshake(
	ctx context.Context, tracked *trackedConn, kind byte, wantID string,
) (net.Conn, error) {
	if err := tracked.SetDeadline(time.Now().Add(p.timings.Handshake)); err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = tracked.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	var conn net.Conn = tracked
	if p.tls != nil {
		tlsConn := tls.Client(tracked, p.tls.Client(wantID))
		if err := tlsConn.HandshakeContext(ctx); err != nil {
			return nil, err
		}
		conn = tlsConn
	}
	hello := connectionHeader{kind: kind, clusterID: p.clusterID, fromID: p.selfID, toID: wantID}
	if _, err := conn.Write(hello.encode()); err != nil {
		return nil, fmt.Errorf("write preface: %w", err)
	}
	if !stop() {
		return nil, ctx.Err()
	}
	return conn, conn.SetDeadline(time.Time{})
}

// connectionHeader is the first message on a connection between nodes. The dialing node sends it to state the kind of
// connection, its cluster, and both node IDs.
type connectionHeader struct {
	kind                    byte
	clusterID, fromID, toID string // toID is empty if the dialing node knows only the address
}

func (p connectionHeader) encode() []byte {
	out := []byte{p.kind, prefaceVersion}
	for _, s := range []string{p.clusterID, p.fromID, p.toID} {
		s = s[:min(len(s), 255)]
		out = append(append(out, byte(len(s))), s...)
	}
	return out
}

func readConnectionHeader(r io.Reader) (connectionHeader, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return connectionHeader{}, fmt.Errorf("%w: read preface: %w", errConnRejected, err)
	}
	if head[1] != prefaceVersion {
		return connectionHeader{}, fmt.Errorf("%w: preface version %d (known: %d)",
			errConnRejected, head[1], prefaceVersion)
	}
	hello := connectionHeader{kind: head[0]}
	for _, field := range []*string{&hello.clusterID, &hello.fromID, &hello.toID} {
		var size [1]byte
		if _, err := io.ReadFull(r, size[:]); err != nil {
			return connectionHeader{}, fmt.Errorf("%w: read preface: %w", errConnRejected, err)
		}
		text := make([]byte, size[0])
		if _, err := io.ReadFull(r, text); err != nil {
			return connectionHeader{}, fmt.Errorf("%w: read preface: %w", errConnRejected, err)
		}
		*field = string(text)
	}
	return hello, nil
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
	wantID := ""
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
