package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// maxAppendEntries and maxAppendBytes limit the log entries in one AppendEntries request.
	maxAppendEntries = 64
	maxAppendBytes   = 1 << 20
	// maxIdleConnsPerPeer is how many idle connections Raft keeps open per peer, for reuse.
	maxIdleConnsPerPeer = maxHeartbeatCopies + 1
	// commitTimeout is how long an idle leader waits before it tells the followers about a new commit. Raft adds a
	// random delay of up to the same length. Linearizable reads on followers wait for that message, so Raft's default
	// of 50 ms is too slow (see the cluster-pages benchmark).
	commitTimeout = 10 * time.Millisecond
)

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
		retryHandled:   newChangeNotifier(),
		pollSlots:      make(chan struct{}, maxPollingRequests),
		membershipLock: make(chan struct{}, 1),
		memberAdmitted: make(chan struct{}, 1),
		closing:        make(chan struct{}),
		failed:         make(chan struct{}),
		probes:         peerProbes{voters: map[string]*voterStatus{}},
	}
	n.addrState.instance = rand.Text()
	n.addrState.checkLock = make(chan struct{}, 1)
	if err := n.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("open node: %w", err), n.closeResources())
	}
	return n, nil
}

func (n *Node) open() error {
	n.metrics = newMetrics(n.LeaderContact)
	if reg := n.cfg.Registerer; reg != nil {
		if err := reg.Register(n.metrics.registry); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	initial, err := n.cfg.initialRaftConfiguration()
	if err != nil {
		return err
	}
	n.fsmAdapter = newFSMAdapter(n.cfg.FSM, n.stopWithError)
	n.proposer = newProposer(n)
	n.barriers = &barrierBatcher{request: n.requestBarrier, wake: make(chan struct{}, 1), closed: n.closing}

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

	n.setUpPort()
	n.setUpRaftTransport(raftLog)
	return n.startRaft(initial, snapshots, raftLog)
}

// openStores opens the log, the stable store and the snapshots, and checks that they are consistent with each other.
func (n *Node) openStores(raftLog hclog.Logger) (*gaplessSnapshotStore, error) {
	var log raft.LogStore
	var stable raft.StableStore
	snapshots := &gaplessSnapshotStore{}
	if n.cfg.Memory != nil {
		log = n.cfg.Memory.store
		stable = n.cfg.Memory.store
		snapshots.SnapshotStore = &n.cfg.Memory.snapshots
	} else {
		if _, err := os.Stat(filepath.Join(n.cfg.Dir, contradictedFileName)); err == nil {
			return nil, errContradicted
		}
		bolt, err := openBoltStore(n.cfg.Dir)
		if err != nil {
			return nil, err
		}
		file := &checkedLogFile{BoltStore: bolt, path: filepath.Join(n.cfg.Dir, raftLogFileName)}
		n.disk = file
		log = file
		stable = file
		n.probe = &diskProbe{dir: n.cfg.Dir}
		if err := removeUnfinishedSnapshots(n.cfg.Dir); err != nil {
			return nil, err
		}
		if snapshots, err = openSnapshots(n.cfg.Dir, raftLog); err != nil {
			return nil, err
		}
	}

	n.snapshotFiles = snapshots.files

	if n.cfg.WrapLogStore != nil {
		log = n.cfg.WrapLogStore(log)
	}
	if n.cfg.WrapStableStore != nil {
		stable = n.cfg.WrapStableStore(stable)
	}

	n.store = newChecksumStore(log, stable, n.stopWithError)
	if err := snapshots.verifyLogAndLoadRange(n.store); err != nil {
		return nil, err
	}
	return snapshots, snapshots.verify()
}

// setUpPort prepares the port that other nodes connect to, and the pool of outgoing links to those nodes.
func (n *Node) setUpPort() {
	n.port = &peerPortMux{
		selfID:      n.cfg.ID,
		clusterID:   n.cfg.ClusterID,
		advertise:   n.cfg.Advertise,
		listener:    n.cfg.Listener,
		dial:        n.cfg.Dial,
		tls:         n.cfg.TLS,
		timings:     n.cfg.Timings,
		members:     n.Members,
		acceptsPeer: n.acceptsPeer,
		addrState:   &n.addrState,
		log:         n.log,
		metrics:     n.metrics,
		raftConns:   make(chan net.Conn),
		closed:      make(chan struct{}),
		conns:       map[*trackedConn]bool{},
	}
	n.port.serveLink = func(ctx context.Context, conn net.Conn, peer string) {
		idleTimeout := 2 * n.cfg.Timings.RPC
		err := servePeerLink(ctx, conn, idleTimeout, n.handleFrame)
		n.log.Debug("link ended", "node", peer, "err", err)
	}
	n.port.serveJoin = func(ctx context.Context, conn net.Conn, peer string) {
		if err := n.serveJoinConn(ctx, conn, peer); err != nil {
			n.log.Debug("failed to answer join request", "node", peer, "err", err)
		}
	}
	n.links = &peerLinkPool{port: n.port, spawn: n.startGoroutineIfRunning, links: map[string]*peerLink{}}
}

// setUpRaftTransport creates the transport that carries Raft's messages over n.port.
func (n *Node) setUpRaftTransport(raftLog hclog.Logger) {
	gate := &unreachableFollowerGate{
		isLeaderOf:    n.isLeaderAndHasMember,
		leaderChanged: n.leaderChange.changed,
		closing:       n.closing,
		down:          map[raft.ServerID]chan struct{}{},
	}
	delayer := &idleAppendEntriesDelayer{
		store:        n.store,
		gate:         gate,
		transferring: n.transferring.Load,
		acked:        map[raft.ServerID]followerLogPosition{},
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
		store:            n.store,
		contact:          &n.contact,
		gate:             gate,
		addrState:        &n.addrState,
		delayer:          delayer,
		screened:         make(chan raft.RPC),
		roundTrips:       rttTracker{byPeer: map[string]samples{}},
		heartbeats:       heartbeatAcks{sentAt: map[raft.ServerID]time.Time{}},

		minHeartbeatInterval: n.cfg.Timings.Heartbeat / heartbeatsPerTimeout,
		openedAt:             time.Now(),
	}
}

// startRaft configures and starts Raft, which restores the newest snapshot. The initial argument lists the members of a
// new cluster. It is ignored if the node already has a log.
func (n *Node) startRaft(initial raft.Configuration, snapshots *gaplessSnapshotStore, raftLog hclog.Logger) error {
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
	if err := n.newRaft(raftConf, initial, snapshots); err != nil {
		return fmt.Errorf("start raft: %w", err)
	}

	// Raft has chosen its snapshot, so the older ones no longer need to be hidden from it.
	snapshots.started.Store(true)
	// Only the snapshot has been applied so far, because no messages arrive before Run.
	n.replayFrom = n.raft.AppliedIndex() + 1
	n.transport.gate.ready.Store(true) // the transport may now use n.raft
	n.blockRaftIfAddressChanged()
	n.warnIfPeersDiffer(initial)
	return n.fatalError()
}

// newRaft creates the Raft instance. If the stores are empty, it first bootstraps a new cluster with the initial
// configuration. It skips that step if Config.WaitForAdmission is set, because the node will then join an existing
// cluster.
func (n *Node) newRaft(raftConf *raft.Config, initial raft.Configuration, snapshots *gaplessSnapshotStore) error {
	// Some of the store's methods call runtime.Goexit when they fail, which must not end the caller's goroutine.
	return n.store.runInOwnGoroutine(func() (err error) {
		if snapshots.isEmpty() && !n.cfg.WaitForAdmission {
			err = n.store.bootstrap(initial)
		}
		if err == nil {
			n.raft, err = raft.NewRaft(raftConf, n.fsmAdapter, n.store, n.store, snapshots, n.transport)
		}
		return err
	})
}
