package wrapper

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/wire"
)

// testGateway serves a fakeNode over real TLS and WebSocket connections.
type testGateway struct {
	url       string
	keyring   *keys.Keyring
	node      *fakeNode
	exporters chan []byte
	wg        sync.WaitGroup
}

func newTestGateway(t testing.TB, state *fakeState) *testGateway {
	t.Helper()
	keyring, err := keys.NewKeyring(keys.Generate())
	if err != nil {
		t.Fatal(err)
	}
	config, err := keyring.GatewayServerTLS()
	if err != nil {
		t.Fatal(err)
	}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	gateway := &testGateway{
		url:       "wss://" + ln.Addr().String(),
		keyring:   keyring,
		node:      &fakeNode{state: state},
		exporters: make(chan []byte, 100),
	}
	srv := &http.Server{Handler: http.HandlerFunc(gateway.serve)}
	go srv.Serve(ln)
	t.Cleanup(func() { srv.Close(); gateway.node.closeLinks(); gateway.wg.Wait() })
	return gateway
}

func (g *testGateway) serve(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != wire.Path {
		http.NotFound(w, r)
		return
	}
	exporter, err := r.TLS.ExportKeyingMaterial(wire.ExporterLabel, nil, tlsExporterSize)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	g.exporters <- exporter
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	conn.SetReadLimit(wire.MaxBytesToGateway)
	g.wg.Add(1)
	defer g.wg.Done()
	defer conn.CloseNow()
	l, err := fakeNet{"": g.node}.Dial(context.Background(), "")
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer l.Close()
	go func() {
		defer conn.CloseNow()
		for {
			msg, err := l.Recv(ctx)
			if err != nil {
				return
			}
			b, err := wire.Encode(msg)
			if err != nil || conn.Write(ctx, websocket.MessageText, b) != nil {
				return
			}
		}
	}()
	for {
		kind, b, err := conn.Read(ctx)
		if err != nil {
			return
		}
		var item any = b
		if kind == websocket.MessageText {
			if item, err = wire.Decode(b); err != nil {
				return
			}
		}
		if l.(*fakeLink).sendToNode(ctx, item) != nil {
			return
		}
	}
}

func TestWebSocketLink(t *testing.T) {
	gateway := newTestGateway(t, newFakeState(defaultSpec()))
	l, err := newDialer(gateway.keyring.GatewayCAPin()).Dial(t.Context(), gateway.url+wire.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if got, want := string(l.ChannelBinding()), string(<-gateway.exporters); got != want ||
		len(got) != tlsExporterSize {
		t.Errorf("TLS exporters = %x and %x, want them equal and of tlsExporterSize", got, want)
	}
	msg, err := l.Recv(t.Context())
	if err != nil || msg.Type != wire.TypeChallenge {
		t.Fatalf("first message = %+v, %v, want a challenge", msg, err)
	}
	if err := l.Send(t.Context(), &wire.Message{Type: wire.TypeHello, Nonce: make([]byte, 32)}); err != nil {
		t.Fatal(err)
	}
	if msg, err = l.Recv(t.Context()); err != nil || msg.Type != wire.TypeRuns {
		t.Fatalf("response = %+v, %v, want a runs message", msg, err)
	}
}

func TestDialRejectsWrongPin(t *testing.T) {
	gateway := newTestGateway(t, newFakeState(defaultSpec()))
	if _, err := newDialer(keys.Pin{1}).Dial(t.Context(), gateway.url+wire.Path); !errors.Is(err, keys.ErrPeer) {
		t.Errorf("got %v, want ErrPeer", err)
	}
}

// The context of a dial must not apply to the connection, because dialFirstUsable cancels it as soon as one dial
// succeeds.
func TestLinkOutlivesDialContext(t *testing.T) {
	gateway := newTestGateway(t, newFakeState(defaultSpec()))
	ctx, cancel := context.WithCancel(t.Context())
	conn, err := dialFirstUsable(ctx, newDialer(gateway.keyring.GatewayCAPin()), []string{gateway.url + wire.Path},
		dialStagger, func(msg *wire.Message) error { return validateChallenge(msg, testCluster) })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.link.Close()
	cancel()
	if err := conn.link.Send(t.Context(), &wire.Message{Type: wire.TypeBeat, BeatNum: 1}); err != nil {
		t.Fatal(err)
	}
	if msg, err := conn.link.Recv(t.Context()); err != nil || msg.BeatNum != 1 {
		t.Errorf("Recv = %+v, %v, want a message with N = 1", msg, err)
	}
}

func TestDialFirstUsable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := newFakeState(defaultSpec())
		net := fakeNet{
			"silent": {state: state, paused: true},
			"down":   {state: state, down: true},
			"old":    {state: state, leaderAge: 20 * time.Second},
			"good":   {state: state, leaderAge: time.Second},
			"never":  {state: state, leaderAge: -time.Second},
		}
		defer func() {
			for _, node := range net {
				node.closeLinks()
			}
		}()
		anyChallenge := func(msg *wire.Message) error { return validateChallenge(msg, testCluster) }
		connected := &Session{opts: &Options{Cluster: testCluster}, current: &gatewayLink{}}
		withLeader := connected.challengeValidator()
		tests := []struct {
			urls     string
			validate func(*wire.Message) error
			winner   string
			after    time.Duration
		}{
			{"good", anyChallenge, "good", 0},
			{"silent good", anyChallenge, "good", dialStagger},
			{"silent silent good", anyChallenge, "good", 2 * dialStagger},
			{"down good", anyChallenge, "good", 0},
			{"old good", anyChallenge, "old", 0},
			{"old never good", withLeader, "good", 0},
			{"old never", withLeader, "", 0},
			{"silent", anyChallenge, "", dialTimeout},
			{"silent down", anyChallenge, "", dialTimeout},
		}
		for _, tt := range tests {
			start := time.Now()
			conn, err := dialFirstUsable(t.Context(), net, strings.Fields(tt.urls), dialStagger, tt.validate)
			if conn.url != tt.winner || (err != nil) != (tt.winner == "") ||
				(err != nil && !errors.Is(err, errNoUsableGateway)) {
				t.Errorf("%s: connected to %q, %v, want the case's winner or errNoUsableGateway",
					tt.urls, conn.url, err)
			}
			if elapsed := time.Since(start); elapsed != tt.after {
				t.Errorf("%s: took %v, want %v", tt.urls, elapsed, tt.after)
			}
			if conn.link != nil {
				conn.link.Close()
			}
		}
	})
}

