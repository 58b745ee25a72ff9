package keys

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// nodeServerNameSuffix ends the TLS server name that one node sends when it dials another.
const nodeServerNameSuffix = ".nodes.saltpeter"

// ErrPeer means that this side rejected the peer's certificate. The TLS handshake error wraps it.
var ErrPeer = errors.New("certificate refused")

// ErrOtherKey means that a peer's certificate does not derive from any key in this keyring. It wraps ErrPeer.
var ErrOtherKey = fmt.Errorf("%w: not issued under any key in this node's key file", ErrPeer)

// NodeTLS provides a node's configuration for mutual TLS with other nodes. Each node presents a certificate that
// contains its node ID and the role "server". A peer is accepted if its certificate has that role and comes from the
// cluster's node CA. The caller must still check that the peer is a cluster member.
type NodeTLS struct {
	keyring *Keyring
	certs   []tls.Certificate // one per key, in the keyring's order
}

// NodeTLS issues certificates for the node nodeID, one for each key in the keyring.
func (r *Keyring) NodeTLS(nodeID string) (*NodeTLS, error) {
	if nodeID == "" || strings.ContainsAny(nodeID, "/?#%") {
		return nil, fmt.Errorf("mint node certificate: id %q is empty or has one of / ? # %%", nodeID)
	}
	n := &NodeTLS{keyring: r}
	for _, ks := range r.sets {
		cert, err := ks.nodeCA.issueTLSCert(roleServer, nodeID, nil)
		if err != nil {
			return nil, fmt.Errorf("mint node certificate: %w", err)
		}
		n.certs = append(n.certs, cert)
	}
	return n, nil
}

// Server returns the TLS configuration for accepted connections. It requires the client to present a node certificate.
func (n *NodeTLS) Server() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		ClientAuth:             tls.RequireAnyClientCert, // verified by VerifyConnection, ignoring dates
		ClientCAs:              n.keyring.nodeCAPool(),   // only advertises the accepted CAs to the client
		SessionTicketsDisabled: true,
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return n.certForServerName(hello.ServerName), nil
		},
		VerifyConnection: func(cs tls.ConnectionState) error {
			_, err := n.keyring.verifyPeer(cs)
			return err
		},
	}
}

// Client returns the TLS configuration for dialing a node. If wantID is not empty, only the node with that ID is
// accepted.
func (n *NodeTLS) Client(wantID string) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         n.keyring.nodeServerName(),
		InsecureSkipVerify: true, // VerifyConnection checks the role, ID and CA, ignoring dates
		GetClientCertificate: func(req *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return n.certForCAs(req.AcceptableCAs), nil
		},
		VerifyConnection: func(cs tls.ConnectionState) error {
			id, err := n.keyring.verifyPeer(cs)
			if err != nil {
				return err
			}
			if wantID != "" && id != wantID {
				return fmt.Errorf("%w: node %q answered, %q was dialed", ErrPeer, id, wantID)
			}
			return nil
		},
	}
}

// PeerID returns the node ID of the peer on a connection whose handshake is complete.
func (n *NodeTLS) PeerID(cs tls.ConnectionState) (string, error) { return n.keyring.verifyPeer(cs) }

// certForServerName picks this node's certificate for a client, which lists the IDs of its cluster keys in serverName.
// It uses the newest key that both sides have, or this node's newest key if they share none.
func (n *NodeTLS) certForServerName(serverName string) *tls.Certificate {
	clientKeyIDs := strings.Split(strings.TrimSuffix(serverName, nodeServerNameSuffix), ".")
	for i, ks := range n.keyring.sets {
		if slices.Contains(clientKeyIDs, ks.id) {
			return &n.certs[i]
		}
	}
	return &n.certs[0]
}

// certForCAs picks this node's client certificate. The node has one certificate for each cluster key, and subjects
// lists the CAs that the server accepts. It returns the newest accepted certificate, and falls back to the newest
// overall.
func (n *NodeTLS) certForCAs(subjects [][]byte) *tls.Certificate {
	for i, ks := range n.keyring.sets {
		isOurCA := func(subject []byte) bool { return string(subject) == string(ks.nodeCA.cert.RawSubject) }
		if slices.ContainsFunc(subjects, isOurCA) {
			return &n.certs[i]
		}
	}
	return &n.certs[0]
}

// nodeServerName returns the TLS server name that a dialing node sends. It lists the IDs of the node's keys, so that
// two nodes can find a common key during a rotation.
func (r *Keyring) nodeServerName() string {
	var ids []string
	for _, ks := range r.sets {
		ids = append(ids, ks.id)
	}
	return strings.Join(ids, ".") + nodeServerNameSuffix
}

func (r *Keyring) nodeCAPool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, ks := range r.sets {
		pool.AddCert(ks.nodeCA.cert)
	}
	return pool
}

// verifyPeer verifies the peer's certificate against the node CAs of all keys, and returns the peer's node ID.
func (r *Keyring) verifyPeer(cs tls.ConnectionState) (string, error) {
	if len(cs.PeerCertificates) == 0 {
		return "", fmt.Errorf("%w: none was sent", ErrPeer)
	}
	leaf := cs.PeerCertificates[0]
	for _, ks := range r.sets {
		if leaf.CheckSignatureFrom(ks.nodeCA.cert) == nil {
			return idFromCert(leaf, roleServer)
		}
	}
	return "", ErrOtherKey
}
