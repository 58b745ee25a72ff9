package wsgateway

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/wire"
)

// pipeListener is an in-memory net.Listener.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (p *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipeListener) Close() error   { p.once.Do(func() { close(p.closed) }); return nil }
func (p *pipeListener) Addr() net.Addr { return &net.UnixAddr{Name: "pipes", Net: "pipe"} }

func (p *pipeListener) dial(ctx context.Context) (net.Conn, error) {
	clientEnd, serverEnd := net.Pipe()
	select {
	case p.conns <- serverEnd:
		return clientEnd, nil
	case <-p.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type fakeTokens struct{}

var errBadToken = errors.New("bad token")

func (fakeTokens) Verify(_ context.Context, launch model.LaunchID, token string) error {
	if token != "token of "+launch.String() {
		return errBadToken
	}
	return nil
}

const clusterID = "0b7e5c1e-5d5c-4f0e-9a37-1c2f6d1f0a11"

// testGateway is a running Gateway on an in-memory listener.
type testGateway struct {
	t       testing.TB
	gateway *Gateway
	ln      *pipeListener
	stop    func() error
}

// startGateway starts a gateway that uses leader and stops it when the test ends. configure may be nil.
func startGateway(t testing.TB, leader Leader, configure func(*Config)) *testGateway {
	t.Helper()
	cfg := Config{
		Cluster:       clusterID,
		Node:          "n1",
		Leader:        &checkingLeader{Leader: leader, t: t, inFlight: map[model.TargetRef]int{}},
		Tokens:        fakeTokens{},
		Identity:      TrustAllVerifier{},
		LeaderContact: func() (time.Duration, bool) { return 42 * time.Millisecond, true },
	}
	if configure != nil {
		configure(&cfg)
	}
	gw := &testGateway{t: t, gateway: New(cfg), ln: newPipeListener()}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- gw.gateway.Serve(ctx, gw.ln) }()
	gw.stop = sync.OnceValue(func() error {
		cancel()
		return <-done
	})
	t.Cleanup(func() {
		if err := gw.stop(); err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return gw
}

// testClient is the wrapper's end of a session.
type testClient struct {
	t         testing.TB
	ws        *websocket.Conn
	inbox     chan *wire.Message
	readErr   error // valid once inbox is closed
	challenge *wire.Message
}

func (gw *testGateway) tryDial() (*testClient, error) {
	c, err := gw.tryDialWithoutReader()
	if err == nil {
		go c.readLoop()
	}
	return c, err
}

// tryDialWithoutReader connects a client that has no reader goroutine. It reads only when readMessage is called.
func (gw *testGateway) tryDialWithoutReader() (*testClient, error) {
	hc := &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return gw.ln.dial(ctx) },
	}}
	ws, err := dialWS(context.Background(), "ws://gateway", hc)
	if err != nil {
		return nil, err
	}
	return &testClient{t: gw.t, ws: ws, inbox: make(chan *wire.Message, 4096)}, nil
}

// mustDial connects a client and reads the challenge.
func (gw *testGateway) mustDial() *testClient {
	gw.t.Helper()
	c, err := gw.tryDial()
	if err != nil {
		gw.t.Fatalf("dial: %v", err)
	}
	gw.t.Cleanup(c.disconnect)
	c.challenge = c.expectMessage(wire.TypeChallenge)
	return c
}

func dialWS(ctx context.Context, base string, hc *http.Client) (*websocket.Conn, error) {
	opts := &websocket.DialOptions{HTTPClient: hc}
	ws, resp, err := websocket.Dial(ctx, base+wire.Path, opts) //nolint:bodyclose // the library closes the body
	if err != nil {
		if resp != nil {
			return nil, fmt.Errorf("status %d: %w", resp.StatusCode, err)
		}
		return nil, err
	}
	ws.SetReadLimit(wire.MaxBytesToWrapper)
	return ws, nil
}

func (c *testClient) readLoop() {
	defer close(c.inbox)
	for {
		m, err := c.readMessage()
		if err != nil {
			c.readErr = err
			return
		}
		c.inbox <- m
	}
}

func (c *testClient) readMessage() (*wire.Message, error) {
	_, b, err := c.ws.Read(context.Background())
	if err != nil {
		return nil, err
	}
	return wire.Decode(b)
}

func (c *testClient) disconnect() { _ = c.ws.CloseNow() }

func (c *testClient) send(m *wire.Message) {
	c.t.Helper()
	b, err := wire.Encode(m)
	if err != nil {
		c.t.Fatal(err)
	}
	if err := c.ws.Write(context.Background(), websocket.MessageText, b); err != nil {
		c.t.Fatalf("send %s: %v", m.Type, err)
	}
}

