package wsgateway

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// benchLeader is a fake Leader that creates a run for every hello, grants every start, and commits every report after a
// fixed delay.
type benchLeader struct {
	delay time.Duration
	runs  atomic.Uint64
	calls atomic.Uint64

	mu   sync.Mutex
	next map[model.TargetRef]uint64
}

func newBenchLeader(delay time.Duration) *benchLeader {
	return &benchLeader{delay: delay, next: map[model.TargetRef]uint64{}}
}

func (l *benchLeader) Hello(context.Context, model.WrapperInfo) ([]model.LaunchedRun, error) {
	return []model.LaunchedRun{
		{Ref: model.TargetRef{Run: l.runs.Add(1)}, Run: "job_1", Job: "job", State: model.Launched},
	}, nil
}

func (l *benchLeader) Start(_ context.Context, req model.GrantRequest) (model.GrantResponse, error) {
	return model.GrantResponse{
		Granted: true, Spec: &model.CommandSpec{Ref: req.Ref, Run: "job_1", Job: "job", Command: "true"},
	}, nil
}

func (l *benchLeader) Resume(context.Context, model.ResumeRequest) (model.ResumeResponse, error) {
	return model.ResumeResponse{Unknown: true}, nil
}

func (l *benchLeader) Report(_ context.Context, reports []model.Report) ([]model.ReportResponse, error) {
	l.calls.Add(1)
	if l.delay > 0 {
		time.Sleep(l.delay)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	responses := make([]model.ReportResponse, len(reports))
	for i := range reports {
		r := &reports[i]
		next := max(l.next[r.Ref], 1)
		for j := range r.Updates {
			if hasSequenceNumber(r.Updates[j].Kind) && r.Updates[j].Seq == next {
				next = nextSeqAfterUpdate(&r.Updates[j])
			}
		}
		l.next[r.Ref] = next
		responses[i] = model.ReportResponse{Ref: r.Ref, NextSeq: next, Started: true}
	}
	return responses, nil
}

func (l *benchLeader) ReportLockRefusal(context.Context, model.LockRefusal) error        { return nil }
func (l *benchLeader) ConfirmRunning(context.Context, []model.TargetRef) error           { return nil }
func (l *benchLeader) ReportHeartbeats(context.Context, []model.TargetRef) error         { return nil }
func (l *benchLeader) Verify(context.Context, string, *wire.IdentityProof, []byte) error { return nil }

const benchWindow = 16

var benchLine = make([]byte, 200)

// BenchmarkAckedUpdates measures how many 200-byte updates per second the gateway acknowledges. It uses 1,000 sessions
// with a window of 16 over loopback, without TLS. The "bare" baseline echoes the same messages with the same library
// and window.
func BenchmarkAckedUpdates(b *testing.B) {
	const sessions = 1000
	b.Run("gateway", func(b *testing.B) {
		leader := newBenchLeader(time.Millisecond)
		addr := serveTCP(b, leader)
		conns := dialAll(b, addr, sessions, func(c *testClient) { c.obtainGrant() })
		runUpdateBenchmark(b, conns, func(m *wire.Message) uint64 { return m.NextSeq })
		b.ReportMetric(float64(b.N)/float64(leader.calls.Load()), "words/call")
	})
	b.Run("bare", func(b *testing.B) {
		addr := serveEcho(b)
		conns := dialAll(b, addr, sessions, func(*testClient) {})
		runUpdateBenchmark(b, conns, nil)
	})
}

func serveTCP(b *testing.B, leader Leader) string {
	b.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	g := New(Config{
		Cluster:       clusterID,
		Leader:        leader,
		Tokens:        fakeTokens{},
		Identity:      TrustAllVerifier{},
		LeaderContact: noLeaderContact,
		Limits:        Limits{SessionsPerMachine: 1 << 20, Rate: 1e9, Burst: 1e9},
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- g.Serve(ctx, ln) }()
	b.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			b.Error(err)
		}
	})
	return ln.Addr().String()
}

func serveEcho(b *testing.B) string {
	b.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(handleBareEcho), ReadHeaderTimeout: time.Second}
	done := make(chan struct{})
	go func() { _ = srv.Serve(ln); close(done) }()
	b.Cleanup(func() { _ = srv.Close(); <-done })
	return ln.Addr().String()
}

// handleBareEcho is the baseline: an echo handler written as in the WebSocket library's documentation.
func handleBareEcho(w http.ResponseWriter, r *http.Request) {
	ws, err := websocket.Accept(w, r, nil)
	if err != nil {
		return
	}
	defer ws.CloseNow()
	ws.SetReadLimit(wire.MaxBytesToGateway)
	ctx := context.Background()
	for {
		kind, msg, err := ws.Read(ctx)
		if err != nil || ws.Write(ctx, kind, msg) != nil {
			return
		}
	}
}

func dialAll(b *testing.B, addr string, sessions int, setup func(*testClient)) []*testClient {
	b.Helper()
	clients := make([]*testClient, sessions)
	for i := range clients {
		ws, err := dialWS(b.Context(), "ws://"+addr, http.DefaultClient)
		if err != nil {
			b.Fatal(err)
		}
		clients[i] = &testClient{t: b, ws: ws}
		b.Cleanup(clients[i].disconnect)
		setup(clients[i])
	}
	return clients
}

// obtainGrant runs the protocol from the challenge to the grant. It reads synchronously, so the client needs no reader
// goroutine.
func (c *testClient) obtainGrant() {
	for _, m := range []*wire.Message{nil, newHello(testLaunch, "web-1", "a"), {Type: wire.TypeStart, RequestNum: 1}} {
		if m != nil {
			c.send(m)
		}
		if _, err := c.readMessage(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// runUpdateBenchmark sends a total of b.N updates from all clients and waits for the responses. acked extracts the next
// sequence number from an ack. If acked is nil, each update is expected to get one response.
func runUpdateBenchmark(b *testing.B, clients []*testClient, acked func(*wire.Message) uint64) {
	b.Helper()
	b.ReportAllocs()
	b.ResetTimer()
	var wg sync.WaitGroup
	for i, c := range clients {
		n := uint64(b.N / len(clients))
		if i < b.N%len(clients) {
			n++
		}
		wg.Go(func() {
			if err := c.sendUpdates(n, acked); err != nil {
				b.Error(err)
			}
		})
	}
	wg.Wait()
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "words/s")
}

func (c *testClient) sendUpdates(n uint64, acked func(*wire.Message) uint64) error {
	sent, done := uint64(0), uint64(0)
	var buf []byte
	for done < n {
		for sent < n && sent < done+benchWindow {
			sent++
			buf = wire.AppendFrame(buf[:0], &wire.Frame{
				Kind: wire.FrameOutput, Seq: sent, AtMillis: 5, Data: benchLine,
			})
			if err := c.ws.Write(context.Background(), websocket.MessageBinary, buf); err != nil {
				return err
			}
		}
		_, r, err := c.ws.Reader(context.Background())
		if err != nil {
			return err
		}
		if acked == nil {
			if _, err := io.Copy(io.Discard, r); err != nil {
				return err
			}
			done++
			continue
		}
		b, err := io.ReadAll(r)
		if err != nil {
			return err
		}
		m, err := wire.Decode(b)
		if err != nil {
			return err
		}
		if m.Type != wire.TypeAck {
			return fmt.Errorf("got %+v", m)
		}
		done = max(done, acked(m)-1)
	}
	return nil
}
