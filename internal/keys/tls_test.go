package keys

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// runHandshake runs a TLS handshake, and returns the connection state and error of both sides.
func runHandshake(
	t testing.TB, server, client *tls.Config,
) (serverState, clientState tls.ConnectionState, serverErr, clientErr error) {
	t.Helper()
	a, b := bufferedPipe(t)
	serverConn, clientConn := tls.Server(a, server), tls.Client(b, client)
	done := make(chan error, 1)
	go func() {
		err := serverConn.Handshake()
		if err != nil {
			a.Close()
		}
		done <- err
	}()
	clientErr = clientConn.Handshake()
	if clientErr == nil {
		// In TLS 1.3, the client learns that its certificate was rejected only after its handshake has completed.
		go serverConn.Write([]byte("x"))
		_, clientErr = clientConn.Read(make([]byte, 1))
	}
	b.Close()
	serverErr = <-done
	serverState, clientState = serverConn.ConnectionState(), clientConn.ConnectionState()
	a.Close()
	return serverState, clientState, serverErr, clientErr
}

// bufferedPipe returns both ends of a buffered connection. net.Pipe would deadlock if both sides sent an alert at the
// same time.
func bufferedPipe(t testing.TB) (a, b net.Conn) {
	t.Helper()
	network := vnet.New(1)
	l, err := network.Host("a").Listen(1)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if b, err = network.Host("b").Dial(t.Context(), "a:1"); err == nil {
		a, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	return a, b
}

func mustNodeTLS(t testing.TB, r *Keyring, id string) *NodeTLS {
	t.Helper()
	n, err := r.NodeTLS(id)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestNodeHandshakeIdentifiesPeers(t *testing.T) {
	r := mustKeyring(t, testKey(1))
	a, b := mustNodeTLS(t, r, "a"), mustNodeTLS(t, r, "b")
	serverState, clientState, serverErr, clientErr := runHandshake(t, a.Server(), b.Client("a"))
	if serverErr != nil || clientErr != nil {
		t.Fatal(serverErr, clientErr)
	}
	if id, err := a.PeerID(serverState); err != nil || id != "b" {
		t.Errorf("peer ID on the server = %q, %v, want \"b\"", id, err)
	}
	if id, err := b.PeerID(clientState); err != nil || id != "a" {
		t.Errorf("peer ID on the client = %q, %v, want \"a\"", id, err)
	}
}

func TestNodeHandshakeRejectsInvalidCertificates(t *testing.T) {
	r := mustKeyring(t, testKey(1))
	a, b := mustNodeTLS(t, r, "a"), mustNodeTLS(t, r, "b")
	otherKeyNode := mustNodeTLS(t, mustKeyring(t, testKey(2)), "b")
	derived := r.secrets[0]
	clientWithCert := func(a certAuthority, role string) *tls.Config {
		cert, err := a.issueTLSCert(role, "b", nil)
		if err != nil {
			t.Fatal(err)
		}
		cfg := b.Client("a")
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		return cfg
	}
	noCert := b.Client("a")
	noCert.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &tls.Certificate{}, nil
	}
	authorityItself := b.Client("a")
	authorityItself.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return &tls.Certificate{Certificate: [][]byte{derived.nodeCA.cert.Raw}, PrivateKey: derived.nodeCA.key}, nil
	}
	tests := map[string]*tls.Config{
		"another key":              otherKeyNode.Client("a"),
		"no certificate":           noCert,
		"a gateway's certificate":  clientWithCert(derived.gatewayCA, roleGateway),
		"server role, wrapper CA":  clientWithCert(derived.gatewayCA, roleServer),
		"node CA, another role":    clientWithCert(derived.nodeCA, "agent"),
		"the authority itself":     authorityItself,
		"the client wants another": b.Client("c"),
	}
	for name, client := range tests {
		t.Run(name, func(t *testing.T) {
			_, _, serverErr, clientErr := runHandshake(t, a.Server(), client)
			if serverErr == nil && clientErr == nil {
				t.Fatal("the handshake succeeded on both sides, want an error")
			}
			if name == "the client wants another" && !errors.Is(clientErr, ErrPeer) {
				t.Fatalf("client: %v, want ErrPeer", clientErr)
			}
		})
	}
}

func TestNodeHandshakeDuringKeyRotation(t *testing.T) {
	old := mustKeyring(t, testKey(1))
	both := mustKeyring(t, testKey(2), testKey(1))
	next := mustKeyring(t, testKey(2))
	tests := map[string]struct {
		server, client *Keyring
		ok             bool
	}{
		"old to both":  {both, old, true},
		"both to old":  {old, both, true},
		"both to both": {both, both, true},
		"both to new":  {next, both, true},
		"new to both":  {both, next, true},
		"old to new":   {next, old, false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			_, _, serverErr, clientErr := runHandshake(t, mustNodeTLS(t, tt.server, "a").Server(),
				mustNodeTLS(t, tt.client, "b").Client("a"))
			if ok := serverErr == nil && clientErr == nil; ok != tt.ok {
				t.Fatalf("unexpected handshake result: server error %v, client error %v", serverErr, clientErr)
			}
		})
	}
}