func (c *testClient) sendFrame(f wire.Frame) {
	c.t.Helper()
	if err := c.ws.Write(context.Background(), websocket.MessageBinary, wire.AppendFrame(nil, &f)); err != nil {
		c.t.Fatalf("send frame %d: %v", f.Seq, err)
	}
}

func (c *testClient) sendOutput(seq uint64, data string) {
	c.t.Helper()
	c.sendFrame(wire.Frame{Kind: wire.FrameOutput, Seq: seq, AtMillis: seq, Data: []byte(data)})
}

// nextMessage returns the next message, or nil if the session was closed.
func (c *testClient) nextMessage() *wire.Message {
	c.t.Helper()
	select {
	case m := <-c.inbox:
		return m
	case <-time.After(5 * time.Minute):
		c.t.Fatal("no message received within 5 minutes")
		return nil
	}
}

func (c *testClient) expectMessage(kind wire.Type) *wire.Message {
	c.t.Helper()
	m := c.nextMessage()
	if m == nil {
		c.t.Fatalf("want %s, session closed: %v", kind, c.readErr)
	}
	if m.Type != kind {
		c.t.Fatalf("want %s, got %+v", kind, m)
	}
	return m
}

// expectAck reads acks until it gets one with the given NextSeq, and returns that ack.
func (c *testClient) expectAck(next uint64) *wire.Message {
	c.t.Helper()
	for {
		m := c.expectMessage(wire.TypeAck)
		if m.NextSeq > next {
			c.t.Fatalf("ack of %d, want %d", m.NextSeq, next)
		}
		if m.NextSeq == next {
			return m
		}
	}
}

// expectNoMessage waits until the synctest bubble is idle and asserts that no message has arrived.
func (c *testClient) expectNoMessage() {
	c.t.Helper()
	synctest.Wait()
	select {
	case m, ok := <-c.inbox:
		if !ok {
			c.t.Fatalf("want nothing, session closed: %v", c.readErr)
		}
		c.t.Fatalf("want nothing, got %+v", m)
	default:
	}
}

// expectClosed discards messages until the gateway closes the session, and asserts the close status.
func (c *testClient) expectClosed(code websocket.StatusCode) {
	c.t.Helper()
	for c.nextMessage() != nil {
	}
	if got := websocket.CloseStatus(c.readErr); got != code {
		c.t.Fatalf("closed with %v (%v), want %v", got, c.readErr, code)
	}
}

var (
	testLaunch = model.LaunchIDAt(time.Date(2026, 11, 23, 12, 0, 0, 0, time.UTC))
	testRef    = model.TargetRef{Run: 7, Target: 3}
)

func secretFor(wrapperName string) []byte {
	b := sha256.Sum256([]byte("secret of " + wrapperName))
	return b[:]
}

func nonceFor(wrapperName string) model.Nonce { return sha256.Sum256(secretFor(wrapperName)) }

func newHello(launch model.LaunchID, machine, wrapperName string) *wire.Message {
	nonce := nonceFor(wrapperName)
	return &wire.Message{
		Type:           wire.TypeHello,
		Version:        wire.Version,
		Launch:         launch.String(),
		Machine:        machine,
		BootID:         "boot",
		Host:           "host",
		WrapperVersion: "test",
		Nonce:          nonce[:],
		Token:          "token of " + launch.String(),
	}
}

func newResume(ref model.TargetRef, wrapperName string) *wire.Message {
	return &wire.Message{Type: wire.TypeResume, RunNum: ref.Run, Target: ref.Target, Secret: secretFor(wrapperName)}
}

// dialWithGrant connects a client, sends hello and start, and returns the client once it holds the grant for testRef.
func (gw *testGateway) dialWithGrant(wrapperName string) *testClient {
	gw.t.Helper()
	c := gw.mustDial()
	c.send(newHello(testLaunch, "web-1", wrapperName))
	c.expectMessage(wire.TypeRuns)
	c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
	c.expectMessage(wire.TypeGrant)
	return c
}

func runInBubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

func noLeaderContact() (time.Duration, bool) { return 0, false }

// mustSignal sends on c, or fails the test after an hour. The timeout is needed because synctest detects no deadlock
// while tickers are running.
func mustSignal(t testing.TB, c chan<- struct{}) {
	t.Helper()
	select {
	case c <- struct{}{}:
	case <-time.After(time.Hour):
		t.Fatal("timed out sending the signal")
	}
}

func waitForSignal(t testing.TB, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(time.Hour):
		t.Fatal("timed out waiting for the signal")
	}
}
