package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestSingleNodeCommits(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a")
		tc.startAll()
		defer tc.stopAll()
		tc.waitForLeader()
		result, err := tc.nodes["a"].Propose(t.Context(), Normal, []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		if result.Value != 1 || result.Index == 0 {
			t.Fatalf("result = %+v, want the state machine's 1 and an index", result)
		}
	})
}

func TestThreeNodesReplicate(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		for i := range 50 {
			tc.mustPropose(leader, testLine(i))
		}
		lines := tc.waitForConvergence()
		if len(lines) != 50 || lines[0] != testLine(0) || lines[49] != testLine(49) {
			t.Fatalf("lines = %q, want the 50 proposed", lines)
		}
	})
}

func TestFailoverKeepsAckedCommands(t *testing.T) {
	faults := map[string]func(tc *testCluster, leader string){
		"both ways":       func(tc *testCluster, leader string) { tc.net.Isolate(leader, tc.ids...) },
		"to the others":   func(tc *testCluster, leader string) { cutOneWay(tc, leader, true) },
		"from the others": func(tc *testCluster, leader string) { cutOneWay(tc, leader, false) },
		"stopped":         func(tc *testCluster, leader string) { tc.net.Pause(leader) },
		"crashed":         func(tc *testCluster, leader string) { tc.crash(leader) },
	}
	for name, inject := range faults {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, oldLeader := startThreeNodes(t, nil)
				defer tc.stopAll()
				tc.mustPropose(oldLeader, "before")
				inject(tc, oldLeader)
				start := time.Now()
				next := tc.waitForLeader(oldLeader)
				if d := time.Since(start); d > 5*time.Second {
					t.Errorf("failover lasted %v, want at most 5s", d)
				}
				tc.mustPropose(next, "after")
				tc.net.Resume(oldLeader)
				tc.net.HealAll()
				if tc.nodes[oldLeader].Node == nil {
					tc.start(oldLeader)
				}
				lines := tc.waitForConvergence()
				if len(lines) != 2 || lines[0] != "before" || lines[1] != "after" {
					t.Fatalf("lines = %q, want before and after", lines)
				}
			})
		})
	}
}

func cutOneWay(tc *testCluster, leader string, outbound bool) {
	for _, other := range tc.otherIDs(leader) {
		if outbound {
			tc.net.Cut(leader, other)
		} else {
			tc.net.Cut(other, leader)
		}
	}
}

// Commands that a partitioned leader accepted may be overwritten, or committed by the next leader. Propose must never
// return ErrNotLeader for a command that commits, or nil for one that doesn't.
func TestProposeErrorsOnPartitionedLeader(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, oldLeader := startThreeNodes(t, nil)
		defer tc.stopAll()
		errs := make(map[string]chan error)
		propose := func(cmd string) {
			done := make(chan error, 1)
			errs[cmd] = done
			go func() {
				_, err := tc.nodes[oldLeader].Propose(ctxCanceledAfter(5*time.Second), Normal, []byte(cmd))
				done <- err
			}()
		}
		tc.net.Isolate(oldLeader, tc.ids...)
		for i := range 20 {
			propose(testLine(i))
			time.Sleep(50 * time.Millisecond)
		}
		next := tc.waitForLeader(oldLeader)
		tc.mustPropose(next, "after")
		tc.net.HealAll()
		time.Sleep(10 * time.Second)
		tc.waitForConvergence()
		unknowns, rejected := 0, 0
		for cmd, done := range errs {
			err := <-done
			count := tc.nodes[next].fsm.count(cmd)
			switch {
			case err == nil:
				t.Errorf("%s was acked without a majority", cmd)
			case errors.Is(err, ErrUnknown):
				unknowns++
			case errors.Is(err, ErrNotLeader):
				rejected++
				if count != 0 {
					t.Errorf("%s was rejected but committed %d times", cmd, count)
				}
			default:
				t.Errorf("%s: error = %v, want ErrUnknown or ErrNotLeader", cmd, err)
			}
		}
		if unknowns == 0 || rejected == 0 {
			t.Fatalf("test setup: %d unknown, %d rejected, want some of each", unknowns, rejected)
		}
	})
}

// An entry that reached a follower before the leader lost its majority is committed by the next leader. So Propose must
// return ErrUnknown for it.
func TestProposeUnknownOutcomeMayCommit(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, oldLeader := startThreeNodes(t, nil)
		defer tc.stopAll()
		cutOneWay(tc, oldLeader, false) // the entry is sent, but no acknowledgment arrives
		_, err := tc.nodes[oldLeader].Propose(ctxCanceledAfter(10*time.Second), Normal, []byte("lost and found"))
		if !errors.Is(err, ErrUnknown) {
			t.Fatalf("propose: %v, want ErrUnknown", err)
		}
		next := tc.waitForLeader(oldLeader)
		tc.mustPropose(next, "after")
		tc.net.HealAll()
		tc.waitForConvergence()
		if n := tc.nodes[next].fsm.count("lost and found"); n != 1 {
			t.Fatalf("committed %d times, want once", n)
		}
	})
}

func TestProposeOnFollowerReturnsLeader(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		time.Sleep(time.Second)
		_, err := tc.nodes[tc.anyFollower(leader)].Propose(t.Context(), Normal, []byte("x"))
		var notLeader *NotLeaderError
		if !errors.As(err, &notLeader) || !errors.Is(err, ErrNotLeader) {
			t.Fatalf("Propose on a follower = %v, want a NotLeaderError", err)
		}
		if notLeader.LeaderID != leader || notLeader.LeaderAddr != leader+":8890" {
			t.Fatalf("error = %+v, want it to name leader %s", notLeader, leader)
		}
	})
}

func TestProposeCanceledInQueueIsNotAppended(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc := newTestCluster(t, "a")
		tc.configure = withFaultyLogs(logs)
		tc.startAll()
		defer tc.stopAll()
		tc.waitForLeader()
		release := blockWrites(logs["a"])
		n := tc.nodes["a"]
		// Three full entries use up the in-flight limit, so later proposals stay in the queue.
		for i := range 3 {
			go n.Propose(context.Background(), Normal, make([]byte, MaxCommand-i))
			time.Sleep(10 * time.Millisecond)
		}
		_, err := n.Propose(ctxCanceledAfter(time.Second), Normal, []byte("given up"))
		if errors.Is(err, ErrUnknown) || !errors.Is(err, context.Canceled) {
			t.Fatalf("Propose = %v, want context.Canceled and not ErrUnknown", err)
		}
		release()
		tc.mustPropose("a", "later")
		if n.fsm.count("given up") != 0 {
			t.Fatal("a command canceled in the queue was appended")
		}
	})
}

// blockWrites makes writes to log block until the returned function is called.
func blockWrites(log *faultyLog) (release func()) {
	gate := make(chan struct{})
	log.setHooks(func([]*raft.Log) error { <-gate; return nil }, nil)
	return func() { log.setHooks(nil, nil); close(gate) }
}
