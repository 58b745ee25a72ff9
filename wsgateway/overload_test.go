package wsgateway

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// dialMachines returns a client with a grant for each machine of a new run.
func dialMachines(gw *testGateway, leader *fakeLeader, run uint64, machines uint32) (clients []*testClient) {
	for i := range machines {
		name := fmt.Sprint("m", run, "-", i)
		leader.addTarget(model.TargetRef{Run: run, Target: i}, testLaunch, name)
		c := gw.mustDial()
		c.send(newHello(testLaunch, name, "w"))
		c.expectMessage(wire.TypeRuns)
		c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
		c.expectMessage(wire.TypeGrant)
		clients = append(clients, c)
	}
	return clients
}

func (c *testClient) sendFullFrames(from, to uint64) {
	for seq := from; seq <= to; seq++ {
		c.sendOutput(seq, strings.Repeat("x", frameBytes))
	}
}

func TestLeaderGetsOnlyNewestOfRepeatedRequests(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).mustDial()
		c.send(newHello(testLaunch, "web-1", "w"))
		c.expectMessage(wire.TypeRuns)
		leader.setFault(func(string) (bool, bool) { time.Sleep(5 * time.Second); return true, true })

		for ask := range uint32(10) {
			c.send(&wire.Message{Type: wire.TypeStart, RequestNum: ask + 1})
		}

		first, second := c.expectMessage(wire.TypeGrant), c.expectMessage(wire.TypeGrant)
		if calls := leader.callCount("start"); first.RequestNum != 1 || second.RequestNum != 10 || calls != 2 {
			t.Errorf("%d calls answered requests %d and %d, want 2 for 1 and 10", calls, first.RequestNum,
				second.RequestNum)
		}
	})
}

func TestOtherUpdatesPassBulkOutput(t *testing.T) {
	tests := []struct {
		name  string
		run   uint64
		bytes int
	}{
		{"small output of the same run", 1, 20},
		{"large output of another run", 2, frameBytes},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeader(t)
				gw := startGateway(t, leader, func(c *Config) {
					c.LeaderContact = func() (time.Duration, bool) { return 0, true }
				})
				verbose := dialMachines(gw, leader, 1, 101)
				other := verbose[0]
				if test.run != 1 {
					other = dialMachines(gw, leader, test.run, 1)[0]
				}
				leader.setBeforeCommit(func() { time.Sleep(time.Second) })
				for _, c := range verbose[1:] {
					c.sendFullFrames(1, 2)
				}
				time.Sleep(4500 * time.Millisecond)
				before := leader.callCount("report")

				other.sendOutput(1, strings.Repeat("x", test.bytes))
				other.expectAck(2)

				if batches := leader.callCount("report") - before; batches > 3*maxConcurrentReports {
					t.Errorf("the update waited for %d batches", batches)
				}
				if got := gw.gateway.Backlog(); len(got) != 1 || got[1].UpdateAge < 4*time.Second {
					t.Errorf("backlog = %+v, want only run 1", got)
				}
				// The window grows again for those that are served last, and the order is random.
				hasSmallestWindow := func(c *testClient) bool { return c.expectAck(3).AckWindow == minOutputWindow }
				if !slices.ContainsFunc(verbose[1:], hasSmallestWindow) {
					t.Error("no machine got the smallest window")
				}
			})
		})
	}
}

func TestWindowGrowsWithSmallOutput(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		c := startGateway(t, newFakeLeaderWithTarget(t), nil).dialWithGrant("w")

		var window uint64
		for seq := uint64(1); seq <= maxOutputWindow; seq++ {
			c.sendOutput(seq, "line\n")
			window = c.expectAck(seq + 1).AckWindow
		}

		if window != maxOutputWindow {
			t.Errorf("window = %d, want the largest", window)
		}
	})
}

func TestFullGatewayPostponesOutputAndAnswersHeartbeats(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, func(c *Config) { c.Limits.QueuedBytes = 6 * frameBytes })
		c := gw.dialWithGrant("w")
		leader.setFault(func(string) (bool, bool) { return false, false })

		c.sendFullFrames(1, 8)
		c.send(&wire.Message{Type: wire.TypeResult, Seq: 9})
		c.send(&wire.Message{Type: wire.TypeBeat})
		c.expectMessage(wire.TypeBeat)

		leader.setFault(nil)
		if ack := c.expectAck(5); ack.FinalCommitted || ack.AckWindow != maxOutputWindow {
			t.Errorf("ack = %+v, want the full window, and no result before its output", ack)
		}
		c.send(&wire.Message{Type: wire.TypeBeat})
		if next := c.expectMessage(wire.TypeExpect).NextSeq; next != 5 {
			t.Errorf("the gateway asks for frame %d, want 5", next)
		}
	})
}

func TestChecksOfFleetAreEvenlySpaced(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		gw := startGateway(t, leader, func(cfg *Config) { cfg.Reachability = make(fakeReachRecorder) })
		gw.gateway.SetURLs([]string{"wss://a", "wss://b", "wss://c"})

		for i, c := range dialMachines(gw, leader, 99, 20) {
			c.send(&wire.Message{Type: wire.TypeBeat, CanCheck: true})

			if got := c.expectMessage(wire.TypeCheck).AfterMS; got != int64(i)*checkSpacing.Milliseconds() {
				t.Errorf("check %d is due in %d ms", i, got)
			}
		}
	})
}

// The clients never read, so each handshake then waits for its peer.
func TestFewHandshakesComputeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring, _ := keys.NewKeyring(keys.Generate())
		config, _ := ring.GatewayServerTLS()
		var begun, queued atomic.Int64
		proceed := make(chan struct{})
		paced := paceHandshakes(&tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			begun.Add(1)
			<-proceed
			return config, nil
		}}, func() { queued.Add(1) })
		cores := int64(runtime.GOMAXPROCS(0))

		for range 3 * cores {
			client, server := net.Pipe()
			silence, end := io.Pipe()
			defer end.Close()
			defer server.Close()
			go tls.Client(&firstByteReplayConn{client, silence}, keys.PinnedClientTLS(ring.GatewayCAPin())).Handshake()
			go (&optionalTLSConn{Conn: server, tlsConfig: paced}).detectTLS()
		}
		time.Sleep(time.Second)
		atOnce := begun.Load()
		close(proceed)
		synctest.Wait()

		if atOnce > cores || begun.Load() != 3*cores {
			t.Errorf("%d handshakes computed at once on %d cores, and %d in the end", atOnce, cores, begun.Load())
		}
		if queued.Load() < 2*cores {
			t.Errorf("%d of %d handshakes were reported as queued", queued.Load(), 3*cores)
		}
	})
}
