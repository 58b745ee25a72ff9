package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// shutdownTimeout is how long Run and Close wait for goroutines, which a hung disk could block forever.
	shutdownTimeout = 20 * time.Second
	// failedShutdownTimeout is how long Run and Close wait for goroutines if the node has already failed.
	failedShutdownTimeout = 5 * time.Second
)

// Node is one member of a cluster. Its methods are safe for concurrent use, from Open to Close.
type Node struct {
	cfg           Config
	log           *slog.Logger
	metrics       *metrics
	fsmAdapter    *fsmAdapter
	store         *checksumStore
	disk          io.Closer      // nil with Config.Memory
	probe         *diskProbe     // nil with Config.Memory
	snapshotFiles *snapshotFiles // likewise
	port          *peerPortMux
	transport     *transport
	raft          *raft.Raft
	contact       leaderContactTracker

	elections electionHistory
	shortage  cpuShortage
	probes    peerProbes

	addressBook addressBook
	addrState   addressConfirmationState
	replayFrom  uint64 // index of the first entry after the snapshot that was restored at startup

	proposer         *proposer
	barriers         *barrierBatcher
	links            *peerLinkPool
	leaderChange     *changeNotifier                      // notified when the leader changes or a member is removed
	retryHandled     *changeNotifier                      // notified when a repeated request has reached the leader
	pollSlots        chan struct{}                        // enforces maxPollingRequests
	leaderMemberList atomic.Pointer[memberListFromLeader] // nil if there is none

	leading        atomic.Pointer[activeLeaderTerm] // nil unless this node is serving as the leader
	transferring   atomic.Bool                      // set during a leadership transfer
	membershipLock chan struct{}                    // held during a membership change
	memberAdmitted chan struct{}                    // wakes reconcileMembersLoop; capacity 1
	closing        chan struct{}                    // closed when Run starts to shut down or Close is called
	closeOnce      sync.Once
	failed         chan struct{} // closed once failErr is set

	runMu   sync.Mutex // guards the fields below
	runCtx  context.Context
	running sync.WaitGroup // goroutines that Run owns
	runDone chan struct{}  // closed when Run returns; nil before Run
	failErr error
}

// Run serves until ctx ends or the node fails. When ctx ends, a leader first tries to transfer leadership to a
// reachable follower, and Run returns nil.
//
// After any error, the process should exit. ErrStore, ErrStalled and ErrHalted identify the cause.
func (n *Node) Run(ctx context.Context) error {
	// runCtx outlives ctx, because the leadership transfer at shutdown still needs the connections to other nodes.
	runCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if err := n.markRunning(runCtx); err != nil {
		return err
	}
	defer close(n.runDone)

	// The leader's work has its own context, because it must stop before the other goroutines do.
	leadCtx, stopLead := context.WithCancel(runCtx)
	defer stopLead()
	leadDone := make(chan struct{})
	n.startGoroutineIfRunning(func(context.Context) {
		defer close(leadDone)
		n.stopOnError(n.leadershipLoop(leadCtx))
	})
	n.startBackgroundTasks()

	// Serve until there is a reason to stop.
	select {
	case <-ctx.Done():
	case <-n.closing:
	case <-n.failed:
		n.log.Error("node failed", "err", n.fatalError())
	}

	// A healthy leader hands over its leadership. The node can still fail during that step.
	n.markClosing()
	if n.fatalError() == nil {
		stopLead()
		<-leadDone
		n.transferOnShutdown(runCtx)
	}
	if n.fatalError() != nil {
		// Raft keeps sending heartbeats until Close, which may be delayed by anything else that is blocked on the disk.
		// Close the connections now, so that the other nodes elect a new leader.
		_ = n.port.close()
	}

	// Stop the remaining goroutines. Canceling under the lock ensures that no new one starts afterward.
	n.runMu.Lock()
	cancel()
	n.runMu.Unlock()
	n.waitWithShutdownTimeout(n.running.Wait)
	return n.fatalError()
}

// startBackgroundTasks starts the goroutines that run on every node, whether or not it is the leader.
func (n *Node) startBackgroundTasks() {
	n.startGoroutineIfRunning(func(ctx context.Context) { n.stopOnError(n.screenRequests(ctx)) })
	n.startGoroutineIfRunning(func(ctx context.Context) { n.stopOnError(n.port.run(ctx)) })
	n.startGoroutineIfRunning(func(ctx context.Context) { n.stopOnError(n.watchdog(ctx)) })
	n.startGoroutineIfRunning(n.proposer.run)
	n.startGoroutineIfRunning(func(context.Context) { n.proposer.deliverResults() })
	n.startGoroutineIfRunning(func(ctx context.Context) { n.barriers.run(ctx, n.cfg.Timings.RPC) })

	// Raft applies nothing until there is a leader, so replay the committed entries that follow the snapshot. A sole
	// voter does not need that, because it becomes the leader immediately.
	if len(n.otherVoters()) > 0 {
		snapshotIndex := n.replayFrom - 1
		n.fsmAdapter.setRestoredIndex(snapshotIndex)
		n.startGoroutineIfRunning(n.replayCommittedEntries)
	}

	n.startGoroutineIfRunning(n.watchLeader)
	n.startGoroutineIfRunning(n.snapshotLoop)
	n.startGoroutineIfRunning(n.watchOwnAddress)
	n.startGoroutineIfRunning(n.probeVotersLoop)
}

