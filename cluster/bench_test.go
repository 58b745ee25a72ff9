package cluster

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// noopFSM is a state machine that ignores its commands.
type noopFSM struct{ testFSM }

func (*noopFSM) Apply(log *raft.Log) any {
	cmds, err := entry.SplitCommands(log.Data)
	if err != nil {
		return err
	}
	return make([]any, len(cmds))
}

// BenchmarkPropose measures the throughput of 200-byte commands on a single voter with a real disk, with 1, 16 and 256
// callers that each wait for their result. It compares Propose with plain raft.Apply, which writes one entry per
// command.
func BenchmarkPropose(b *testing.B) {
	methods := []struct {
		name string
		do   func(n *Node, cmd []byte) error
	}{
		{"propose", func(n *Node, cmd []byte) error {
			_, err := n.Propose(context.Background(), Normal, cmd)
			return err
		}},
		{"bare", func(n *Node, cmd []byte) error {
			return n.raft.Apply(entry.AppendCommand(nil, cmd), 0).Error()
		}},
	}
	for _, callers := range []int{1, 16, 256} {
		for _, method := range methods {
			b.Run(fmt.Sprintf("%s/callers=%d", method.name, callers), func(b *testing.B) {
				node, _, err := openDiskNode(b, b.TempDir(),
					func(c *Config) { c.FSM = &noopFSM{}; c.Timings = Timings{} })
				if err != nil {
					b.Fatal(err)
				}
				defer runNode(b, node)()
				runConcurrentBenchmark(b, callers, func() error { return method.do(node, make([]byte, 200)) })
			})
		}
	}
}

// runConcurrentBenchmark calls do b.N times in total from the given number of goroutines, and reports the rate and
// latency.
func runConcurrentBenchmark(b *testing.B, callers int, do func() error) {
	var remaining atomic.Int64
	remaining.Store(int64(b.N))
	latencies := make([][]time.Duration, callers)
	var group sync.WaitGroup
	b.ResetTimer()
	for i := range callers {
		group.Go(func() {
			for remaining.Add(-1) >= 0 {
				start := time.Now()
				if err := do(); err != nil {
					b.Error(err)
					return
				}
				latencies[i] = append(latencies[i], time.Since(start))
			}
		})
	}
	group.Wait()
	b.StopTimer()
	all := slices.Sorted(slices.Values(slices.Concat(latencies...)))
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "commands/s")
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-µs")
}

// BenchmarkCall measures round trips over a link on a real socket without TLS, to a handler that returns immediately.
func BenchmarkCall(b *testing.B) {
	for _, callers := range []int{1, 256} {
		for _, size := range []int{100, 64 << 10} {
			b.Run(fmt.Sprintf("callers=%d/bytes=%d", callers, size), func(b *testing.B) {
				listener, err := net.Listen("tcp", "127.0.0.1:0")
				if err != nil {
					b.Fatal(err)
				}
				ctx, cancel := context.WithCancel(context.Background())
				var group sync.WaitGroup
				defer group.Wait()
				defer cancel()
				group.Go(func() {
					conn, err := listener.Accept()
					if err != nil {
						return
					}
					if _, err := readConnectionHeader(conn); err == nil {
						servePeerLink(ctx, conn, time.Minute,
							func(context.Context, *frame) ([]byte, error) { return nil, nil })
					}
					conn.Close()
				})
				var dialer net.Dialer
				p := &peerPortMux{
					selfID:   "b",
					timings:  Timings{}.withDefaults(),
					conns:    map[*trackedConn]bool{},
					closed:   make(chan struct{}),
					listener: listener,
					dial: func(ctx context.Context, addr string) (net.Conn, error) {
						return dialer.DialContext(ctx, "tcp", addr)
					},
				}
				defer p.close()
				l := newPeerLink(Member{ID: "a", Addr: listener.Addr().String()}, p)
				group.Go(func() { l.run(ctx) })
				payload := make([]byte, size)
				b.SetBytes(int64(size))
				runConcurrentBenchmark(b, callers, func() error {
					_, err := l.roundTrip(ctx, frameCall, Normal, 0, payload)
					return err
				})
			})
		}
	}
}
