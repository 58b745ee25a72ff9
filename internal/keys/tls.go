package keys

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// This file sets up TLS between nodes. While the cluster key is being replaced, two nodes may have different lists of
// keys. A node therefore has one certificate for each key, and presents one that its peer can verify. The client lists
// its key IDs in the TLS server name, and the server lists its certificate authorities (CAs) in the handshake.
//
// The validity dates of certificates are ignored, because wrong clocks are more common than stale keys.

// nodeServerNameSuffix is the suffix of the TLS server name that a node sends when it dials another node.
const nodeServerNameSuffix = ".nodes.saltpeter"

// ErrPeer means that the peer's certificate was rejected. The error of the failed TLS handshake wraps it.
var ErrPeer = errors.New("certificate refused")

// ErrOtherKey means that a peer's certificate was not issued under any of this node's cluster keys. It wraps ErrPeer.
var ErrOtherKey = fmt.Errorf("%w: not issued under any key in this node's key file", ErrPeer)

// NodeTLS provides a node's configuration for mutual TLS with other nodes. It accepts any peer that has a node
// certificate issued under one of the cluster's keys. The caller must still check that the peer is a cluster member.
type NodeTLS struct {
	keyring *Keyring
	certs   []tls.Certificate // certs[i] belongs to keyring.secrets[i]; the newest key comes first
}

// NodeTLS issues certificates for the node nodeID, one for each key in the keyring.
func (r *Keyring) NodeTLS(nodeID string) (*NodeTLS, error) {
	if nodeID == "" || strings.ContainsAny(nodeID, "/?#%") {
		return nil, fmt.Errorf("mint node certificate: id %q is empty or has one of / ? # %%", nodeID)
	}
	n := &NodeTLS{keyring: r}
	for _, derived := range r.secrets {
		// roleServer marks a node, whether it dials or accepts. The certificate needs no DNS names.
		cert, err := derived.nodeCA.issueTLSCert(roleServer, nodeID, nil)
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

// certForServerName picks the certificate that this node presents to a client. The client encodes the IDs of its
// cluster keys in the TLS server name. The node picks the certificate for the newest key that both sides have. If they
// have no key in common, it uses its own newest key.
func (n *NodeTLS) certForServerName(serverName string) *tls.Certificate {
	clientKeyIDs := strings.Split(strings.TrimSuffix(serverName, nodeServerNameSuffix), ".")
	for i, derived := range n.keyring.secrets {
		if slices.Contains(clientKeyIDs, derived.id) {
			return &n.certs[i]
		}
	}
	return &n.certs[0]
}

// certForCAs picks the certificate that this node presents to a server. The subjects argument lists the CAs that the
// server accepts. The newest certificate from one of those CAs is preferred, and the fallback is the node's newest
// certificate.
func (n *NodeTLS) certForCAs(subjects [][]byte) *tls.Certificate {
	for i, derived := range n.keyring.secrets {
		isOurCA := func(subject []byte) bool { return string(subject) == string(derived.nodeCA.cert.RawSubject) }
		if slices.ContainsFunc(subjects, isOurCA) {
			return &n.certs[i]
		}
	}
	return &n.certs[0]
}

// nodeServerName returns the TLS server name that this node sends when it dials another. The name lists the IDs of this
// node's cluster keys, so that the other node can pick a key that both have.
func (r *Keyring) nodeServerName() string {
	var ids []string
	for _, derived := range r.secrets {
		ids = append(ids, derived.id)
	}
	return strings.Join(ids, ".") + nodeServerNameSuffix
}

func (r *Keyring) nodeCAPool() *x509.CertPool {
	pool := x509.NewCertPool()
	for _, derived := range r.secrets {
		pool.AddCert(derived.nodeCA.cert)
	}
	return pool
}

// verifyPeer checks that the peer has a node certificate issued under one of the keyring's keys. It returns the
// peer's node ID.
func (r *Keyring) verifyPeer(cs tls.ConnectionState) (string, error) {
	if len(cs.PeerCertificates) == 0 {
		return "", fmt.Errorf("%w: none was sent", ErrPeer)
	}
	leaf := cs.PeerCertificates[0]
	for _, derived := range r.secrets {
		if leaf.CheckSignatureFrom(derived.nodeCA.cert) == nil {
			return idFromCert(leaf, roleServer)
		}
	}
	return "", ErrOtherKey
}
