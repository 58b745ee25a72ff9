package cluster

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"time"
)

// A connection between nodes starts with a mutual TLS handshake, which proves both node IDs. The dialing node then
// sends a header, which error messages call the preface:
//
//	kind (1 byte) | version (1 byte) | cluster ID | sender's node ID | receiver's node ID
//
// Each ID is one length byte followed by the text. The accepting node sends no reply. It closes the connection if it
// rejects the header.
//
// Only tests run without TLS (p.tls is nil). Node IDs are then not verified.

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
	// headerVersion is the version of the connection header's format.
	headerVersion = 1
	// maxHeaderIDBytes is the longest ID that fits in a connection header, which stores each length in one byte.
	maxHeaderIDBytes = 255
)

// connectionHeader is the first message on a connection between nodes. The dialing node sends it to state the kind of
// connection, its cluster, and both node IDs.
type connectionHeader struct {
	kind                    byte
	clusterID, fromID, toID string // toID is empty if the dialing node knows only the address
}

// clientHandshake authenticates a dialed connection and sends its header, within the handshake timeout.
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

	header := connectionHeader{kind: kind, clusterID: p.clusterID, fromID: p.selfID, toID: wantID}
	if _, err := conn.Write(header.encode()); err != nil {
		return nil, fmt.Errorf("write preface: %w", err)
	}
	if !stop() { // ctx has already ended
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

// checkConnectionHeader returns an error if this node must reject a connection with the given header. certID is the
// node ID in the peer's TLS certificate.
//
// If the header shows that a cluster member dialed this node by ID, the method also sets the reachedByPeer flag.
func (p *peerPortMux) checkConnectionHeader(header connectionHeader, certID string) error {
	switch {
	case header.kind != connKindRaft && header.kind != connKindLink && header.kind != connKindJoin:
		return fmt.Errorf("%w: unknown connection type %q", errConnRejected, header.kind)
	case header.kind != connKindJoin && header.clusterID != p.clusterID:
		return fmt.Errorf("%w: it belongs to cluster %q", errConnRejected, header.clusterID)
	case header.toID != anyNodeID && header.toID != p.selfID:
		return fmt.Errorf("%w: it dialed node %q", errConnRejected, header.toID)
	case p.tls != nil && header.fromID != certID:
		return fmt.Errorf("%w: it claims to be node %q, but its certificate is for %q",
			errConnRejected, header.fromID, certID)
	}

	accepted := p.acceptsPeer(header.fromID)
	// A member that dials this node by ID proves that this process is not running on a copied data directory. From now
	// on, this node may request votes (see address_change.go).
	if accepted && header.toID == p.selfID {
		p.addrState.reachedByPeer.Store(true)
	}

	switch {
	case header.kind == connKindJoin:
		// The leader checks join requests, so that it can explain a rejection.
		return nil
	case !accepted:
		return fmt.Errorf("%w: node %q is not a member", errConnRejected, header.fromID)
	case header.kind == connKindRaft && p.addrState.raftBlockedReason() != "":
		return fmt.Errorf("%w: %w", errConnRejected, errAddressUnconfirmed)
	}
	return nil
}

func (h connectionHeader) encode() []byte {
	out := []byte{h.kind, headerVersion}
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
	if version != headerVersion {
		return connectionHeader{}, fmt.Errorf("%w: preface version %d (known: %d)",
			errConnRejected, version, headerVersion)
	}

	header := connectionHeader{kind: kind}
	for _, field := range []*string{&header.clusterID, &header.fromID, &header.toID} {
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
	return header, nil
}
