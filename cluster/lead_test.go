package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"
)

// leadRecorder provides a Lead function that records each of its calls.
type leadRecorder struct {
	mu        sync.Mutex // guards the fields below
	terms     []uint64
	running   int
	overlap   bool
	stopDelay time.Duration // how long lead takes to return after its context ends
	err       error         // if set, lead returns this error immediately
}

func (r *leadRecorder) lead(ctx context.Context, term uint64) error {
	r.mu.Lock()
	r.terms = append(r.terms, term)
	r.running++
	r.overlap = r.overlap || r.running > 1
	err := r.err
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.running--
	}()
	if err != nil {
		return err
	}
	<-ctx.Done()
	r.mu.Lock()
	stopDelay := r.stopDelay
	r.mu.Unlock()
	time.Sleep(stopDelay)
	return ctx.Err()
}

func (r *leadRecorder) recordedTerms() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]uint64(nil), r.terms...)
}

func withLeadRecorders(recorders map[string]*leadRecorder) func(id string, cfg *Config) {
	return func(id string, cfg *Config) {
		if recorders[id] == nil {
			recorders[id] = &leadRecorder{}
		}
		cfg.Lead = recorders[id].lead
	}
}

func TestLeadStopsOnLeadershipLoss(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		recorders := map[string]*leadRecorder{}
		tc, oldLeader := startThreeNodes(t, withLeadRecorders(recorders))
		defer tc.stopAll()
		tc.net.Isolate(oldLeader, tc.ids...)
		next := tc.waitForLeader(oldLeader)
		time.Sleep(5 * time.Second)
		recorders[oldLeader].mu.Lock()
		running := recorders[oldLeader].running
		recorders[oldLeader].mu.Unlock()
		if running != 0 {
			t.Fatal("the old leader's work is still running")
		}
		if a, b := recorders[oldLeader].recordedTerms(), recorders[next].recordedTerms(); b[0] <= a[0] {
			t.Fatalf("terms = %v, then %v, want the new leader's to be later", a, b)
		}
	})
}

// Raft coalesces leadership signals. If Lead is slow to return, the node can lose and regain leadership in the
// meantime, and see only the gain. Lead must then restart in the new term, after the previous call has returned.
func TestLeadRestartsAfterCoalescedSignals(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		recorders := map[string]*leadRecorder{}
		tc, oldLeader := startThreeNodes(t, withLeadRecorders(recorders))
		defer tc.stopAll()
		down := tc.anyFollower(oldLeader)
		tc.crash(down)
		other := tc.otherIDs(oldLeader)[0]
		if other == down {
			other = tc.otherIDs(oldLeader)[1]
		}
		recorders[oldLeader].mu.Lock()
		recorders[oldLeader].stopDelay = 10 * time.Second
		recorders[oldLeader].mu.Unlock()
		tc.net.CutBoth(oldLeader, other)
		for tc.nodes[oldLeader].raft.State().String() == "Leader" {
			time.Sleep(time.Millisecond)
		}
		tc.net.HealAll()
		deadline := time.Now().Add(9 * time.Second)
		for tc.nodes[oldLeader].raft.State().String() != "Leader" {
			if tc.nodes[other].leading.Load() != nil {
				if err := tc.nodes[other].TransferLeadership(t.Context()); err != nil && !errors.Is(err, ErrNotLeader) {
					t.Fatal(err)
				}
			}
			if time.Now().After(deadline) {
				t.Fatal("the old leader did not regain leadership in time")
			}
			time.Sleep(10 * time.Millisecond)
		}
		if len(recorders[oldLeader].recordedTerms()) != 1 {
			t.Fatal("the work restarted before it had ended")
		}
		time.Sleep(20 * time.Second)
		terms := recorders[oldLeader].recordedTerms()
		if len(terms) != 2 || terms[1] <= terms[0] || recorders[oldLeader].overlap {
			t.Fatalf("terms %v, overlap %v, want a second run in a later term, no overlap",
				terms, recorders[oldLeader].overlap)
		}
		if tc.waitForLeader() != oldLeader {
			t.Fatal("the old leader is not serving after regaining leadership")
		}
	})
}

func TestLeadErrorTransfersLeadership(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		recorders := map[string]*leadRecorder{"a": {err: errors.New("no launcher")}, "b": {}, "c": {}}
		tc := newTestCluster(t, "a", "b", "c")
		tc.configure = withLeadRecorders(recorders)
		tc.startAll()
		defer tc.stopAll()
		for range 20 { // until node a has been the leader at least once
			leader := tc.waitForLeader("a")
			if len(recorders["a"].recordedTerms()) > 0 {
				break
			}
			if err := tc.nodes[leader].TransferLeadership(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3 * time.Second)
		}
		if len(recorders["a"].recordedTerms()) == 0 {
			t.Skip("a was never elected")
		}
		tc.mustPropose(tc.waitForLeader("a"), "served")
		if err := tc.nodes["a"].fatalError(); err != nil {
			t.Fatalf("a failed: %v", err)
		}
	})
}

func TestLeadErrorStopsSingleNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		cause := errors.New("no launcher")
		recorders := map[string]*leadRecorder{"a": {err: cause}}
		tc := newTestCluster(t, "a")
		tc.configure = withLeadRecorders(recorders)
		n := tc.start("a")
		<-n.done
		if !errors.Is(n.err, cause) || !errors.Is(n.err, ErrNoSuccessor) {
			t.Fatalf("Run = %v, want the cause and ErrNoSuccessor", n.err)
		}
		tc.stop("a")
	})
}

func TestGracefulStopTransfersLeadership(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, oldLeader := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.mustPropose(oldLeader, "before")
		start := time.Now()
		if err := tc.stop(oldLeader); err != nil {
			t.Fatalf("Run: %v", err)
		}
		next := tc.waitForLeader()
		tc.mustPropose(next, "after")
		if d := time.Since(start); d > 100*time.Millisecond {
			t.Fatalf("no leader for %v, want at most 100ms", d)
		}
	})
}

func TestTransferChoosesReachableFollower(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, oldLeader := startThreeNodes(t, nil)
		defer tc.stopAll()
		partitioned := tc.anyFollower(oldLeader)
		tc.net.CutBoth(oldLeader, partitioned)
		if err := tc.nodes[oldLeader].TransferLeadership(t.Context()); err != nil {
			t.Fatal(err)
		}
		if next := tc.waitForLeader(oldLeader); next == partitioned {
			t.Fatalf("leadership was transferred to partitioned node %s", partitioned)
		}
	})
}

func TestTransferWithoutFollowerChangesNothing(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, _ := startSingleNode(t)
		defer tc.stopAll()
		if err := n.TransferLeadership(t.Context()); !errors.Is(err, ErrNoSuccessor) {
			t.Fatalf("transfer: %v, want ErrNoSuccessor", err)
		}
		tc.mustPropose("a", "still served")
		tc2, leader := startThreeNodes(t, nil)
		defer tc2.stopAll()
		if err := tc2.nodes[tc2.anyFollower(leader)].TransferLeadership(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("transfer on a follower: %v, want ErrNotLeader", err)
		}
	})
}
