package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// startSingleNode starts a single-node cluster whose log can be made to hang or fail.
func startSingleNode(t *testing.T) (*testCluster, *testNode, *faultyLog) {
	t.Helper()
	logs := map[string]*faultyLog{}
	tc := newTestCluster(t, "a")
	tc.configure = withFaultyLogs(logs)
	tc.startAll()
	tc.waitForLeader()
	return tc, tc.nodes["a"], logs["a"]
}

func TestProposeBatchesCommands(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		defer tc.stopAll()
		release := blockWrites(log)
		var group sync.WaitGroup
		for i := range 3000 {
			group.Go(func() {
				if _, err := n.Propose(t.Context(), Normal, []byte(testLine(i))); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		release()
		group.Wait()
		entries := n.fsm.batchSizes
		if sumInts(entries) != 3000 || len(entries) > 8 || slices.Max(entries) > maxEntryCommands {
			t.Fatalf("commands per entry = %v, want 3000 in a few entries of at most %d", entries, maxEntryCommands)
		}
	})
}

func sumInts(list []int) int {
	n := 0
	for _, v := range list {
		n += v
	}
	return n
}

func TestProposeOrdersByPriorityThenCall(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		defer tc.stopAll()
		release := blockWrites(log)
		var group sync.WaitGroup
		propose := func(prio Priority, cmd string) {
			group.Go(func() {
				if _, err := n.Propose(t.Context(), prio, []byte(cmd)); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		// These two commands are already in flight when the others are proposed.
		propose(Low, "first")
		time.Sleep(5 * time.Millisecond)
		propose(Low, "second")
		time.Sleep(5 * time.Millisecond)
		for i := range 10 {
			propose(Low, fmt.Sprintf("low %d", i))
			propose(High, fmt.Sprintf("high %d", i))
			propose(Normal, fmt.Sprintf("normal %d", i))
		}
		release()
		group.Wait()
		want := []string{"first", "second"}
		for _, prio := range []string{"high", "normal", "low"} {
			for i := range 10 {
				want = append(want, fmt.Sprintf("%s %d", prio, i))
			}
		}
		if got := n.fsm.lines(); !slices.Equal(got, want) {
			t.Fatalf("order:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

func TestProposeRejectsOversizedCommand(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, _ := startSingleNode(t)
		defer tc.stopAll()
		if _, err := n.Propose(t.Context(), Normal, make([]byte, MaxCommand)); err != nil {
			t.Errorf("Propose of MaxCommand bytes = %v, want nil", err)
		}
		// The first size is too large only once the framing is added.
		for _, size := range []int{maxEntryBytes - 3, maxEntryBytes} {
			if _, err := n.Propose(t.Context(), Normal, make([]byte, size)); !errors.Is(err, ErrTooLarge) {
				t.Errorf("%d bytes: %v, want ErrTooLarge", size, err)
			}
		}
		if _, err := n.Propose(t.Context(), numPriorities, nil); err == nil {
			t.Error("an unknown priority was accepted")
		}
	})
}

// Each priority has its own queue limit, so that a backlog of output can't block a start claim.
func TestProposeFullQueueBlocksOnlyItsPriority(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		defer tc.stopAll()
		release := blockWrites(log)
		var group sync.WaitGroup
		proposed := 0
		for range 64 {
			group.Go(func() {
				if _, err := n.Propose(t.Context(), Low, make([]byte, MaxCommand)); err != nil {
					t.Error(err)
				}
			})
			proposed++
		}
		synctest.Wait()
		n.proposer.mu.Lock()
		queued := n.proposer.bytes
		n.proposer.mu.Unlock()
		if queued > maxQueuedBytes {
			t.Errorf("%d bytes are queued, want at most %d", queued, maxQueuedBytes)
		}
		_, err := n.Propose(ctxCanceledAfter(time.Second), Low, []byte("no capacity"))
		if errors.Is(err, ErrUnknown) || err == nil {
			t.Errorf("low priority: %v, want a deadline while waiting for capacity", err)
		}
		group.Go(func() {
			if _, err := n.Propose(t.Context(), High, []byte("urgent")); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		release()
		group.Wait()
		// Two entries were already in flight. The urgent command must be in the next entry, or the one after it.
		position := slices.Index(n.fsm.lines(), "urgent")
		if position > 3 {
			t.Errorf("the urgent command is at position %d of %d, want at most 3", position, proposed)
		}
	})
}

func TestProposeFailsWhenNodeStops(t *testing.T) {
	runInBubble(t, func(t *testing.T) {
		tc, n, log := startSingleNode(t)
		release := blockWrites(log)
		errs := make(chan error, 10)
		for i := range 10 {
			go func() {
				_, err := n.Propose(context.Background(), Normal, []byte(testLine(i)))
				errs <- err
			}()
			time.Sleep(10 * time.Millisecond)
		}
		time.AfterFunc(time.Second, release)
		tc.stop("a")
		closed := 0
		for range 10 {
			err := <-errs
			if errors.Is(err, ErrClosed) && !errors.Is(err, ErrUnknown) {
				closed++
			} else if err != nil {
				t.Errorf("propose: %v", err)
			}
		}
		if closed == 0 {
			t.Error("no queued proposal failed when the node stopped")
		}
		if n.fsm.count(testLine(0)) != 1 || len(n.fsm.lines()) != 10-closed {
			t.Errorf("%d lines applied, %d rejected, want 10 in total with the first applied",
				len(n.fsm.lines()), closed)
		}
	})
}