func TestNodeTLSRejectsInvalidIDs(t *testing.T) {
	r := mustKeyring(t, testKey(1))
	for _, id := range []string{"", "a/b", "a?b", "a#b", "a%62"} {
		if _, err := r.NodeTLS(id); err == nil {
			t.Errorf("NodeTLS(%q) succeeded, want an error", id)
		}
	}
}

func TestPinnedClientVerifiesPin(t *testing.T) {
	old := mustKeyring(t, testKey(1))
	both := mustKeyring(t, testKey(2), testKey(1))
	next := mustKeyring(t, testKey(2))
	tests := map[string]struct {
		gateway *Keyring
		pin     Pin
		ok      bool
	}{
		"own key":              {old, old.GatewayCAPin(), true},
		"older of two":         {both, old.GatewayCAPin(), true},
		"newer of two":         {both, next.GatewayCAPin(), true},
		"key that is not here": {next, old.GatewayCAPin(), false},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			server, err := tt.gateway.GatewayServerTLS()
			if err != nil {
				t.Fatal(err)
			}
			_, _, _, clientErr := runHandshake(t, server, PinnedClientTLS(tt.pin))
			if (tt.ok && clientErr != nil) || (!tt.ok && !errors.Is(clientErr, ErrPeer)) {
				t.Fatalf("client: %v, want ok = %v", clientErr, tt.ok)
			}
		})
	}
}

// Anyone can include the pinned CA's certificate in a chain. The client must accept only a gateway leaf that this CA
// signed.
func TestPinnedClientRejectsForgedChains(t *testing.T) {
	mine, theirs := mustKeyring(t, testKey(1)), mustKeyring(t, testKey(2))
	forge := func(chain [][]byte, cert tls.Certificate) *tls.Config {
		return &tls.Config{Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: cert.PrivateKey}}}
	}
	foreign, err := theirs.secrets[0].gatewayCA.issueTLSCert(roleGateway, "gateway", nil)
	if err != nil {
		t.Fatal(err)
	}
	agent, err := mine.secrets[0].gatewayCA.issueTLSCert("agent", "x", nil)
	if err != nil {
		t.Fatal(err)
	}
	ca := mine.secrets[0].gatewayCA.cert
	if sha256.Sum256(ca.RawSubjectPublicKeyInfo) != mine.GatewayCAPin() {
		t.Fatal("the pin is not the hash of the CA's public key")
	}
	for name, server := range map[string]*tls.Config{
		"foreign leaf":    forge([][]byte{foreign.Certificate[0], ca.Raw}, foreign),
		"another role":    forge([][]byte{agent.Certificate[0], ca.Raw}, agent),
		"leaf alone":      forge([][]byte{agent.Certificate[0]}, agent),
		"authority first": forge([][]byte{ca.Raw, ca.Raw}, tls.Certificate{PrivateKey: mine.secrets[0].gatewayCA.key}),
	} {
		t.Run(name, func(t *testing.T) {
			_, _, _, clientErr := runHandshake(t, server, PinnedClientTLS(mine.GatewayCAPin()))
			if !errors.Is(clientErr, ErrPeer) {
				t.Fatalf("client: %v, want ErrPeer", clientErr)
			}
		})
	}
}

// Other TLS software checks the validity dates, so they must cover any plausible clock.
func TestCertificateValidityPeriod(t *testing.T) {
	n := mustNodeTLS(t, mustKeyring(t, testKey(1)), "a")
	leaf, err := x509.ParseCertificate(n.certs[0].Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	if leaf.NotBefore.Year() > 2000 || leaf.NotAfter.Year() < 9999 {
		t.Fatalf("valid from %v to %v, want from 2000 or earlier to 9999", leaf.NotBefore, leaf.NotAfter)
	}
}

func BenchmarkWrapperHandshake(b *testing.B) {
	r, err := NewKeyring(testKey(1))
	if err != nil {
		b.Fatal(err)
	}
	server, err := r.GatewayServerTLS()
	if err != nil {
		b.Fatal(err)
	}
	client := PinnedClientTLS(r.GatewayCAPin())
	for b.Loop() {
		if _, _, serverErr, clientErr := runHandshake(b, server, client); serverErr != nil || clientErr != nil {
			b.Fatal(serverErr, clientErr)
		}
	}
}
