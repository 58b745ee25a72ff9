package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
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
	maxAppendEntries    = 64 // entries per AppendEntries request; at most 16 MiB
	maxIdleConnsPerPeer = 3  // size of Raft's connection pool
	// commitTimeout is Raft's CommitTimeout. In a quiet cluster, a follower learns of a commit after one to two times
	// this duration. That delays linearizable reads on the follower, so Raft's default of 50 ms is too slow (see the
	// cluster-pages benchmark).
	commitTimeout = 10 * time.Millisecond
	// shutdownTimeout is how long Run and Close wait for goroutines, which a hung disk could block forever.
	// failedShutdownTimeout applies instead if the node has already failed.
	shutdownTimeout       = 20 * time.Second
	failedShutdownTimeout = 5 * time.Second
)

// Node is one member of a cluster. Its methods are safe for concurrent use, from Open to Close.
type Node struct {
	cfg        Config
	log        *slog.Logger
	metrics    *metrics
	fsmAdapter *fsmAdapter
	store      *checksumStore
	disk       io.Closer  // nil with Config.Memory
	probe      *diskProbe // nil with Config.Memory
	port       *peerPortMux
	transport  *transport
	raft       *raft.Raft
	contact    leaderContactTracker

	elections electionHistory

	addressBook addressBook
	addrState   ownAddressState
	replayFrom  uint64 // index of the first entry after the snapshot that was restored at startup

	proposer       *proposer
	barriers       *barrierBatcher
	links          *peerLinkPool
	leaderChange   *changeNotifier
	membershipHint atomic.Pointer[memberListFromLeader] // nil if there is none

	leading        atomic.Pointer[activeLeaderTerm]
	transferring   atomic.Bool
	membershipLock chan struct{} // held during a membership change
	memberAdmitted chan struct{} // wakes reconcileMembersLoop; capacity 1
	closing        chan struct{} // closed when Run starts to shut down or Close is called
	closeOnce      sync.Once
	failed         chan struct{} // closed once failErr is set

	runMu   sync.Mutex // guards the fields below
	runCtx  context.Context
	running sync.WaitGroup // goroutines that Run owns
	runDone chan struct{}  // closed when Run returns; nil before Run
	failErr error
}

// Open opens or creates the node's stores, restores the newest snapshot and starts Raft. The node does not accept
// connections or serve requests until Run is called.
//
// Open takes ownership of cfg.Listener, and closes it on failure. If the data directory is damaged, the error describes
// the damage and wraps ErrStore.
func Open(cfg Config) (*Node, error) {
	cfg.Timings = cfg.Timings.withDefaults()
	cfg.Name = cmp.Or(cfg.Name, cfg.ID)
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("open node: %w", err)
	}
	n := &Node{
		cfg:            cfg,
		log:            cfg.Logger.With("component", "cluster"),
		leaderChange:   newChangeNotifier(),
		membershipLock: make(chan struct{}, 1),
		memberAdmitted: make(chan struct{}, 1),
		closing:        make(chan struct{}),
		failed:         make(chan struct{}),
	}
	n.addrState.instance = rand.Text()
	n.addrState.checkLock = make(chan struct{}, 1)
	if err := n.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), n.closeResources())
	}
	return n, nil
}

