package wrapper

import (
	"bytes"
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/keys"
)

func TestAbandonedDialIsClosedDuringHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		defer server.Close()
		dialer := newDialer(keys.Pin{})
		dialer.dial = func(context.Context, string, string) (net.Conn, error) { return client, nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		go dialer.Dial(ctx, "wss://node")

		_ = server.SetDeadline(time.Now().Add(time.Minute))
		if _, err := io.Copy(io.Discard, server); err != nil {
			t.Errorf("the connection stays open: %v", err)
		}
	})
}

func TestHandoversOfFleetAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const wrappers = 60
		var handovers []*fakeHandover
		for range wrappers {
			f, handover := newStandbyFixture(t, 1, printThenExit("x", 0, 0))
			f.node("a").handoverSpread = 100 * time.Second
			f.start(t)
			defer f.waitForExit(t, time.Minute)
			handovers = append(handovers, handover)
		}
		countAfter := func(d time.Duration) (started int32) {
			time.Sleep(d)
			for _, handover := range handovers {
				started += handover.started.Load()
			}
			return started
		}
		time.Sleep(time.Second)

		for _, handover := range handovers {
			handover.replaced.Store(true)
		}

		if soon, all := countAfter(10*time.Second), countAfter(100*time.Second); soon > wrappers/2 || all != wrappers {
			t.Errorf("%d successors after 10 s and %d in the end, want few and %d", soon, all, wrappers)
		}
	})
}

// The fake node reports each frame outside its window.
func TestOutputStaysWithinWindowOfNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		written := bytes.Repeat([]byte("x"), 400<<10)
		f := newSessionFixture(t, 1, func(p *fakeProcess) int { _, _ = p.writer.Write(written); return 0 })
		f.node("a").commitDelay = 100 * time.Millisecond
		f.node("a").window = 2

		f.start(t)
		f.waitForExit(t, time.Minute)

		assertOutput(t, f.firstTarget(), written)
	})
}

func TestStandbyRedialsSoonOnlyWhileItAwaitsGrant(t *testing.T) {
	for _, run := range []*localRun{{phase: phaseAwaitLock}, {phase: phaseRequesting}, {phase: phaseGranted}} {
		s := &Session{standby: &standbyState{}, runs: []*localRun{run}, dialAttempts: 10}

		s.scheduleRedial()

		if delay := s.nextDialAt.Sub(s.now); (delay > time.Second) != (run.phase == phaseGranted) {
			t.Errorf("in phase %d, the next dial is due in %v", run.phase, delay)
		}
	}
}
