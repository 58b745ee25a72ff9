package keys

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"strings"
)

// This file sets up TLS between wrappers and gateways. A wrapper does not have the cluster key, so it can't derive the
// certificate authority (CA). It is started with a hash of the CA's public key instead, called the pin. The gateway
// sends the CA's certificate along with its own, and the wrapper checks it against the pin.

// wrapperServerNameSuffix is the suffix of the TLS server name that a wrapper sends when it dials a gateway.
const wrapperServerNameSuffix = ".wrappers.saltpeter"

// Pin identifies the certificate authority that a wrapper trusts to sign gateway certificates. It is the SHA-256 of the
// authority's public key.
type Pin [sha256.Size]byte

// String returns the pin as 64 hex digits, the form in which it is passed to a wrapper.
func (p Pin) String() string { return hex.EncodeToString(p[:]) }

// ParsePin parses the output of Pin.String.
func ParsePin(s string) (Pin, error) {
	var p Pin
	if len(s) != hex.EncodedLen(len(p)) {
		return p, fmt.Errorf("parse pin: %d characters, a pin has %d", len(s), hex.EncodedLen(len(p)))
	}
	if _, err := hex.Decode(p[:], []byte(s)); err != nil {
		return p, fmt.Errorf("parse pin: %w", err)
	}
	return p, nil
}

// ServerName returns the TLS server name (SNI) that a wrapper sends, so that the gateway can pick the certificate that
// matches p. The name is 40 hex digits derived from p, plus a suffix that does not exist in DNS.
func (p Pin) ServerName() string {
	sum := sha256.Sum256(append([]byte("saltpeter sni v1 "), p[:]...))
	return hex.EncodeToString(sum[:20]) + wrapperServerNameSuffix
}

// GatewayServerTLS returns the TLS configuration for the port that wrappers dial. It issues one gateway certificate for
// each cluster key.
func (r *Keyring) GatewayServerTLS() (*tls.Config, error) {
	certs := make(map[string]*tls.Certificate, len(r.secrets))
	var newest *tls.Certificate
	for _, derived := range r.secrets { // newest key first
		name := Pin(derived.gatewayCA.spkiHash()).ServerName()
		cert, err := derived.gatewayCA.issueTLSCert(roleGateway, "gateway", []string{name})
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
			// The wrapper's server name says which CA it trusts (see Pin.ServerName).
			if cert, ok := certs[strings.ToLower(hello.ServerName)]; ok {
				return cert, nil
			}
			return newest, nil
		},
	}, nil
}

// PinnedClientTLS returns the TLS configuration that a wrapper uses to dial a gateway. The configuration trusts only
// one CA. The pin argument is the hash of that CA's public key. Host names and dates are not checked.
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

// verifyPinnedGatewayCert checks that the peer has a gateway certificate signed by the pinned CA.
func verifyPinnedGatewayCert(cs tls.ConnectionState, pin Pin) error {
	if len(cs.PeerCertificates) < 2 {
		return fmt.Errorf("%w: the authority's certificate was not sent", ErrPeer)
	}

	// The gateway sends its own certificate first, and then the CA's.
	leaf := cs.PeerCertificates[0]
	for _, ca := range cs.PeerCertificates[1:] {
		if sha256.Sum256(ca.RawSubjectPublicKeyInfo) != pin {
			continue
		}
		if err := leaf.CheckSignatureFrom(ca); err != nil {
			return fmt.Errorf("%w: %w", ErrPeer, err)
		}
		_, err := idFromCert(leaf, roleGateway) // fails unless the certificate has the gateway role
		return err
	}
	return fmt.Errorf("%w: no authority has the pin %s", ErrPeer, pin)
}

// wrapperKeyExchanges returns the TLS key exchanges for wrapper connections. It omits post-quantum ML-KEM, which makes
// a handshake 50% more expensive (see BenchmarkWrapperHandshake). That would delay jobs after a failover, when
// thousands of wrappers connect at once.
func wrapperKeyExchanges() []tls.CurveID { return []tls.CurveID{tls.X25519, tls.CurveP256} }