func (n *Node) open() error {
	n.metrics = newMetrics(&n.contact)
	if reg := n.cfg.Registerer; reg != nil {
		if err := reg.Register(n.metrics.registry); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	conf, err := n.cfg.initialRaftConfiguration()
	if err != nil {
		return err
	}
	n.fsmAdapter = newFSMAdapter(n.cfg.FSM, n.stopWithError)
	n.proposer, n.barriers = newProposer(n), newBarrierBatcher(n.requestBarrier, n.closing)
	raftLog := newRaftLogger(n.log)
	snapshots, err := n.openStores(raftLog)
	if err != nil {
		return err
	}
	n.addressBook.stable = n.store
	n.addressBook.configuredAddr = n.addrInRaftConfig
	if err := n.addressBook.load(); err != nil {
		return err
	}
	n.openPeerPortMux(raftLog)
	return n.startRaft(conf, snapshots, raftLog)
}

// openStores opens the log, the stable store and the snapshots, and checks that they are consistent with each other.
func (n *Node) openStores(raftLog *raftLogger) (*gaplessSnapshotStore, error) {
	var log raft.LogStore
	var stable raft.StableStore
	snapshots := &gaplessSnapshotStore{}
	if n.cfg.Memory != nil {
		log = n.cfg.Memory.store
		stable = n.cfg.Memory.store
		snapshots.SnapshotStore = &n.cfg.Memory.snapshots
	} else {
		bolt, err := openBoltStore(n.cfg.Dir)
		if err != nil {
			return nil, err
		}
		n.disk = bolt
		log = bolt
		stable = bolt
		n.probe = &diskProbe{dir: n.cfg.Dir}
		if err := removeUnfinishedSnapshots(n.cfg.Dir); err != nil {
			return nil, err
		}
		if snapshots, err = openSnapshots(n.cfg.Dir, raftLog); err != nil {
			return nil, err
		}
	}
	if n.cfg.WrapLogStore != nil {
		log = n.cfg.WrapLogStore(log)
	}
	if n.cfg.WrapStableStore != nil {
		stable = n.cfg.WrapStableStore(stable)
	}
	n.store = newChecksumStore(log, stable, n.stopWithError)
	if err := snapshots.loadLogRange(n.store); err != nil {
		return nil, err
	}
	return snapshots, snapshots.verify()
}

func (n *Node) openPeerPortMux(raftLog *raftLogger) {
	n.port = &peerPortMux{
		selfID: n.cfg.ID, clusterID: n.cfg.ClusterID, advertise: n.cfg.Advertise,
		listener: n.cfg.Listener, dial: n.cfg.Dial, tls: n.cfg.TLS, timings: n.cfg.Timings,
		members: n.Members, acceptsPeer: n.acceptsPeer, addrState: &n.addrState, log: n.log, metrics: n.metrics,
		raftConns: make(chan net.Conn), closed: make(chan struct{}), conns: map[*trackedConn]bool{},
	}
	n.port.serveLink = func(ctx context.Context, conn net.Conn, peer string) {
		err := servePeerLink(ctx, conn, 2*n.cfg.Timings.RPC, n.handleFrame)
		n.log.Debug("link ended", "node", peer, "err", err)
	}
	n.port.serveJoin = func(ctx context.Context, conn net.Conn, peer string) {
		if err := n.serveJoinConn(ctx, conn, peer); err != nil {
			n.log.Debug("failed to answer join request", "node", peer, "err", err)
		}
	}
	n.links = &peerLinkPool{port: n.port, spawn: n.startGoroutineIfRunning, links: map[string]*peerLink{}}
	gate := &unreachableFollowerGate{
		isLeaderOf: n.isLeaderOfMember,
		changed:    n.leaderChange.changed,
		closing:    n.closing,
		down:       map[raft.ServerID]chan struct{}{},
	}
	deduper := &idleAppendEntriesDelayer{
		store: n.store, gate: gate, transferring: n.transferring.Load, acked: map[raft.ServerID]followerLogPosition{},
	}
	networkTransport := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  raftStreamLayer{n.port},
		MaxPool: maxIdleConnsPerPeer,
		Timeout: n.cfg.Timings.RPC,
		// Disable pipelining. With it, a stalled follower could stop replication forever.
		MaxRPCsInFlight:       1,
		Logger:                raftLog.Named("transport"),
		ServerAddressProvider: addressProvider{n},
	})
	n.transport = &transport{
		NetworkTransport: networkTransport,
		contact:          &n.contact,
		gate:             gate,
		addrState:        &n.addrState,
		deduper:          deduper,
		heartbeats:       heartbeatAcks{sentAt: map[raft.ServerID]time.Time{}},

		minHeartbeatInterval: n.cfg.Timings.Heartbeat / heartbeatsPerTimeout,
	}
}

