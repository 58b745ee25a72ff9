package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeNetwork connects clients and servers with pipes, so that both can run in a synctest bubble. A frozen node accepts
// connections but never responds.
type fakeNetwork struct {
	mu     sync.Mutex
	nodes  map[string]chan net.Conn
	frozen map[string]bool
	conns  map[string][]net.Conn
}

// disconnect closes all connections to a node and freezes it.
func (n *fakeNetwork) disconnect(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frozen[address] = true
	for _, conn := range n.conns[address] {
		conn.Close()
	}
}

func (n *fakeNetwork) dial(ctx context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	accept, frozen := n.nodes[address], n.frozen[address]
	n.mu.Unlock()
	clientConn, serverConn := net.Pipe()
	if frozen {
		context.AfterFunc(ctx, func() { serverConn.Close() })
		// Discard all data, as the kernel accepts data for a stopped process.
		go func() {
			for b := make([]byte, 4096); ; {
				if _, err := serverConn.Read(b); err != nil {
					return
				}
			}
		}()
		return clientConn, nil
	}
	select {
	case accept <- serverConn:
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns[address] = append(n.conns[address], clientConn)
		return clientConn, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}
func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.closed) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }

// runWithFakeNetwork runs test in a synctest bubble with two servers, a:1 and b:1, that serve the same node.
func runWithFakeNetwork(
	t *testing.T, newNode func() *apitest.Node, test func(*testing.T, *fakeNetwork, *apitest.Node, *client.Client),
) {
	synctest.Test(t, func(t *testing.T) {
		node := newNode()
		fakeNet := &fakeNetwork{
			nodes: map[string]chan net.Conn{}, frozen: map[string]bool{}, conns: map[string][]net.Conn{},
		}
		ctx, stop := context.WithCancel(t.Context())
		var served sync.WaitGroup
		for _, addr := range []string{"a:1", "b:1"} {
			s, err := server.New(server.Config{Node: node, Backups: hangingBackups{}})
			if err != nil {
				t.Fatal(err)
			}
			ln := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
			fakeNet.nodes[addr] = ln.conns
			served.Go(func() {
				if err := s.Serve(ctx, ln, server.OriginNetwork); err != nil {
					t.Errorf("serve: %v", err)
				}
			})
		}
		addrs, err := client.ParseAddrs("a:1,b:1")
		if err != nil {
			t.Fatal(err)
		}
		c, err := client.New(client.Config{Addrs: addrs, Dial: fakeNet.dial})
		if err != nil {
			t.Fatal(err)
		}
		test(t, fakeNet, node, c)
		c.Close()
		stop()
		served.Wait()
	})
}

func newNodeWithRun() *apitest.Node {
	n := apitest.New()
	n.AddJob("j", nil)
	n.AddRun("j", n.Now(), "m")
	n.StartTarget(1, 0)
	return n
}

const runID = "j_1795417500"

// A command that prints nothing for hours is followed to its end. The server's deadlines for short responses must not
// cut it off, and reconnecting must not lose or duplicate output.
func TestOutputFollowsIdleCommand(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, _ *fakeNetwork, n *apitest.Node, c *client.Client) {
		var got bytes.Buffer
		done := make(chan error, 1)
		go func() { done <- c.Output(t.Context(), runID, "m", 0, true, &got) }()
		var want bytes.Buffer
		for _, silence := range []time.Duration{
			time.Second, 29 * time.Second, 31 * time.Second, 3 * time.Hour, 0, time.Minute,
		} {
			time.Sleep(silence)
			n.AppendOutput(1, 0, []byte(silence.String()+"\n"))
			want.WriteString(silence.String() + "\n")
		}
		time.Sleep(25 * time.Minute)
		n.FinishTarget(1, 0, model.OK, 0)
		if err := <-done; err != nil || got.String() != want.String() {
			t.Errorf("got %q, want %q, error %v", &got, &want, err)
		}
	})
}

// The server's deadlines apply only to short responses. A stream may be idle for hours and still end normally, which
// matters for clients that don't reconnect.
func TestServerKeepsIdleStreamsOpen(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, fakeNet *fakeNetwork, n *apitest.Node, _ *client.Client) {
		tr := &http.Transport{DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return fakeNet.dial(ctx, network, "a:1")
		}}
		defer tr.CloseIdleConnections()
		resp, err := (&http.Client{Transport: tr}).Get(
			"http://a:1/api/v1/runs/" + runID + "/machines/m/output?format=raw&follow=true")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		n.AppendOutput(1, 0, []byte("a"))
		time.AfterFunc(3*time.Hour, func() { n.FinishTarget(1, 0, model.OK, 0) })
		got, err := io.ReadAll(resp.Body)
		if err != nil || string(got) != "a" || resp.Trailer.Get("X-Saltpeter-Output-Final") != "true" {
			t.Errorf("got %q, trailer %v, error %v, want \"a\" and a final trailer", got, resp.Trailer, err)
		}
	})
}

