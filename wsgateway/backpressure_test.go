package wsgateway

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// While there is no leader, the session stays open and its heartbeats are answered. Its updates are committed once
// there is a leader again.
func TestSessionSurvivesLeaderOutage(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		c := gw.dialWithGrant("a")
		leader.setFault(func(string) (bool, bool) { return false, false })
		for seq := uint64(1); seq <= 32; seq++ {
			c.sendOutput(seq, strings.Repeat("x", 32<<10))
		}
		for range 12 {
			time.Sleep(5 * time.Second)
			c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
			c.expectMessage(wire.TypeBeat)
		}
		if s := gw.gateway.Stats(); s.QueuedUpdates != 32 || s.QueuedBytes != 32*(32<<10+updateOverhead) {
			t.Fatalf("stats = %+v, want 32 queued updates of 32 KiB each", s)
		}
		if calls := leader.callCount("report"); calls > 60*2*1000/100+20 {
			t.Fatalf("%d Report calls in a minute, want at most 1220", calls)
		}
		leader.setFault(nil)
		c.expectAck(33)
		if got := leader.targets[testRef].data.Len(); got != 1<<20 {
			t.Fatalf("recorded output has %d bytes, want 1 MiB", got)
		}
		synctest.Wait()
		if s := gw.gateway.Stats(); s.QueuedUpdates != 0 || s.QueuedBytes != 0 ||
			gw.gateway.batcher.readyUpdates.Load() != 0 || gw.gateway.batcher.readyBytes.Load() != 0 {
			t.Fatalf("stats = %+v, want the queue and the batcher empty", s)
		}
	})
}

// The pending updates of a closed session are reported one last time. After that, the wrapper has to resend them.
func TestClosedSessionReportsUpdatesOnce(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		gw := startGateway(t, leader, nil)
		c := gw.dialWithGrant("a")
		release := make(chan struct{})
		leader.setBeforeCommit(func() { <-release })
		c.sendOutput(1, "1")
		time.Sleep(100 * time.Millisecond)
		c.sendOutput(2, "2")
		synctest.Wait()
		c.disconnect()
		synctest.Wait()
		mustSignal(t, release)
		mustSignal(t, release)
		synctest.Wait()
		if got := leader.targets[testRef].data.String(); got != "12" {
			t.Fatalf("recorded output = %q, want \"12\"", got)
		}
		c = gw.mustDial()
		leader.setBeforeCommit(nil)
		c.send(newResume(testRef, "a"))
		if m := c.expectMessage(wire.TypeResumed); m.NextSeq != 3 {
			t.Fatalf("resumed = %+v, want Next 3", m)
		}
		leader.setFault(func(op string) (bool, bool) { return false, false })
		c.sendOutput(3, "3")
		synctest.Wait()
		c.disconnect()
		time.Sleep(time.Second)
		synctest.Wait()
		calls := leader.callCount("report")
		time.Sleep(time.Minute)
		if s := gw.gateway.Stats(); s.QueuedUpdates != 0 || s.QueuedBytes != 0 ||
			leader.callCount("report") != calls {
			t.Fatalf("stats = %+v, want an empty queue and no retries for the closed session", s)
		}
	})
}

func TestBackpressureBlocksOnlyOneSession(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		refs := []model.TargetRef{{Run: 1}, {Run: 2}}
		leader.addTarget(refs[0], testLaunch, "web-1")
		leader.addTarget(refs[1], testLaunch, "web-2")
		gw := startGateway(t, leader, func(c *Config) { c.Limits.SessionUpdates = 10 })
		busy, quiet := gw.mustDial(), gw.mustDial()
		for i, c := range []*testClient{busy, quiet} {
			c.send(newHello(testLaunch, []string{"web-1", "web-2"}[i], "a"))
			c.expectMessage(wire.TypeRuns)
			c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
			c.expectMessage(wire.TypeGrant)
		}
		sendDone := make(chan struct{})
		release := make(chan struct{})
		leader.setBeforeCommit(func() { <-release })
		go func() {
			defer close(sendDone)
			for seq := uint64(1); seq <= 100; seq++ {
				busy.sendOutput(seq, "x")
			}
		}()
		synctest.Wait()
		if s := gw.gateway.Stats(); s.QueuedUpdates != 11 {
			t.Fatalf("stats = %+v, want 11 queued updates", s)
		}
		quiet.sendOutput(1, "x")
		synctest.Wait()
		if s := gw.gateway.Stats(); s.QueuedUpdates != 12 {
			t.Fatalf("stats = %+v, want 12 queued updates, one from the unblocked session", s)
		}
		close(release)
		quiet.expectAck(2)
		busy.expectAck(101)
		<-sendDone
	})
}

func TestBackpressureTimeoutClosesSession(t *testing.T) {
	for name, configure := range map[string]func(*Config){
		"own updates": func(c *Config) { c.Limits.SessionUpdates = 4 },
		"all updates": func(c *Config) { c.Limits.QueuedBytes = 1 }, // raised to maxUpdateSize
	} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				leader := newFakeLeaderWithTarget(t)
				gw := startGateway(t, leader, configure)
				c := gw.dialWithGrant("a")
				leader.setFault(func(string) (bool, bool) { return false, false })
				updates := min(gw.gateway.limits.SessionUpdates, maxUpdateSize/(7<<10)) + 1
				for seq := range uint64(updates) {
					c.sendOutput(seq+1, strings.Repeat("x", 7<<10)) // larger ones would be postponed
				}
				start := time.Now()
				c.expectClosed(websocket.StatusTryAgainLater)
				if elapsed := time.Since(start); elapsed != 90*time.Second {
					t.Fatalf("closed after %v, want 90s", elapsed)
				}
				time.Sleep(time.Second)
				if s := gw.gateway.Stats(); s.QueuedBytes != 0 ||
					!gw.gateway.queueBudget.TryAcquire(gw.gateway.limits.QueuedBytes) {
					t.Fatalf("stats = %+v, want no queued bytes and the queue budget released", s)
				}
			})
		})
	}
}

