package wrapper

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/output"
)

// A node that has just lost the leader looks healthy when it is dialed, but accepts neither hello nor resume. As its
// leader age grows, the wrapper must move to another node.
func TestSessionLeavesNewlyIsolatedNode(t *testing.T) {
	for name, isolate := range map[string]func(f *sessionFixture){
		"hello": func(f *sessionFixture) { f.withLock(f.node("a").isolate) },
		"resume": func(f *sessionFixture) {
			time.Sleep(10 * time.Second)
			f.withLock(f.node("a").isolate)
			f.node("a").closeLinks()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newSessionFixture(t, 2, printThenExit("hello", 20*time.Second, 0))
				f.node("b").down = true
				f.start(t)
				isolate(f)
				time.Sleep(time.Second) // let the wrapper dial while "b" is down
				f.withLock(func() { f.node("b").down = false })
				f.waitForExit(t, time.Minute)
				assertOutput(t, f.firstTarget(), []byte("hello"))
			})
		})
	}
}

// While there is no leader, thousands of wrappers must not flood the nodes with new connections during the election.
func TestSessionLimitsDialsWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 3, printThenExit("hello", time.Hour, 0))
		f.start(t)
		time.Sleep(time.Minute)
		dials := func() (n int) {
			f.withLock(func() {
				for _, node := range f.net {
					n += node.dials
				}
			})
			return n
		}
		before := dials()
		f.withLock(func() {
			for _, node := range f.net {
				node.isolate()
			}
		})
		for _, tt := range []struct {
			after time.Duration
			limit int
		}{{20 * time.Second, 3}, {5 * time.Minute, 3 * 15}} {
			time.Sleep(tt.after)
			if n := dials() - before; n < 3 || n > tt.limit {
				t.Errorf("%d dials of 3 nodes within %v, want 3 to %d", n, tt.after, tt.limit)
			}
		}
		// The leader returns, but the current node stays isolated. The wrapper must move before its target is assumed
		// lost.
		synctest.Wait()
		f.withLock(func() {
			for url, node := range f.net {
				if url != f.Session.current.url {
					node.noLeader, node.isolatedAt = false, time.Time{}
				}
			}
		})
		time.Sleep(45 * time.Second)
		synctest.Wait()
		f.withLock(func() {
			if f.net[f.Session.current.url].noLeader {
				t.Error("the session uses a node that is cut off from the leader")
			}
		})
		f.waitForExit(t, time.Hour)
	})
}

// A command may outlive every node that its launch named, so its wrapper must use the gateways that nodes report later.
func TestSessionUsesReportedGateways(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 3, printThenExit("hello", time.Hour, 0))
		f.opts.URLs, f.Session.urls = f.opts.URLs[:1], f.opts.URLs[:1]
		f.start(t)
		time.Sleep(time.Minute)
		for _, move := range []struct{ from, to string }{{"a", "b"}, {"b", "c"}} {
			f.withLock(func() { f.node(move.from).urls = "wss://" + move.to })
			time.Sleep(time.Minute)
			f.withLock(func() { f.node(move.from).down = true })
			f.node(move.from).closeLinks()
			time.Sleep(time.Minute)
		}
		f.waitForExit(t, time.Hour)
		assertOutput(t, f.firstTarget(), []byte("hello"))
		if got := len(f.Session.urls); got != 2 {
			t.Errorf("the session knows %d gateways, want 2: %q", got, f.Session.urls)
		}
	})
}

// All nodes come back with new addresses that this wrapper doesn't know. It must learn them from a wrapper that was
// launched later on the same machine.
func TestSessionUsesSharedGateways(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stateDir := t.TempDir()
		f := newSessionFixture(t, 3, printThenExit("hello", time.Hour, 0))
		f.opts.URLs, f.Session.urls = f.opts.URLs[:1], f.opts.URLs[:1]
		f.Session.deps.Gateways = newFileGatewayCache(stateDir)
		f.start(t)
		time.Sleep(time.Minute)
		f.withLock(func() { f.node("a").down = true })
		f.node("a").closeLinks()
		time.Sleep(time.Minute)
		f.withLock(func() {
			if n := f.node("b").dials; n > 0 {
				t.Errorf("%d dials of a node that is not yet known, want 0", n)
			}
		})
		newFileGatewayCache(stateDir).Save([]string{"wss://c", "wss://b"})
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if f.Session.current == nil {
			t.Error("not connected 10s after the shared gateways were recorded")
		}
		f.waitForExit(t, time.Hour)
		assertOutput(t, f.firstTarget(), []byte("hello"))
	})
}