func TestValidateChallenge(t *testing.T) {
	good := wire.Message{Type: wire.TypeChallenge, Versions: []int{2, 1}, Cluster: testCluster}
	other := good
	old := good
	beat := good
	other.Cluster = "x"
	old.Versions = []int{2}
	beat.Type = wire.TypeBeat
	if err := validateChallenge(&good, testCluster); err != nil {
		t.Error(err)
	}
	for _, msg := range []*wire.Message{&other, &old, &beat} {
		if validateChallenge(msg, testCluster) == nil {
			t.Errorf("challenge %+v was accepted, want an error", msg)
		}
	}
}

func TestDialBackoff(t *testing.T) {
	for n := range 2 * longOutageAttempts {
		low, high := time.Duration(0), 200*time.Millisecond
		if n > 0 {
			high = min(250*time.Millisecond<<min(n, 10), 5*time.Second)
			low = high / 2
		}
		if n > longOutageAttempts {
			low, high = 15*time.Second, 30*time.Second
		}
		if d := dialBackoff(n); d < low || d >= high {
			t.Errorf("dialBackoff(%d) = %v, want %v to %v", n, d, low, high)
		}
	}
}

func writeEd25519Key(t testing.TB, dir string) (path string, public ed25519.PublicKey) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(dir, "machine.pem")
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, public
}

func TestParseOptions(t *testing.T) {
	pin := strings.Repeat("ab", 32)
	good := []string{
		"--id", "20261123000000000000", "--machine", "m1", "--cluster", testCluster,
		"--urls", "wss://a:8889, wss://b:8889/x", "--token", "-t", "--pin", pin,
	}
	opts, err := ParseOptions(append(good, "--state", "rel"))
	if err != nil {
		t.Fatal(err)
	}
	if strings.Join(opts.URLs, " ") != "wss://a:8889/v1/wrapper wss://b:8889/x" || opts.Token != "-t" ||
		!filepath.IsAbs(opts.StateDir) || opts.LockDir != opts.StateDir || opts.StartWindow != time.Minute {
		t.Errorf("options = %+v, want the values from the arguments", opts)
	}
	opts, err = ParseOptions(good)
	if err != nil || opts.LockDir != "/tmp" || !strings.HasSuffix(opts.StateDir, "/sp_wrapper/"+testCluster+"/m1") {
		t.Errorf("defaults = %+v, %v, want lock dir /tmp and a state dir per cluster and machine", opts, err)
	}
	for _, bad := range [][]string{
		{"--id", "1"},
		{"--machine", ""},
		{"--urls", "ws://a"},
		{"--urls", ""},
		{"--pin", "ab"},
		{"--window", "0s"},
		{"--identity", "magic"},
		{"--identity", "ed25519-file", "--key", "/no/such"},
		{"--identity", "salt-key"},
		{"--nonsense"},
		{"surplus"},
	} {
		if _, err := ParseOptions(append(append([]string{}, good...), bad...)); err == nil {
			t.Errorf("arguments %v were accepted, want an error", bad)
		}
	}
}
