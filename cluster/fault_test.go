package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestWatchdogStopsLeaderWithHungDisk(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc, oldLeader := startThreeNodes(t, withFaultyLogs(logs))
		defer tc.stopAll()
		tc.mustPropose(oldLeader, "before")
		release := blockWrites(logs[oldLeader])
		start := time.Now()
		n := tc.nodes[oldLeader]
		<-n.done
		if !errors.Is(n.err, ErrStalled) {
			t.Fatalf("Run: %v, want ErrStalled", n.err)
		}
		if d := time.Since(start); d < 9*time.Second || d > 20*time.Second {
			t.Errorf("the watchdog fired after %v, want 9s to 20s", d)
		}
		// The hung disk may keep the process from exiting. The other nodes must elect a new leader regardless.
		tc.mustPropose(tc.waitForLeader(oldLeader), "after")
		release()
		tc.stop(oldLeader)
	})
}

func TestWatchdogStopsFollowerWithHungDisk(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc, leader := startThreeNodes(t, withFaultyLogs(logs))
		defer tc.stopAll()
		id := tc.anyFollower(leader)
		release := blockWrites(logs[id])
		n := tc.nodes[id]
		<-n.done
		if !errors.Is(n.err, ErrStalled) {
			t.Fatalf("Run: %v, want ErrStalled", n.err)
		}
		release()
		tc.stop(id)
		tc.mustPropose(leader, "after")
	})
}

// A burst that briefly fills the queue must not permanently stop the watchdog's empty entries.
func TestWatchdogToleratesFullQueue(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		defer tc.stopAll()
		release := blockWrites(log)
		var burst sync.WaitGroup
		for range 40 {
			burst.Go(func() { _, _ = n.Propose(t.Context(), High, make([]byte, 200<<10)) })
		}
		time.Sleep(3 * time.Second)
		release()
		burst.Wait()
		time.Sleep(time.Minute)
		if err := n.fatalError(); err != nil {
			t.Errorf("a healthy idle leader failed: %v", err)
		}
	})
}

func TestWatchdogStopsHungStateMachine(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, _ := startSingleNode(t)
		gate := make(chan struct{})
		n.fsm.mu.Lock()
		n.fsm.block = gate
		n.fsm.mu.Unlock()
		<-n.done
		if !errors.Is(n.err, ErrStalled) {
			t.Fatalf("Run: %v, want ErrStalled", n.err)
		}
		close(gate)
		tc.stop("a")
	})
}

// An entry may take longer than the watchdog's limit, as long as the state machine reports progress.
func TestWatchdogToleratesLongApply(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, _ := startSingleNode(t)
		defer tc.stopAll()
		gate := make(chan struct{})
		n.fsm.mu.Lock()
		n.fsm.block = gate
		n.fsm.mu.Unlock()
		for range 60 {
			time.Sleep(time.Second)
			n.fsm.worked.Add(1)
		}
		n.fsm.mu.Lock()
		n.fsm.block = nil
		n.fsm.mu.Unlock()
		close(gate)
		time.Sleep(time.Minute)
		if err := n.fatalError(); err != nil {
			t.Errorf("node failed: %v", err)
		}
	})
}

func TestWatchdogToleratesSlowDisk(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		defer tc.stopAll()
		log.setHooks(func([]*raft.Log) error { time.Sleep(4 * time.Second); return nil }, nil)
		for i := range 20 {
			if _, err := n.Propose(t.Context(), Normal, []byte(testLine(i))); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.fatalError(); err != nil {
			t.Fatalf("node failed: %v", err)
		}
	})
}

