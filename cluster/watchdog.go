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

// idleTicksBeforeEmptyEntry is the number of watchdog ticks between test commits on an idle leader. Each test commits
// an empty entry. Between tests, the watchdog relies on the diskProbe.
const idleTicksBeforeEmptyEntry = 300

// yieldsBeforeStallRecheck is how many times the watchdog yields the processor to let a seemingly stalled operation
// finish. A commit needs about half this many yields.
const yieldsBeforeStallRecheck = 32

// watchdog monitors the node until ctx ends, and returns an error if the node stops making progress. Raft does not
// notice every such case. For example, a leader with a hung disk can't commit, but still sends heartbeats from another
// goroutine and so is never replaced.
//
// The watchdog counts its own ticks instead of elapsed time, so that a process that was paused does not look hung. When
// a call seems stuck, the watchdog yields the processor before it checks again. In an overloaded process, the call's
// goroutine may just be waiting to be scheduled.
func (n *Node) watchdog(ctx context.Context) error {
	ticker := time.NewTicker(n.cfg.Timings.Tick)
	defer ticker.Stop()
	var disk, store, apply, commits stallCounter
	var diskFinished, storeFinished, applyFinished, lastCommitted, lastWorked uint64
	idleTicks := 0
	var emptyEntry *proposal
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		isLeader := n.raft.State() == raft.Leader
		pending := n.proposer.hasUncommitted()
		committed := n.proposer.committed.Load()
		progressing := n.fsmAdapter.madeProgress(&lastWorked)
		idleTicks++
		if pending || committed != lastCommitted {
			idleTicks = 0
		}
		emptyEntryDue := isLeader && (n.probe == nil || idleTicks >= idleTicksBeforeEmptyEntry)
		if emptyEntryDue && (emptyEntry == nil || emptyEntry.isFinished()) {
			emptyEntry = n.proposer.tryAddEmptyProposal()
			idleTicks = 0
			pending = true
		}
		if isLeader && !pending {
			n.contact.record(n.lastMajorityAckTime())
		}
		if n.probe != nil {
			disk.update(n.probe.calls.isStuck(&diskFinished))
			n.probe.start()
		}
		store.update(n.store.calls.isStuck(&storeFinished))
		apply.update(n.fsmAdapter.calls.isStuck(&applyFinished) && !progressing)
		commits.update(isLeader && pending && committed == lastCommitted && !progressing)
		lastCommitted = committed
		counters := map[string]stallCounter{
			"the disk":          disk,
			"a log store call":  store,
			"applying an entry": apply,
			"a commit":          commits,
		}
		stalled := false
		for subject, ticks := range counters {
			if int(ticks) >= n.cfg.Timings.StallTicks {
				return n.reportStall(subject, ticks)
			}
			stalled = stalled || ticks > 0
		}
		for i := 0; stalled && i < yieldsBeforeStallRecheck && ctx.Err() == nil; i++ {
			runtime.Gosched()
		}
	}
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

// reportStall logs the stacks of all goroutines for later diagnosis, and returns the error for Run.
func (n *Node) reportStall(subject string, ticks stallCounter) error {
	var stacks bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&stacks, 1) // writing to a buffer can't fail
	err := fmt.Errorf("%w: waiting for %s for %v", ErrStalled, subject, time.Duration(ticks)*n.cfg.Timings.Tick)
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

// isStuck reports whether a call is running and no call has finished since the previous check. It stores the count of
// finished calls in *lastFinished for the next check.
func (m *stuckCallMonitor) isStuck(lastFinished *uint64) bool {
	finished := m.finished.Load()
	same := finished == *lastFinished
	*lastFinished = finished
	return same && m.active.Load() > 0
}