// A wrapper can read the URLs that another one stored. A file with an invalid gateway URL is ignored.
func TestGatewaysFile(t *testing.T) {
	file := newFileGatewayCache(t.TempDir())
	if got := file.Load(); got != nil {
		t.Errorf("Known() = %q before any Note, want nil", got)
	}
	file.Save([]string{"wss://10.0.0.2:8889/x", "wss://10.0.0.1:8889/x"})
	if got := file.Load(); len(got) != 2 || got[0] != "wss://10.0.0.1:8889/x" {
		t.Errorf("Known() = %q, want both URLs, sorted", got)
	}
	if err := os.WriteFile(string(file), []byte("http://10.0.0.1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := file.Load(); got != nil {
		t.Errorf("Known() = %q for an invalid file, want nil", got)
	}
}

// If the started message was lost with a connection, the response to a resume is the grant again. That must also count
// as acceptance, so that the wrapper switches to the new node.
func TestSessionSwitchesNodeOnRepeatedGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newSessionFixture(t, 2, printThenExit("hello", 2*time.Minute, 0))
		f.node("b").down = true
		f.Session.deps.Journal = &hookedJournal{f.journal, func() {
			// This runs after the grant, and before the started message is committed.
			f.withLock(func() { f.node("a").isolate(); f.node("b").down = false })
		}}
		f.start(t)
		time.Sleep(time.Minute)
		synctest.Wait()
		if f.Session.current.url != "wss://b" || f.firstTarget().state != model.Started {
			t.Errorf("a minute after the partition: node %s, target %s, want wss://b and started",
				f.Session.current.url, f.firstTarget().state)
		}
		f.waitForExit(t, 2*time.Minute)
		assertOutput(t, f.firstTarget(), []byte("hello"))
	})
}

// After a disconnect, every run of the launch is resumed, and their updates don't get mixed up.
func TestSessionResumesAllRunsAfterDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var specs []model.CommandSpec
		for i := range 8 {
			spec := defaultSpec()
			spec.Job = fmt.Sprintf("job%d", i)
			spec.Run = spec.Job + "_1"
			specs = append(specs, spec)
		}
		f := newSessionFixture(t, 1, printThenExit("hello", 10*time.Second, 0), specs...)
		f.start(t)
		time.Sleep(time.Second)
		f.node("a").closeLinks()
		f.waitForExit(t, 20*time.Second)
		for _, target := range f.state.targets {
			assertOutput(t, *target, []byte("hello"))
		}
	})
}

// If a gateway misses a frame, the wrapper rewinds only that run. Another run's frame that was about to be sent is
// still sent.
func TestExpectRewindsOnlyOneRun(t *testing.T) {
	l := &gatewayLink{}
	l.challenge = new(wire.Message)
	for range 2 {
		out, err := output.NewBuffer(0, nil)
		if err != nil {
			t.Fatal(err)
		}
		out.Write([]byte("x"), 0)
		out.Flush(0)
		l.attachRun(&runConnectionState{run: &localRun{phase: phaseRunning, output: out}, nextSeq: 2})
	}
	s := &Session{current: l}
	for run, kept := range []bool{true, false} {
		l.nextItem = &outboundMessage{frame: wire.Frame{Run: 1, Seq: 1}}
		s.onInboundMessage(inboundMessage{l, &wire.Message{Type: wire.TypeExpect, Run: run, NextSeq: 1}, nil})
		if (l.nextItem != nil) != kept || l.runs[run].nextSeq != 1 {
			t.Errorf("rewinding run %d: run 1's frame kept = %v, nextSeq = %d, want only that run at 1",
				run, l.nextItem != nil, l.runs[run].nextSeq)
		}
	}
}

// As long as one node is healthy, faults on the others must never keep the wrapper silent until its runs are assumed
// lost. Each run must execute exactly once.
func TestSessionStaysInContactWithOneHealthyNode(t *testing.T) {
	seeds := 200
	if testing.Short() {
		seeds = 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runWithFaultsOnOtherNodes(t, rand.New(rand.NewPCG(uint64(seed), 3)))
			})
		})
	}
}

func runWithFaultsOnOtherNodes(t *testing.T, rnd *rand.Rand) {
	other := defaultSpec()
	other.Run, other.Job = "other_1", "other"
	chunkCount := 1 + rnd.IntN(30)
	f := newSessionFixture(t, 3, func(p *fakeProcess) int {
		for i := range chunkCount {
			fmt.Fprintf(p.writer, "%d ", i)
			time.Sleep(time.Duration(i%9) * 5 * time.Second)
		}
		return 5
	}, defaultSpec(), other)
	f.start(t)
	others := []*fakeNode{f.node("b"), f.node("c")}
	for range 4 + rnd.IntN(20) {
		time.Sleep(time.Duration(rnd.IntN(1+rnd.IntN(60_000))) * time.Millisecond)
		node := others[rnd.IntN(2)]
		disconnect := rnd.IntN(3) == 0
		f.withLock(func() {
			switch rnd.IntN(6) {
			case 0:
				node.down = !node.down
				disconnect = disconnect || node.down
			case 1:
				node.isolate()
			case 2:
				node.noLeader, node.isolatedAt = false, time.Time{}
			case 3:
				node.paused = !node.paused
			case 4:
				node.commitDelay = time.Duration(rnd.IntN(3)) * 300 * time.Millisecond
			case 5:
				node.grantDelay = time.Duration(rnd.IntN(4)) * time.Second
			}
		})
		if disconnect {
			node.closeLinks()
		}
	}
	f.waitForExit(t, 30*time.Minute)
	if f.state.maxSilence > 45*time.Second {
		t.Errorf("longest silence = %v, want at most 45s", f.state.maxSilence)
	}
	var written []byte
	for i := range chunkCount {
		written = fmt.Appendf(written, "%d ", i)
	}
	if n := f.executor.executedCount(); n != 2 {
		t.Errorf("executed %d times, want 2", n)
	}
	for _, target := range f.state.targets {
		if target.final == nil || target.final.Code != 5 {
			t.Errorf("%s: final = %+v, want code 5", target.entry.Run, target.final)
			continue
		}
		assertOutput(t, *target, written)
	}
}