func TestLogStoreErrorStopsNodeAndAcks(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc, oldLeader := startThreeNodes(t, withFaultyLogs(logs))
		defer tc.stopAll()
		tc.mustPropose(oldLeader, "before")
		failures := 0
		logs[oldLeader].setHooks(func([]*raft.Log) error {
			failures++
			if failures == 1 {
				return syscall.EIO
			}
			return nil // like bbolt, whose next sync appears to succeed
		}, nil)
		n := tc.nodes[oldLeader]
		_, err := n.Propose(ctxCanceledAfter(5*time.Second), Normal, []byte("during"))
		if !errors.Is(err, ErrUnknown) {
			t.Errorf("propose: %v, want ErrUnknown", err)
		}
		<-n.done
		if !errors.Is(n.err, ErrStore) || !errors.Is(n.err, syscall.EIO) {
			t.Fatalf("Run: %v, want ErrStore and its cause", n.err)
		}
		if _, err := n.Propose(ctxCanceledAfter(5*time.Second), Normal, []byte("after")); err == nil {
			t.Error("a failed node acked a command")
		}
		if failures != 1 {
			t.Errorf("the store was written %d times after its failure", failures-1)
		}
		tc.stop(oldLeader)
		tc.mustPropose(tc.waitForLeader(oldLeader), "by another")
	})
}

func TestStableStoreErrorStopsNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		broken := &faultyStableStore{}
		tc := newTestCluster(t, "a", "b", "c")
		tc.configure = func(id string, cfg *Config) {
			if id == "a" {
				cfg.WrapStableStore = func(inner raft.StableStore) raft.StableStore {
					broken.StableStore = inner
					return broken
				}
			}
		}
		tc.startAll()
		defer tc.stopAll()
		tc.waitForLeader()
		time.Sleep(3 * time.Second)
		broken.fail.Store(true)
		crashed := tc.waitForLeader()
		if crashed == "a" {
			if err := tc.nodes["a"].TransferLeadership(t.Context()); err != nil {
				t.Fatal(err)
			}
			crashed = tc.waitForLeader("a")
		}
		// The next election makes node a store its vote or term. Raft would panic on that write's error.
		tc.crash(crashed)
		time.Sleep(5 * time.Second)
		<-tc.nodes["a"].done
		if err := tc.nodes["a"].err; !errors.Is(err, ErrStore) || !errors.Is(err, syscall.EIO) {
			t.Fatalf("Run: %v, want ErrStore", err)
		}
		tc.stop("a")
		tc.start(crashed)
		tc.mustPropose(tc.waitForLeader("a"), "served")
	})
}

func TestOpenDetectsFlippedBit(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a")
		tc.startAll()
		tc.waitForLeader()
		tc.mustPropose("a", "the original")
		tc.stop("a")
		tc.configure = func(_ string, cfg *Config) {
			cfg.WrapLogStore = func(inner raft.LogStore) raft.LogStore {
				return &faultyLog{LogStore: inner, onGet: flipBit}
			}
		}
		_, err := Open(tc.config("a"))
		if !errors.Is(err, ErrStore) {
			t.Fatalf("Open: %v, want ErrStore", err)
		}
	})
}

// flipBit flips one bit in log if it contains commands.
func flipBit(log *raft.Log) {
	if log.Type == raft.LogCommand && len(log.Data) > 3 {
		log.Data[3] ^= 4
	}
}

// A leader that reads a corrupt entry from its disk must not replicate it.
func TestFlippedBitIsNotSentToFollowers(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		logs := map[string]*faultyLog{}
		tc, leader := startThreeNodes(t, withFaultyLogs(logs))
		defer tc.stopAll()
		lagging := tc.anyFollower(leader)
		tc.crash(lagging)
		for i := range 20 {
			tc.mustPropose(leader, testLine(i))
		}
		n := tc.nodes[leader]
		n.store.cache.deleteRange(0, 1<<60)
		logs[leader].setHooks(nil, flipBit)
		tc.start(lagging)
		<-n.done
		if !errors.Is(n.err, ErrStore) {
			t.Fatalf("Run: %v, want ErrStore", n.err)
		}
		tc.stop(leader)
		tc.mustPropose(tc.waitForLeader(leader), "by another")
		lines := tc.waitForConvergence()
		for i := range 20 {
			if lines[i] != testLine(i) {
				t.Fatalf("line %d = %q, want the line as proposed", i, lines[i])
			}
		}
	})
}

