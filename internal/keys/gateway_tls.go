package keys

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"strings"
)

// wrapperServerNameSuffix ends the TLS server name that a wrapper sends when it dials a gateway.
const wrapperServerNameSuffix = ".wrappers.saltpeter"

// Pin identifies the CA that a client trusts to sign gateway certificates. It is the SHA-256 of the CA's public key
// (SPKI).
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

// ServerName returns the TLS server name (SNI) that a client sends to select a gateway certificate from the pinned CA.
// It consists of 40 hex digits derived from the pin, and a suffix that does not exist in DNS.
func (p Pin) ServerName() string {
	sum := sha256.Sum256(append([]byte("saltpeter sni v1 "), p[:]...))
	return hex.EncodeToString(sum[:20]) + wrapperServerNameSuffix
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

// wrapperKeyExchanges returns the TLS key exchanges for wrapper connections. It omits the ML-KEM hybrid, which makes a
// handshake 50% more expensive (see BenchmarkWrapperHandshake). The cost matters because thousands of wrappers connect
// at once after a failover, and each handshake delays a start.
func wrapperKeyExchanges() []tls.CurveID { return []tls.CurveID{tls.X25519, tls.CurveP256} }
