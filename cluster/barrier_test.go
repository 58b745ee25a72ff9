package cluster

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBarrierSeesAckedCommandsOnEveryNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		slow := tc.anyFollower(leader)
		tc.net.SetDelay(leader, slow, 50*time.Millisecond)
		stale := 0
		for i := range 20 {
			tc.mustPropose(leader, testLine(i))
			if tc.nodes[slow].fsm.count(testLine(i)) == 0 {
				stale++
			}
			for _, id := range tc.ids {
				if _, err := tc.nodes[id].Barrier(ctxCanceledAfter(10 * time.Second)); err != nil {
					t.Fatalf("barrier on %s: %v", id, err)
				}
				if tc.nodes[id].fsm.count(testLine(i)) != 1 {
					t.Fatalf("%s does not have line %d after its barrier", id, i)
				}
			}
		}
		if stale == 0 {
			t.Fatal("test setup: the slow follower was never behind")
		}
	})
}

// A leader that does not know yet that it was deposed must not complete a barrier, because its state may be stale.
func TestBarrierFailsOnPartitionedLeader(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, oldLeader := startThreeNodes(t, func(_ string, cfg *Config) { cfg.Timings.Lease = 400 * time.Millisecond })
		defer tc.stopAll()
		tc.net.Isolate(oldLeader, tc.ids...)
		if index, err := tc.nodes[oldLeader].Barrier(ctxCanceledAfter(5 * time.Second)); err == nil {
			t.Fatalf("Barrier succeeded at index %d without a majority", index)
		}
		tc.mustPropose(tc.waitForLeader(oldLeader), "after")
		tc.net.HealAll()
		if _, err := tc.nodes[oldLeader].Barrier(ctxCanceledAfter(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if tc.nodes[oldLeader].fsm.count("after") != 1 {
			t.Fatal("the state is stale after a barrier on the healed node")
		}
	})
}

func TestBarrierWaitsForLeader(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		tc.crash(leader)
		id := tc.anyFollower(leader)
		if _, err := tc.nodes[id].Barrier(ctxCanceledAfter(10 * time.Second)); err != nil {
			t.Fatalf("Barrier during an election = %v, want nil", err)
		}
	})
}

func TestBarrierBatchesConcurrentCalls(t *testing.T) {
	for name, onLeader := range map[string]bool{"leader": true, "follower": false} {
		t.Run(name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				tc, leader := startThreeNodes(t, nil)
				defer tc.stopAll()
				for _, other := range tc.otherIDs(leader) {
					tc.net.SetDelay(leader, other, time.Millisecond)
				}
				id := leader
				if !onLeader {
					id = tc.anyFollower(leader)
				}
				before := tc.nodes[leader].raft.LastIndex()
				var group sync.WaitGroup
				for range 1000 {
					group.Go(func() {
						if _, err := tc.nodes[id].Barrier(t.Context()); err != nil {
							t.Error(err)
						}
					})
				}
				group.Wait()
				if used := tc.nodes[leader].raft.LastIndex() - before; used > 5 {
					t.Errorf("1000 barriers used %d entries, want at most 5", used)
				}
			})
		})
	}
}

func TestBarrierReturnsOnCancelAndClose(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, nil)
		defer tc.stopAll()
		id := tc.anyFollower(leader)
		tc.net.Isolate(id, tc.ids...)
		if _, err := tc.nodes[id].Barrier(ctxCanceledAfter(time.Second)); !errors.Is(err, context.Canceled) {
			t.Errorf("Barrier on a partitioned node = %v, want context.Canceled", err)
		}
		done := make(chan error, 1)
		n := tc.nodes[id]
		go func() { _, err := n.Barrier(context.Background()); done <- err }()
		synctest.Wait()
		tc.stop(id)
		if err := <-done; !errors.Is(err, ErrClosed) {
			t.Errorf("Barrier on a stopping node = %v, want ErrClosed", err)
		}
	})
}

func TestBarrierAfterSnapshotInstall(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, leader := startThreeNodes(t, func(_ string, cfg *Config) {
			cfg.Timings.SnapshotBytes = 2000
			cfg.Timings.TrailingLogs = 5
			cfg.Timings.WatchdogTick = time.Second
		})
		defer tc.stopAll()
		id := tc.anyFollower(leader)
		tc.crash(id)
		for i := range 500 {
			tc.mustPropose(leader, testLine(i))
		}
		time.Sleep(5 * time.Second) // snapshots are taken on the next tick
		if !tc.nodes[leader].memory.hasSnapshot() {
			t.Fatal("the leader has no snapshot")
		}
		tc.start(id)
		if _, err := tc.nodes[id].Barrier(ctxCanceledAfter(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if lines := tc.waitForConvergence(); len(lines) != 500 {
			t.Fatalf("got %d lines, want 500", len(lines))
		}
		if !tc.nodes[id].memory.hasSnapshot() {
			t.Fatal("test setup: the follower received no snapshot")
		}
	})
}