func TestApplyErrorHaltsNode(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, _ := startSingleNode(t)
		if _, err := n.Propose(ctxCanceledAfter(time.Second), Normal, []byte("halt")); !errors.Is(err, ErrUnknown) {
			t.Errorf("propose: %v, want ErrUnknown", err)
		}
		<-n.done
		if !errors.Is(n.err, ErrHalted) {
			t.Fatalf("Run: %v, want ErrHalted", n.err)
		}
		if err := n.raft.Snapshot().Error(); err == nil {
			t.Error("a halted state machine was snapshotted")
		}
		tc.stop("a")
		// The entry is still in the log, so the restarted node halts again before it serves.
		restarted := tc.start("a")
		<-restarted.done
		if !errors.Is(restarted.err, ErrHalted) {
			t.Fatalf("after a restart: %v, want ErrHalted", restarted.err)
		}
		tc.stop("a")
	})
}

// SnapshotDue triggers a snapshot regardless of how much was applied, and a failed snapshot is retried.
func TestSnapshotDueTriggersAndRetries(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a")
		tc.configure = func(_ string, cfg *Config) {
			cfg.FSM = &testFSM{failSnapshots: 1}
			cfg.SnapshotDue = func(since time.Duration) bool { return since >= time.Minute }
		}
		n := tc.start("a")
		defer tc.stop("a")
		time.Sleep(59 * time.Second)
		if n.fsm.snapshotFailuresLeft() != 1 {
			t.Error("a snapshot was attempted before it was due")
		}
		time.Sleep(3 * time.Second)
		if n.fsm.snapshotFailuresLeft() != 0 || n.memory.hasSnapshot() {
			t.Error("the first snapshot was not attempted, or did not fail")
		}
		time.Sleep(snapshotRetryDelay)
		if !n.memory.hasSnapshot() {
			t.Error("the failed snapshot was not retried")
		}
	})
}

func TestSnapshotThresholdFollowsSnapshotSize(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc := newTestCluster(t, "a")
		tc.configure = func(_ string, cfg *Config) { cfg.Timings.SnapshotLogs = 0 }
		n := tc.start("a")
		defer tc.stop("a")
		for _, step := range []struct {
			size int64
			want uint64
		}{{0, 16384}, {400 << 20, 51200}, {1 << 20, 16384}} {
			n.fsm.snapshotSize.Store(step.size)
			time.Sleep(5 * time.Second)
			if got := n.raft.ReloadableConfig().SnapshotThreshold; got != step.want {
				t.Errorf("with a snapshot of %d bytes: threshold %d, want %d", step.size, got, step.want)
			}
		}
	})
}

// Power fails while writes are blocked. Acknowledged commands must survive, and the blocked ones must not be
// acknowledged.
func TestPowerLossKeepsAckedCommands(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		for i := range 30 {
			tc.mustPropose("a", testLine(i))
		}
		powerErr := errors.New("power lost")
		gate := make(chan struct{})
		log.setHooks(func([]*raft.Log) error { <-gate; return powerErr }, nil)
		errs := make(chan error, 5)
		for i := range 5 {
			go func() {
				_, err := n.Propose(context.Background(), Normal, []byte(testLine(100+i)))
				errs <- err
			}()
		}
		time.Sleep(time.Second)
		close(gate)
		<-n.done
		tc.stop("a")
		for range 5 {
			if err := <-errs; err == nil {
				t.Error("a command was acked without being written")
			}
		}
		tc.start("a")
		defer tc.stopAll()
		tc.waitForLeader()
		if _, err := tc.nodes["a"].Barrier(ctxCanceledAfter(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		lines := tc.nodes["a"].fsm.lines()
		if len(lines) != 30 || lines[29] != testLine(29) {
			t.Fatalf("got %d lines, want the 30 acked", len(lines))
		}
	})
}

// faultyStableStore is a stable store whose writes can be made to fail.
type faultyStableStore struct {
	raft.StableStore
	fail atomic.Bool
}

func (b *faultyStableStore) Set(key, value []byte) error {
	if b.fail.Load() {
		return syscall.EIO
	}
	return b.StableStore.Set(key, value)
}
