package cluster

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft does not notice every node that hangs. For example, a leader with a hung disk can't commit, but it still sends
// heartbeats and so is never replaced. The watchdog stops such a node.
//
// On every tick, it checks the disk, the log store, the state machine and the leader's commits. An operation is stalled
// if it has work in progress but finished nothing since the previous tick. The watchdog counts ticks instead of elapsed
// time, so that a process that was paused does not look hung.

// idleTicksBeforeEmptyEntry sets how often an idle leader tests that commits still work. The leader commits an empty
// entry after this many watchdog ticks. Between these commits, only diskProbe tests the disk.
const idleTicksBeforeEmptyEntry = 300

// yieldsBeforeStallRecheck is how many times the watchdog calls runtime.Gosched when an operation seems stalled. This
// gives the operation a chance to finish before the next check. A commit needs about half this many calls.
const yieldsBeforeStallRecheck = 32

// watchdog monitors the node until ctx ends, and returns an error if the node stops making progress.
func (n *Node) watchdog(ctx context.Context) error {
	ticker := time.NewTicker(n.cfg.Timings.WatchdogTick)
	defer ticker.Stop()
	var state watchdogState
	for {
		select {
		case <-ctx.Done():
			return nil
		case due := <-ticker.C:
			n.shortage.measure(due, n.cfg.Timings.Heartbeat/5)
		}
		state.updateStallCounters(n)

		stalls := map[string]stallCounter{
			"the disk":          state.diskStall,
			"a log store call":  state.storeStall,
			"applying an entry": state.applyStall,
			"a commit":          state.commitStall,
		}
		anyStalled := false
		for subject, ticks := range stalls {
			if int(ticks) >= n.cfg.Timings.StallTicks {
				return n.reportStall(subject, ticks)
			}
			anyStalled = anyStalled || ticks > 0
		}

		// In an overloaded process, an operation that seems stuck may just be waiting to be scheduled. Let it run
		// before the next check.
		if anyStalled {
			for i := 0; i < yieldsBeforeStallRecheck && ctx.Err() == nil; i++ {
				runtime.Gosched()
			}
		}
	}
}

// watchdogState holds the information that the watchdog keeps from one tick to the next.
type watchdogState struct {
	// These count for how many ticks each kind of operation has been stalled.
	diskStall, storeStall, applyStall, commitStall stallCounter

	// These are the values that the node's progress counters had at the previous tick. isStuck and madeProgress take a
	// pointer to one of them, and update it.
	diskCallsFinished  uint64
	storeCallsFinished uint64
	applyCallsFinished uint64
	entriesCommitted   uint64
	stateMachineWork   uint64
	transfersFinished  uint64

	idleTicks  int       // ticks since the last proposal
	emptyEntry *proposal // the latest empty entry that was proposed as a test, or nil
}

// updateStallCounters checks which of the node's operations have made progress since the previous call, and updates the
// stall counters. An idle node could be stalled without showing it, so the method also starts some test operations.
func (w *watchdogState) updateStallCounters(n *Node) {
	isLeader := n.raft.State() == raft.Leader
	proposalsWaiting := n.proposer.hasUncommitted()
	committed := n.proposer.committed.Load()
	nothingCommitted := committed == w.entriesCommitted
	w.entriesCommitted = committed
	// A state machine that is working on a slow entry delays applies and commits, but it is not stalled.
	stateMachineBusy := n.fsmAdapter.madeProgress(&w.stateMachineWork)
	// Neither is a leader whose commits wait for a follower to receive or load what it lacks.
	followerBusy := n.transport.transfers.wasActive(&w.transfersFinished)

	if nothingCommitted && !proposalsWaiting {
		w.idleTicks++
	} else {
		w.idleTicks = 0
	}

	proposedEmptyEntry := isLeader && w.proposeEmptyEntryIfDue(n)
	commitPending := proposalsWaiting || proposedEmptyEntry

	// n.contact records when this node last knew of a working leader. An idle leader has no commits that prove its
	// contact with a majority, so use the heartbeats instead.
	if isLeader && !commitPending {
		n.contact.record(n.lastMajorityAckTime())
	}

	if n.probe != nil {
		w.diskStall.update(n.probe.calls.isStuck(&w.diskCallsFinished))
		n.probe.start() // checks the disk in the background; the next tick sees whether that has finished
	}
	w.storeStall.update(n.store.calls.isStuck(&w.storeCallsFinished))
	w.applyStall.update(n.fsmAdapter.calls.isStuck(&w.applyCallsFinished) && !stateMachineBusy)
	w.commitStall.update(isLeader && commitPending && nothingCommitted && !stateMachineBusy && !followerBusy)
}

// proposeEmptyEntryIfDue tests that an idle leader can still commit. It reports whether it began a test.
func (w *watchdogState) proposeEmptyEntryIfDue(n *Node) bool {
	// A node that keeps its log in memory has no disk probe, and tests on every tick instead.
	testDue := n.probe == nil || w.idleTicks >= idleTicksBeforeEmptyEntry
	testRunning := w.emptyEntry != nil && !w.emptyEntry.isFinished()
	if !testDue || testRunning {
		return false
	}
	w.emptyEntry = n.proposer.tryAddEmptyProposal() // nil if the queue is full; its proposals then serve as the test
	w.idleTicks = 0
	return true
}

// stallCounter counts the consecutive watchdog ticks in which an operation made no progress.
type stallCounter int

func (c *stallCounter) update(stalled bool) {
	if stalled {
		*c++
	} else {
		*c = 0
	}
}

// reportStall logs the stacks of all goroutines for later diagnosis. It returns an error that wraps ErrStalled and
// names the stalled operation.
func (n *Node) reportStall(subject string, ticks stallCounter) error {
	var stacks bytes.Buffer
	const textFormat = 1
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, textFormat) // writing to a buffer can't fail
	err := fmt.Errorf("%w: waiting for %s for %v", ErrStalled, subject, time.Duration(ticks)*n.cfg.Timings.WatchdogTick)
	n.log.Error("node stalled", "err", err, "goroutines", stacks.String())
	return err
}

// stuckCallMonitor counts running and finished calls, so that the watchdog can detect calls that hang.
type stuckCallMonitor struct {
	finished atomic.Uint64
	active   atomic.Int64
}

// trackCall records the start of a call, and returns a function that records its end.
func (m *stuckCallMonitor) trackCall() func() {
	m.active.Add(1)
	return func() {
		m.finished.Add(1)
		m.active.Add(-1)
	}
}

// isStuck reports whether a call is in progress and no call has finished since the previous check. It uses
// *lastFinished to remember the number of finished calls between checks.
func (m *stuckCallMonitor) isStuck(lastFinished *uint64) bool {
	finished := m.finished.Load()
	same := finished == *lastFinished
	*lastFinished = finished
	return same && m.active.Load() > 0
}

// wasActive reports whether a call is in progress, or has finished since the previous check.
func (m *stuckCallMonitor) wasActive(lastFinished *uint64) bool {
	before := *lastFinished
	return m.isStuck(lastFinished) || *lastFinished != before
}
