package keys

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

const (
	wrapperServerNameSuffix = ".wrappers.saltpeter"
	nodeServerNameSuffix    = ".nodes.saltpeter"
	// Each leaf certificate contains a URI of the form <uriScheme>://<role>/<id>, such as saltpeter://server/<node id>.
	uriScheme   = "saltpeter"
	roleServer  = "server"
	roleGateway = "gateway"
)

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

// issueTLSCert issues a leaf certificate for the given role ("server" or "gateway") and id. The chain includes the CA's
// certificate, because some clients know only the hash of the CA's key (a Pin).
func (a certAuthority) issueTLSCert(role, id string, dnsNames []string) (tls.Certificate, error) {
	chain, key, err := a.issueLeafCert(&x509.Certificate{
		Subject:     pkix.Name{CommonName: id},
		DNSNames:    dnsNames,
		URIs:        []*url.URL{{Scheme: uriScheme, Host: role, Path: "/" + id}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return tls.Certificate{}, err
	}
	leaf, err := x509.ParseCertificate(chain[0])
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("parse certificate: %w", err)
	}
	return tls.Certificate{Certificate: chain, PrivateKey: key, Leaf: leaf}, nil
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
			if err == nil && wantID != "" && id != wantID {
				err = fmt.Errorf("%w: node %q answered, %q was dialed", ErrPeer, id, wantID)
			}
			return err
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

// idFromCert returns the ID from a leaf certificate's URI, which has the form saltpeter://ROLE/ID. It fails unless the
// URI has the given role.
func idFromCert(leaf *x509.Certificate, role string) (string, error) {
	if leaf.IsCA || len(leaf.URIs) != 1 {
		return "", fmt.Errorf("%w: the certificate does not identify a node", ErrPeer)
	}
	uri := leaf.URIs[0]
	id := strings.TrimPrefix(uri.Path, "/")
	if uri.Scheme != uriScheme || uri.Host != role || id == "" {
		return "", fmt.Errorf("%w: %s does not have the role %q", ErrPeer, uri, role)
	}
	return id, nil
}

// GatewayServerTLS issues the gateway's certificates, and returns the TLS configuration for the port that wrappers
// dial. The configuration presents the certificate that matches the client's server name (see Pin.ServerName), or the
// newest key's certificate if none matches.
func (r *Keyring) GatewayServerTLS() (*tls.Config, error) {
	certs := make(map[string]*tls.Certificate, len(r.sets))
	var newest *tls.Certificate
	for _, ks := range r.sets {
		name := Pin(ks.gatewayCA.spkiHash()).ServerName()
		cert, err := ks.gatewayCA.issueTLSCert(roleGateway, "gateway", []string{name})
		if err != nil {
			return nil, fmt.Errorf("mint gateway certificate: %w", err)
		}
		certs[name] = &cert
		if newest == nil {
			newest = &cert
		}
	}
	return &tls.Config{
		MinVersion:       tls.VersionTLS13,
		CurvePreferences: wrapperKeyExchanges(),
		NextProtos:       []string{"http/1.1"}, // WebSocket connections are upgraded from HTTP/1.1
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if cert, ok := certs[strings.ToLower(hello.ServerName)]; ok {
				return cert, nil
			}
			return newest, nil
		},
	}, nil
}

// wrapperKeyExchanges returns the TLS key exchanges for wrapper connections. It omits the ML-KEM hybrid, which makes a
// handshake 50% more expensive (see BenchmarkWrapperHandshake). The cost matters because thousands of wrappers connect
// at once after a failover, and each handshake delays a start.
func wrapperKeyExchanges() []tls.CurveID { return []tls.CurveID{tls.X25519, tls.CurveP256} }

// PinnedClientTLS returns the TLS configuration that a wrapper uses to dial a gateway. It accepts only a gateway
// certificate signed by the CA that matches pin, regardless of host name and dates.
func PinnedClientTLS(pin Pin) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		ServerName:         pin.ServerName(),
		CurvePreferences:   wrapperKeyExchanges(),
		NextProtos:         []string{"http/1.1"},
		InsecureSkipVerify: true, // VerifyConnection checks the pin; names and dates don't matter
		VerifyConnection:   func(cs tls.ConnectionState) error { return verifyPinnedGatewayCert(cs, pin) },
	}
}

func verifyPinnedGatewayCert(cs tls.ConnectionState, pin Pin) error {
	if len(cs.PeerCertificates) < 2 {
		return fmt.Errorf("%w: the authority's certificate was not sent", ErrPeer)
	}
	leaf := cs.PeerCertificates[0]
	for _, ca := range cs.PeerCertificates[1:] {
		if sha256.Sum256(ca.RawSubjectPublicKeyInfo) != pin {
			continue
		}
		if err := leaf.CheckSignatureFrom(ca); err != nil {
			return fmt.Errorf("%w: %w", ErrPeer, err)
		}
		_, err := idFromCert(leaf, roleGateway)
		return err
	}
	return fmt.Errorf("%w: no authority has the pin %s", ErrPeer, pin)
}
