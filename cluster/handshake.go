package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"time"
)

// The kinds of connection between nodes. The kind is the first byte of the connection header.
const (
	// connKindRaft marks a connection that carries Raft's own messages.
	connKindRaft = 'R'
	// connKindLink marks a link, the long-lived connection that carries one node's requests to another.
	connKindLink = 'F'
	// connKindJoin marks a connection that carries a single JoinRequest and its response.
	connKindJoin = 'J'
)

const (
	// prefaceVersion is the version of the connection header's format.
	prefaceVersion = 1
	// maxHeaderIDBytes is the longest ID that fits in a connection header, which stores each length in one byte.
	maxHeaderIDBytes = 255
)

// connectionHeader is the first message on a connection between nodes. The dialing node sends it to state the kind of
// connection, its cluster, and both node IDs.
type connectionHeader struct {
	kind                    byte
	clusterID, fromID, toID string // toID is empty if the dialing node knows only the address
}

func (p *peerPortMux) clientHandshake(
	ctx context.Context, tracked *trackedConn, kind byte, wantID string,
) (net.Conn, error) {
	if err := tracked.SetDeadline(time.Now().Add(p.timings.Handshake)); err != nil {
		return nil, err
	}
	// If ctx ends, interrupt the handshake by moving the deadline into the past.
	longAgo := time.Unix(1, 0)
	stop := context.AfterFunc(ctx, func() { _ = tracked.SetDeadline(longAgo) })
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

// serverHandshake authenticates an accepted connection and reads its header, within the handshake timeout.
func (p *peerPortMux) serverHandshake(ctx context.Context, tracked *trackedConn) (net.Conn, connectionHeader, error) {
	if err := tracked.SetDeadline(time.Now().Add(p.timings.Handshake)); err != nil {
		return nil, connectionHeader{}, err
	}

	var conn net.Conn = tracked
	certID := ""
	if p.tls != nil {
		tlsConn := tls.Server(tracked, p.tls.Server())
		err := tlsConn.HandshakeContext(ctx)
		if err == nil {
			certID, err = p.tls.PeerID(tlsConn.ConnectionState())
		}
		if err != nil {
			return nil, connectionHeader{}, fmt.Errorf("%w: %w", errConnRejected, err)
		}
		conn = tlsConn
	}

	header, err := readConnectionHeader(conn)
	if err != nil {
		return nil, connectionHeader{}, err
	}
	if err := p.checkConnectionHeader(header, certID); err != nil {
		return nil, connectionHeader{}, err
	}
	return conn, header, conn.SetDeadline(time.Time{})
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
	case hello.toID != anyNodeID && hello.toID != p.selfID:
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

func (h connectionHeader) encode() []byte {
	out := []byte{h.kind, prefaceVersion}
	for _, id := range []string{h.clusterID, h.fromID, h.toID} {
		size := min(len(id), maxHeaderIDBytes)
		out = append(out, byte(size))
		out = append(out, id[:size]...)
	}
	return out
}

func readConnectionHeader(r io.Reader) (connectionHeader, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return connectionHeader{}, fmt.Errorf("%w: read preface: %w", errConnRejected, err)
	}
	kind, version := head[0], head[1]
	if version != prefaceVersion {
		return connectionHeader{}, fmt.Errorf("%w: preface version %d (known: %d)",
			errConnRejected, version, prefaceVersion)
	}

	hello := connectionHeader{kind: kind}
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