// markRunning marks the node as running. It fails if the node is closed or Run was already called.
func (n *Node) markRunning(ctx context.Context) error {
	n.runMu.Lock()
	defer n.runMu.Unlock()
	select {
	case <-n.closing:
		return ErrClosed
	default:
	}
	if n.runDone != nil {
		return errors.New("run node: already started once")
	}
	n.runCtx = ctx
	n.runDone = make(chan struct{})
	return nil
}

// startGoroutineIfRunning runs f in a goroutine that Run waits for. If the node is not running, it returns false
// without calling f.
func (n *Node) startGoroutineIfRunning(f func(context.Context)) bool {
	n.runMu.Lock()
	defer n.runMu.Unlock()
	if n.runCtx == nil || n.runCtx.Err() != nil {
		return false
	}
	ctx := n.runCtx
	n.running.Go(func() { f(ctx) })
	return true
}

// stopWithError records err as the node's failure and makes Run return. Only the first failure is kept.
func (n *Node) stopWithError(err error) {
	n.runMu.Lock()
	defer n.runMu.Unlock()
	if n.failErr == nil {
		n.failErr = err
		close(n.failed)
	}
}

// stopOnError calls stopWithError unless err is nil.
func (n *Node) stopOnError(err error) {
	if err != nil {
		n.stopWithError(err)
	}
}

// fatalError returns the error that made the node fail, or nil.
func (n *Node) fatalError() error {
	n.runMu.Lock()
	defer n.runMu.Unlock()
	return n.failErr
}

// markClosing signals that the node is shutting down, so that callers stop waiting for a leader.
func (n *Node) markClosing() { n.closeOnce.Do(func() { close(n.closing) }) }

// transferOnShutdown transfers leadership during a graceful shutdown, so that the cluster does not have to wait for an
// election.
func (n *Node) transferOnShutdown(ctx context.Context) {
	if n.raft.State() != raft.Leader || n.fatalError() != nil {
		return
	}
	err := n.TransferLeadership(ctx)
	steppedDown := err == nil || errors.Is(err, ErrNotLeader)
	if !steppedDown && len(n.otherVoters()) > 0 {
		n.log.Warn("leadership transfer failed", "err", err)
	}
}

// waitWithShutdownTimeout calls the given function, and reports whether it returned within the shutdown timeout. On a
// timeout, the node is marked as failed. The timeout lets the process exit even if the function is stuck on a hung
// disk.
func (n *Node) waitWithShutdownTimeout(wait func()) bool {
	done := make(chan struct{})
	go func() { wait(); close(done) }()
	timeout := shutdownTimeout
	if n.fatalError() != nil {
		timeout = failedShutdownTimeout
	}
	select {
	case <-done:
		return true
	case <-time.After(timeout):
		n.stopWithError(fmt.Errorf("%w: goroutines still running %v after the node stopped", ErrStalled, timeout))
		n.log.Error("goroutines still running", "dur", timeout)
		return false
	}
}

// Close stops the node. It waits for Run to return if it is running, stops Raft, and then closes the transport and the
// stores.
func (n *Node) Close() error {
	n.markClosing()
	n.runMu.Lock()
	runDone := n.runDone
	n.runMu.Unlock()
	if runDone != nil {
		<-runDone
	}
	return n.closeResources()
}

// closeResources closes everything that Open has opened. It also works after a failed Open.
func (n *Node) closeResources() error {
	var errs []error
	if n.raft != nil {
		stopped := n.raft.Shutdown()
		// Closing the transport also closes the port. Raft's shutdown would otherwise wait for exchanges on open
		// connections.
		errs = append(errs, n.transport.Close())
		n.waitWithShutdownTimeout(func() { _ = stopped.Error() }) // the error is always nil
	} else if n.transport != nil { // Open failed before it started Raft
		errs = append(errs, n.transport.Close())
	}
	if n.transport != nil {
		n.transport.CloseStreams()
	}

	if n.cfg.Listener != nil {
		if err := n.cfg.Listener.Close(); !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}

	if n.disk != nil {
		var closeErr error
		if finished := n.waitWithShutdownTimeout(func() { closeErr = n.disk.Close() }); finished {
			errs = append(errs, closeErr)
		}
	}

	// Unregister the metrics so that the node can be reopened in the same process.
	if n.cfg.Registerer != nil {
		n.cfg.Registerer.Unregister(n.metrics.registry)
	}
	return errors.Join(errs...)
}
