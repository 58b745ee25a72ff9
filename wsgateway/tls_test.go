package wsgateway

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"testing"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/wire"
)

// keyringTokens verifies start tokens with a keyring, as a real node does.
type keyringTokens struct{ ring *keys.Keyring }

func (r keyringTokens) Verify(_ context.Context, launch model.LaunchID, token string) error {
	return r.ring.VerifyStartToken(token, 1, clusterID, launch.String())
}

// tlsGateway is a gateway on loopback that is configured like a real node's, with a wrapper CA derived from the cluster
// key, real start tokens, and machine keys.
type tlsGateway struct {
	gateway *Gateway
	ring    *keys.Keyring
	addr    string
}

func startTLSGateway(t testing.TB, leader Leader, configure func(*Config)) *tlsGateway {
	t.Helper()
	ring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	conf, err := ring.GatewayServerTLS()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gw := &tlsGateway{ring: ring, addr: ln.Addr().String()}
	keysOf := func(machine string) []ed25519.PublicKey { return ring.MachineKeys(clusterID, machine) }
	cfg := Config{
		Cluster:       clusterID,
		Node:          "n1",
		TLS:           conf,
		Leader:        leader,
		Tokens:        keyringTokens{ring},
		Identity:      LocalMachineKeys(keysOf),
		LeaderContact: noLeaderContact,
		// These tests run in real time, and none of them is about a timeout.
		Limits: Limits{
			HandshakeTimeout: await.Limit, HelloTimeout: await.Limit, IdleTimeout: await.Limit,
			WriteTimeout: await.Limit, CloseTimeout: await.Limit,
			RequestTimeout: await.Limit, ReportTimeout: await.Limit,
		},
	}
	if configure != nil {
		configure(&cfg)
	}
	gw.gateway = New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- gw.gateway.Serve(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return gw
}

// tlsClient is a testClient with the TLS exporter value that binds a proof to its connection.
type tlsClient struct {
	*testClient
	exporter []byte
}

func dialTLS(t testing.TB, addr string, conf *tls.Config) (*tlsClient, error) {
	t.Helper()
	var exporter []byte
	hc := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialTLSContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			c, err := (&tls.Dialer{Config: conf}).DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			state := c.(*tls.Conn).ConnectionState()
			exporter, err = state.ExportKeyingMaterial(wire.ExporterLabel, nil, 32)
			return c, err
		},
	}}
	ws, err := dialWS(t.Context(), "wss://"+addr, hc)
	if err != nil {
		return nil, err
	}
	c := &testClient{t: t, ws: ws, inbox: make(chan *wire.Message, 4096)}
	t.Cleanup(c.disconnect)
	go c.readLoop()
	c.challenge = c.expectMessage(wire.TypeChallenge)
	return &tlsClient{testClient: c, exporter: exporter}, nil
}

// newFileKeyHello returns a hello whose proof is key's signature over c's challenge and the given exporter value.
func (gw *tlsGateway) newFileKeyHello(c *tlsClient, key ed25519.PrivateKey, exporter []byte) *wire.Message {
	m := newHello(testLaunch, "web-1", "a")
	m.Token = gw.ring.StartToken(1, clusterID, m.Launch)
	transcript := wire.HandshakeTranscript(clusterID, m.Launch, m.Machine, m.Nonce, c.challenge.Challenge, exporter)
	m.Proof = &wire.IdentityProof{Kind: wire.ProofFileKey, Signature: ed25519.Sign(key, transcript)}
	return m
}

func TestTLSAuthentication(t *testing.T) {
	gw := startTLSGateway(t, newFakeLeaderWithTarget(t), nil)
	key, _ := gw.ring.MachineKey("", clusterID, "web-1")
	dial := func() *tlsClient {
		t.Helper()
		c, err := dialTLS(t, gw.addr, keys.PinnedClientTLS(gw.ring.GatewayCAPin()))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c := dial()
	other := dial()
	c.send(gw.newFileKeyHello(c, key, other.exporter)) // a proof relayed from another connection
	c.expectMessage(wire.TypeRefused)
	other.send(gw.newFileKeyHello(other, key, other.exporter))
	other.expectMessage(wire.TypeRuns)
	other.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
	other.expectMessage(wire.TypeGrant)
	other.sendOutput(1, "over TLS")
	other.expectAck(2)

	forged := dial()
	m := gw.newFileKeyHello(forged, key, forged.exporter)
	m.Token = gw.ring.StartToken(2, clusterID, m.Launch) // a token from another epoch
	forged.send(m)
	forged.expectMessage(wire.TypeRefused)

	otherRing, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dialTLS(t, gw.addr, keys.PinnedClientTLS(otherRing.GatewayCAPin())); !errors.Is(err, keys.ErrPeer) {
		t.Fatalf("dial with another cluster's pin = %v, want ErrPeer", err)
	}
}