// A node that accepts connections but never responds delays a call by ten seconds, and does not make it fail.
func TestClientFailsOverFromFrozenNode(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, fakeNet *fakeNetwork, n *apitest.Node, c *client.Client) {
		fakeNet.frozen["a:1"] = true
		before := time.Now()
		if _, err := c.Status(t.Context()); err != nil {
			t.Errorf("status: %v", err)
		}
		if elapsed := time.Since(before); elapsed < 9*time.Second || elapsed > 12*time.Second {
			t.Errorf("failed over after %v, want 9s to 12s", elapsed)
		}
		before = time.Now()
		if _, err := c.Status(t.Context()); err != nil || time.Since(before) > time.Second {
			t.Errorf("second Status returned after %v, error %v, want success within 1s", time.Since(before), err)
		}
		fakeNet.frozen["b:1"] = true
		c.Close()
		_, err := c.Start(t.Context(), client.Start{Job: "j"})
		if model.CodeOf(err) != model.CodeTimeout || len(n.Actors()) != 0 {
			t.Errorf("Start on frozen nodes = %v, want CodeTimeout and no write", err)
		}
	})
}

// hangingBackups writes the beginning of a backup and then blocks.
type hangingBackups struct{ server.Backups }

func (hangingBackups) Save(ctx context.Context, w io.Writer, _ api.SaveOptions) error {
	if _, err := w.Write(make([]byte, 100_000)); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// A node that freezes before the first byte delays the backup by seconds, and one that freezes later makes it fail. A
// nightly backup must never hang forever.
func TestSaveSnapshotTimesOutOnFrozenNode(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, fakeNet *fakeNetwork, _ *apitest.Node, c *client.Client) {
		fakeNet.frozen["a:1"] = true
		start := time.Now()
		err := c.SaveSnapshot(t.Context(), io.Discard, false, false)
		if model.CodeOf(err) != model.CodeUnavailable || time.Since(start) > 2*time.Minute {
			t.Errorf("error = %v after %v, want CodeUnavailable within 2m", err, time.Since(start))
		}
	})
}

func TestWaitRunOutlastsResponseTimeout(t *testing.T) {
	runWithFakeNetwork(t, newNodeWithRun, func(t *testing.T, _ *fakeNetwork, n *apitest.Node, c *client.Client) {
		_, tag, err := c.WaitRun(t.Context(), runID, "", 30*time.Second)
		if err != nil || tag == "" {
			t.Fatal(tag, err)
		}
		before := time.Now()
		_, same, err := c.WaitRun(t.Context(), runID, tag, 30*time.Second)
		if err != nil || same != tag || time.Since(before) != 30*time.Second {
			t.Errorf("unchanged run: error %v after %v, want the same tag after 30s", err, time.Since(before))
		}
		time.AfterFunc(20*time.Second, func() { n.FinishTarget(1, 0, model.OK, 0) })
		a, changed, err := c.WaitRun(t.Context(), runID, tag, 30*time.Second)
		if err != nil || changed == tag || a.Value.State != "ok" {
			t.Errorf("changed run = %+v, %v, want state ok and a new tag", a.Value, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if _, _, err := c.WaitRun(ctx, runID, changed, 30*time.Second); !errors.Is(err, context.Canceled) {
			t.Errorf("WaitRun error = %v, want context.Canceled", err)
		}
	})
}

// A request in progress still gets its response after the server starts to shut down.
func TestShutdownLetsRequestsFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &slowNode{Node: newNodeWithRun()}
		s, err := server.New(server.Config{Node: n})
		if err != nil {
			t.Fatal(err)
		}
		ln := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		fakeNet := &fakeNetwork{nodes: map[string]chan net.Conn{"a:80": ln.conns}, conns: map[string][]net.Conn{}}
		ctx, stop := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- s.Serve(ctx, ln, server.OriginNetwork) }()
		tr := &http.Transport{DialContext: fakeNet.dial}
		time.AfterFunc(time.Second, stop)
		resp, err := (&http.Client{Transport: tr}).Get("http://a/api/v1/jobs")
		if err != nil || resp.StatusCode != 200 {
			t.Errorf("in-flight request = %v, %v, want status 200", resp, err)
		} else {
			resp.Body.Close()
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
		tr.CloseIdleConnections()
	})
}

// slowNode delays strongly consistent reads by three seconds.
type slowNode struct{ *apitest.Node }

func (s *slowNode) Read(ctx context.Context, stale bool) (summary.View, error) {
	if !stale {
		time.Sleep(3 * time.Second)
	}
	return s.Node.Read(ctx, stale)
}