func (n *Node) startRaft(conf raft.Configuration, snapshots *gaplessSnapshotStore, raftLog *raftLogger) error {
	timings := n.cfg.Timings
	raftConf := raft.DefaultConfig()
	raftConf.LocalID = raft.ServerID(n.cfg.ID)
	raftConf.HeartbeatTimeout = timings.Heartbeat
	raftConf.ElectionTimeout = timings.Election
	raftConf.LeaderLeaseTimeout = timings.Lease
	raftConf.MaxAppendEntries = maxAppendEntries
	raftConf.CommitTimeout = commitTimeout
	raftConf.TrailingLogs = timings.TrailingLogs
	raftConf.SnapshotThreshold = timings.SnapshotLogs
	raftConf.SnapshotInterval = timings.SnapshotEvery
	raftConf.Logger = raftLog
	raftConf.NoLegacyTelemetry = true
	if err := n.newRaft(raftConf, conf, snapshots); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	snapshots.started.Store(true)
	// Only the snapshot has been applied so far, because no messages arrive before Run.
	n.replayFrom = n.raft.AppliedIndex() + 1
	n.transport.gate.ready.Store(true)
	n.blockRaftIfAddressChanged()
	n.warnIfPeersDiffer(conf)
	return n.fatalError()
}

// newRaft creates the Raft instance. If the stores are empty, it first writes conf to them as the initial
// configuration. It skips that step if Config.Wait is set, because the node then waits to join an existing cluster.
func (n *Node) newRaft(raftConf *raft.Config, conf raft.Configuration, snapshots *gaplessSnapshotStore) error {
	return n.store.runInOwnGoroutine(func() (err error) {
		if snapshots.isEmpty() && !n.cfg.Wait {
			err = n.store.bootstrap(conf)
		}
		if err == nil {
			n.raft, err = raft.NewRaft(raftConf, n.fsmAdapter, n.store, n.store, snapshots, n.transport)
		}
		return err
	})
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

// fatalError returns the error that made the node fail, or nil.
func (n *Node) fatalError() error {
	n.runMu.Lock()
	defer n.runMu.Unlock()
	return n.failErr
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

// Run serves until ctx ends or the node fails. When ctx ends, a leader first tries to transfer leadership to a
// reachable follower, and Run returns nil.
//
// After any error, the process should exit. ErrStore, ErrStalled and ErrHalted identify the cause.
func (n *Node) Run(ctx context.Context) error {
	// runCtx outlives ctx, because the leadership transfer at shutdown needs the port and the links.
	runCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if err := n.markRunning(runCtx); err != nil {
		return err
	}
	defer close(n.runDone)
	leadCtx, stopLead := context.WithCancel(runCtx)
	defer stopLead()
	leadDone := make(chan struct{})
	n.startGoroutineIfRunning(func(context.Context) { defer close(leadDone); n.stopOnError(n.leadershipLoop(leadCtx)) })
	n.startGoroutineIfRunning(func(ctx context.Context) { n.stopOnError(n.port.run(ctx)) })
	n.startGoroutineIfRunning(func(ctx context.Context) { n.stopOnError(n.watchdog(ctx)) })
	n.startGoroutineIfRunning(n.proposer.run)
	n.startGoroutineIfRunning(func(context.Context) { n.proposer.deliverResults() })
	n.startGoroutineIfRunning(func(ctx context.Context) { n.barriers.run(ctx, n.cfg.Timings.RPC) })
	if len(n.otherVoters()) > 0 {
		n.fsmAdapter.setRestoredIndex(n.replayFrom - 1)
		n.startGoroutineIfRunning(n.replayCommittedEntries)
	}
	n.startGoroutineIfRunning(n.watchLeader)
	n.startGoroutineIfRunning(n.snapshotLoop)
	n.startGoroutineIfRunning(n.watchOwnAddress)

	select {
	case <-ctx.Done():
	case <-n.closing:
	case <-n.failed:
		n.log.Error("node failed", "err", n.fatalError())
	}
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
	n.runMu.Lock() // no goroutine is spawned after this
	cancel()
	n.runMu.Unlock()
	n.waitWithShutdownTimeout(n.running.Wait)
	return n.fatalError()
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

func (n *Node) stopOnError(err error) {
	if err != nil {
		n.stopWithError(err)
	}
}

// markClosing closes n.closing, so that callers stop waiting for a leader.
func (n *Node) markClosing() { n.closeOnce.Do(func() { close(n.closing) }) }

// transferOnShutdown transfers leadership during a graceful shutdown, so that the cluster does not have to wait for an
// election.
func (n *Node) transferOnShutdown(ctx context.Context) {
	if n.raft.State() != raft.Leader || n.fatalError() != nil {
		return
	}
	if err := n.TransferLeadership(ctx); err != nil && !errors.Is(err, ErrNotLeader) && len(n.otherVoters()) > 0 {
		n.log.Warn("leadership transfer failed", "err", err)
	}
}

// waitWithShutdownTimeout calls the given function and reports whether it returned within the shutdown timeout. If not,
// the node is marked as failed. The timeout lets the process exit even if a goroutine is blocked on a hung disk and
// can't be stopped.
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

// snapshotRetryDelay is the time between a failed snapshot and the next attempt.
const snapshotRetryDelay = 10 * time.Second

// snapshotLoop takes a snapshot when enough bytes were applied since the last one, or when Config.SnapshotDue requests
// it. Raft's own snapshot threshold is not enough, because it counts entries, and an entry can have any size up to 256
// KiB.
//
// The loop also saves the commit index, so that a restart can replay the committed entries (see commitIndexSaver).
func (n *Node) snapshotLoop(ctx context.Context) {
	ticker := time.NewTicker(n.cfg.Timings.Tick)
	defer ticker.Stop()
	last := time.Now()
	failed := false
	var saver commitIndexSaver
	for {
		select {
		case <-ctx.Done():
			saver.saveIfIdle(n, true)
			return
		case <-ticker.C:
		}
		saver.saveIfIdle(n, false)
		n.scaleSnapshotThreshold()
		since := time.Since(last)
		if failed && since < snapshotRetryDelay {
			continue
		}
		if !failed && !n.snapshotDue(since) {
			continue
		}
		outcome := "ok"
		err := n.raft.Snapshot().Error()
		last = time.Now()
		failed = err != nil && !errors.Is(err, raft.ErrRaftShutdown)
		if failed {
			outcome = "failed"
			n.log.Warn("take snapshot", "err", err)
		}
		n.metrics.snapshots.WithLabelValues(outcome).Inc()
	}
}

// scaleSnapshotThreshold raises the number of entries after which Raft takes a snapshot, if snapshots are large. They
// would otherwise account for most disk writes.
func (n *Node) scaleSnapshotThreshold() {
	sizer, ok := n.fsmAdapter.inner.(SnapshotSizer)
	if !ok || n.cfg.Timings.SnapshotLogs < defaultSnapshotLogs {
		return
	}
	conf := n.raft.ReloadableConfig()
	threshold := max(n.cfg.Timings.SnapshotLogs, uint64(sizer.SnapshotSize()/snapshotBytesPerEntry))
	if threshold == conf.SnapshotThreshold {
		return
	}
	conf.SnapshotThreshold = threshold
	if err := n.raft.ReloadConfig(conf); err != nil {
		n.log.Warn("set snapshot threshold", "err", err)
	}
}

func (n *Node) snapshotDue(since time.Duration) bool {
	threshold := n.cfg.Timings.SnapshotBytes
	// A threshold below the default is set to save space on a small disk, so don't raise it.
	if sizer, ok := n.fsmAdapter.inner.(SnapshotSizer); ok && threshold >= defaultSnapshotBytes {
		// Use only half the snapshot's size, because a restart replays this many bytes.
		threshold = max(threshold, sizer.SnapshotSize()/2)
	}
	if n.fsmAdapter.bytesSinceSnapshot.Load() >= threshold {
		return true
	}
	return n.cfg.SnapshotDue != nil && n.cfg.SnapshotDue(since)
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
		n.waitWithShutdownTimeout(func() { _ = stopped.Error() }) // always nil
	} else if n.transport != nil {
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
	var closeErr error
	if n.disk != nil && n.waitWithShutdownTimeout(func() { closeErr = n.disk.Close() }) {
		errs = append(errs, closeErr)
	}
	// Unregister the metrics so that the node can be reopened in the same process.
	if n.cfg.Registerer != nil {
		n.cfg.Registerer.Unregister(n.metrics.registry)
	}
	return errors.Join(errs...)
}