func TestUpdatesAreRateLimited(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, func(c *Config) { c.Limits.Rate, c.Limits.Burst = 10, 10 }).dialWithGrant("a")
		start := time.Now()
		for seq := uint64(1); seq <= 108; seq++ {
			c.sendOutput(seq, "x")
		}
		c.expectAck(109)
		if elapsed := time.Since(start); elapsed < 10*time.Second || elapsed > 12*time.Second {
			t.Fatalf("108 messages at 10 per second took %v, want 10s to 12s", elapsed)
		}
	})
}

// A peer that does not read is disconnected at the write deadline, and does not delay other sessions.
func TestNonReadingPeerIsDisconnected(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		leader.addTarget(model.TargetRef{Run: 1}, testLaunch, "web-1")
		leader.addTarget(model.TargetRef{Run: 2}, testLaunch, "web-2")
		gw := startGateway(t, leader, nil)
		stalled, err := gw.tryDialWithoutReader()
		if err != nil {
			t.Fatal(err)
		}
		defer stalled.disconnect()
		if _, err := stalled.readMessage(); err != nil {
			t.Fatal(err)
		}
		stalled.send(newHello(testLaunch, "web-1", "a"))
		other := gw.mustDial()
		other.send(newHello(testLaunch, "web-2", "b"))
		other.expectMessage(wire.TypeRuns)
		other.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
		other.expectMessage(wire.TypeGrant)
		start := time.Now()
		for seq := uint64(1); seq <= 100; seq++ {
			other.sendOutput(seq, "x")
			other.expectAck(seq + 1)
		}
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Fatalf("100 updates took %v, want at most 1s", elapsed)
		}
		time.Sleep(11 * time.Second)
		if s := gw.gateway.Stats(); s.Sessions != 1 {
			t.Fatalf("stats = %+v, want 1 session", s)
		}
	})
}

func TestBatchesAreFairBetweenTargets(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeader(t)
		gw := startGateway(t, leader, nil)
		var clients []*testClient
		for i := range 4 {
			machine := fmt.Sprint("web-", i)
			leader.addTarget(model.TargetRef{Run: uint64(i + 1)}, testLaunch, machine)
			c := gw.mustDial()
			c.send(newHello(testLaunch, machine, machine))
			c.expectMessage(wire.TypeRuns)
			c.send(&wire.Message{Type: wire.TypeStart, RequestNum: 1})
			c.expectMessage(wire.TypeGrant)
			clients = append(clients, c)
		}
		release := make(chan struct{})
		leader.setBeforeCommit(func() { <-release })
		big := bytes.Repeat([]byte("x"), wire.MaxOutput)
		for _, c := range clients[:3] {
			for seq := uint64(1); seq <= 20; seq++ {
				c.sendFrame(wire.Frame{Kind: wire.FrameOutput, Seq: seq, Data: big})
			}
			synctest.Wait()
		}
		clients[3].sendOutput(1, "x")
		synctest.Wait()
		// Two Report calls are already in flight. The small update must be in one of the next two.
		for range 4 {
			mustSignal(t, release)
			time.Sleep(10 * time.Millisecond)
		}
		clients[3].expectAck(2)
		close(release)
		for _, c := range clients[:3] {
			c.expectAck(21)
		}
	})
}

// Output that the leader deferred is not forwarded again immediately, however fast the wrapper resends it. An
// unnumbered update is forwarded only once per connection.
func TestRepeatedUpdatesAreNotForwarded(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		leader := newFakeLeaderWithTarget(t)
		c := startGateway(t, leader, nil).dialWithGrant("a")
		leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit, target.deferOutput = 1, true })
		c.sendOutput(1, "x")
		c.expectMessage(wire.TypeAck)
		calls := leader.callCount("report")
		for range 1000 {
			c.sendOutput(1, "x")
			c.send(&wire.Message{Type: wire.TypeBeat, BeatNum: 1})
			c.expectMessage(wire.TypeBeat)
		}
		synctest.Wait()
		if extra := leader.callCount("report") - calls; extra > 0 {
			t.Errorf("repeated updates caused %d more Report calls, want 0", extra)
		}
		leader.withTarget(testRef, func(target *fakeTarget) { target.seqLimit, target.deferOutput = 0, false })
		time.Sleep(deferredOutputDelay)
		c.sendOutput(1, "x")
		c.expectAck(2)
		for i := range 1000 {
			c.send(&wire.Message{Type: wire.TypeRemark, Text: fmt.Sprint(i)})
		}
		time.Sleep(time.Second)
		leader.withTarget(testRef, func(target *fakeTarget) {
			if len(target.remarks) != 1 {
				t.Errorf("%d remarks were forwarded, want 1", len(target.remarks))
			}
		})
	})
}
