package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/backup"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/doctor"
	"github.com/syscollective/saltpeter/app/documents"
	"github.com/syscollective/saltpeter/app/files"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/app/internal/gctune"
	"github.com/syscollective/saltpeter/app/internal/retention"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/app/salt"
	"github.com/syscollective/saltpeter/app/waiting"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/dnscache"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/internal/spill"
	"github.com/syscollective/saltpeter/scheduler"
	"github.com/syscollective/saltpeter/sinks"
	"github.com/syscollective/saltpeter/wsgateway"
)

// App is a single Saltpeter node. It holds all of the node's components.
type App struct {
	opts        Options
	log         *slog.Logger
	wallClock   func() time.Time
	startedAt   time.Time
	registry    *prometheus.Registry
	keyring     *keys.Keyring
	dnsCache    *dnscache.Cache
	listenAddrs config.Listen
	raftFailed  chan error // receives the error if the Raft node fails

	nodePortOpen bool // other nodes can connect to this node

	// The core components and their listeners.
	state     *fsm.Store
	node      *cluster.Node
	scheduler *scheduler.Scheduler
	gateway   *wsgateway.Gateway
	api       *server.Server
	gossip    member.Gossip // nil until it is opened
	listeners listeners

	// Components that run on every node.
	membership    *member.Membership        // this node's membership state
	roster        commit.Roster             // the name, version and capabilities of each node
	announcer     *member.Announcer         // publishes this node's entry in the roster
	peers         *peer.Client              // sends requests to the leader and other nodes
	handlers      peer.Handlers             // serves requests from other nodes
	healthReports health.NodeReportExchange // collects health reports from the nodes
	voters        health.Voters             // the other nodes that can become leader
	files         *files.Files              // this node's configuration files
	diskGuard     *health.DiskGuard         // keeps the data directory's disk from filling up
	changes       *commit.Changes           // notifies components when the replicated state changes
	changedRuns   *index.ChangeTracker      // tracks changed runs for the API's summaries
	segments      output.SegmentReplicator
	outputs       output.Store
	scanner       *output.Scanner
	compactor     output.Compactor
	gateways      *ingest.Gateways
	launchKeys    *ingest.LaunchKeys
	localStandbys *waiting.LocalRegistry // standby wrappers connected to this node's gateway

	// caughtUp is set once this node has applied all entries that were committed before it started.
	caughtUp atomic.Bool

	// Components that are active only while this node is the leader.
	leaderTerm      atomic.Uint64            // the term in which this node leads, or 0
	committer       *commit.Committer        // commits commands to the replicated state
	ingest          *ingest.Leader           // handles wrapper requests that gateways forward
	clusterStandbys *waiting.LeaderRegistry  // tracks which node each standby wrapper is connected to
	admitter        *member.Admitter         // admits and removes members
	clocks          *health.ClockSkewMonitor // compares the nodes' clocks
	claimStats      health.ClaimStats        // measures the delay from tick to claim

	// Components that serve API requests. Requests about machines go to salt and doctor, through machineAPIBackend.
	apiBackend apiBackend
	members    *member.ClusterAdmin
	backups    *backup.Backups

	salt   *salt.Connections // this node's connections to machines
	doctor *doctor.Doctor

	deletionAnnouncer retention.DeletionWarner
}

// listeners holds the listeners of the API and the gateway. A nil listener is not served.
type listeners struct {
	socket  net.Listener
	api     []net.Listener
	wrapper net.Listener
}

// New opens the node's data directory, cluster key, replicated state and ports. The node does not start working until
// Run is called. The caller must call Close to release these resources.
func New(opts Options) (*App, error) {
	a := &App{
		opts:       opts,
		wallClock:  opts.Seams.Wall,
		registry:   prometheus.NewRegistry(),
		startedAt:  time.Now(),
		raftFailed: make(chan error, 1),
	}
	a.log = cmp.Or(opts.Log, slog.New(slog.DiscardHandler))
	if a.wallClock == nil {
		a.wallClock = time.Now
	}
	if opts.OwnsProcess {
		gctune.SetMinGrowth()
	}
	a.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	if err := a.open(); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// open creates the node's components in dependency order. If a component needs one that is created later, it gets a
// callback that looks up the dependency at the time of use.
func (a *App) open() error {
	nodeCfg := &a.opts.Node
	hooks := &a.opts.Seams
	err := makePathsAbsolute(
		&nodeCfg.DataDir, &nodeCfg.LocalState, &nodeCfg.KeyFile, &nodeCfg.Socket, &nodeCfg.LogDir, &nodeCfg.ConfigDir,
	)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(nodeCfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	a.diskGuard = health.NewDiskGuard(nodeCfg.DataDir, hooks.Room, a.log)
	if err := errors.Join(backup.RemoveTempFiles(nodeCfg.DataDir), a.diskGuard.ReleaseReserve()); err != nil {
		return fmt.Errorf("tidy data directory: %w", err)
	}
	lookup := hooks.Lookup
	if lookup == nil {
		lookup = net.DefaultResolver.LookupHost
	}
	a.dnsCache = dnscache.Open(filepath.Join(nodeCfg.DataDir, "names.json"), lookup)
	a.membership, err = member.Open(member.Options{
		Node:      nodeCfg,
		NodeID:    a.opts.NodeID,
		ClusterID: a.opts.ClusterID,
		Static:    len(a.opts.Peers) > 0,
		TryPort:   a.checkPeerPortAvailable,
		Lookup:    a.dnsCache.Addresses,
		Log:       a.log,
	})
	if err != nil {
		return err
	}
	if a.keyring, err = a.membership.LoadKeys(); err != nil {
		return err
	}
	if a.keyring.Exposed {
		a.log.Warn(
			"the key file was readable by others and is now mode 0600: rotate the key if someone may have read it")
	}
	startup := a.newStartupServer()
	defer startup.stop()
	a.files = files.Open(nodeCfg, a.membership.IsStandalone(), a.log.With("component", "config"),
		func(percent int) { startup.percentRead.Store(int32(percent)) })
	a.listenAddrs = config.ListenAddresses(*nodeCfg, a.files.StartSettings())
	startup.switchAddresses(a.listenAddrs, a.files.StartSettings())
	if err := a.listenAddrs.Check(a.membership.IsStandalone()); err != nil {
		return err
	}

	// Open the replicated state.
	a.changes = commit.NewChanges()
	a.changedRuns = index.NewChangeTracker()
	segmentFS := hooks.FS
	if segmentFS == nil {
		segmentFS = outlog.OS()
	}
	logOpts := outlog.Options{
		Origin:          a.membership.NodeID,
		PeersHaveCopies: a.membership.Standing == member.Clustered || len(a.opts.Peers) > 1,
	}
	fsmOpts := fsm.Options{
		FS:      segmentFS,
		Dir:     filepath.Join(nodeCfg.DataDir, "segments"),
		Changed: a.recordStateChange,
		Output:  logOpts,
		Feed:    logOpts,
	}
	if hooks.FS == nil {
		if fsmOpts.Shelf, err = spill.Open(filepath.Join(nodeCfg.DataDir, "history.tmp")); err != nil {
			a.log.Warn("the history stays in memory: can't create a file in the data directory", "error", err)
		} else {
			// Loading the history must not fill the disk. Otherwise the node would exit again before it could restore
			// its disk reserve.
			fsmOpts.Shelf.FreeSpace = a.diskGuard.Available
		}
	}
	a.registry.MustRegister(newHistoryFileGauge(fsmOpts.Shelf))
	if hooks.Machine != nil {
		hooks.Machine(&fsmOpts)
	}
	a.state = fsm.New(fsmOpts)
	a.compactor = output.NewCompactor(a.state, a.diskGuard.LowOnSpace)
	a.roster = commit.Roster{ID: a.membership.NodeID, Name: nodeCfg.Name, State: a.state}
	a.registry.MustRegister(stateCollector{a.state, a.files.Problems, &a.claimStats, a.wallClock})
	a.opts.Timings.Slow = cmp.Or(a.opts.Timings.Slow, nodeCfg.RaftMultiplier)
	a.diskGuard.LimitRaftLog(&a.opts.Timings)
	var raftFSM raft.FSM = a.state
	if hooks.FSM != nil {
		raftFSM = hooks.FSM(a.state)
	}
	cfg := cluster.Config{
		ID:          a.membership.NodeID,
		Name:        nodeCfg.Name,
		ClusterID:   a.membership.ClusterID,
		Dir:         filepath.Join(nodeCfg.DataDir, "raft"),
		Memory:      hooks.Memory,
		FSM:         raftFSM,
		Advertise:   a.membership.NodeID,
		Peers:       a.opts.Peers,
		Timings:     a.opts.Timings,
		Lead:        a.leadTerm,
		Handler:     a.handleLeaderRequest,
		PeerHandler: a.handlers.ServeNode,
		SnapshotDue: a.compactor.SnapshotDue,
		Elsewhere: func() []string {
			return a.membership.AlternateAddresses(a.gossip)
		},
		Met:  a.membership.RecordDuplicateCluster,
		Idle: a.membership.Standing == member.Undecided,
		Vet: func(ctx context.Context, req cluster.JoinRequest) (string, error) {
			return a.admitter.ValidateJoin(ctx, req)
		},
		LogOf: func(id string) uint64 {
			return max(a.roster.Lookup(id).Log, a.healthReports.LastApplied(id))
		},
		NameOf:     a.roster.NameOf,
		Program:    commit.EncodeVersionInfo(),
		Logger:     a.log,
		Registerer: a.registry,
	}
	if err := a.openNodePort(&cfg); err != nil {
		return err
	}
	if hooks.Cluster != nil {
		hooks.Cluster(&cfg)
	}
	if a.node, err = cluster.Open(cfg); err != nil {
		return err
	}
	if err := a.membership.Attach(a.node); err != nil {
		return err
	}
	switch {
	case hooks.Gossip != nil:
		a.gossip = hooks.Gossip
	case hooks.Listen != nil:
		a.gossip = member.NoGossip{}
	default:
		a.gossip = a.membership.OpenGossip(a.keyring.GossipKeys(), a.listenAddrs.Gossip, a.files.Digest, a.wallClock)
	}

	// Create the components that talk to other nodes and fetch the data that this node is missing.
	a.peers = peer.NewClient(a.node, a.membership.CheckWorking)
	a.healthReports = health.NewReports(a.peers, a.node, a.wallClock)
	a.segments = output.NewSegments(a.state, a.peers, a.roster, a.log).WithSpaceLimit(a.diskGuard.Available)
	a.scanner = output.NewScanner(a.state)
	a.outputs = output.NewStore(a.state, a.peers, a.changes)
	a.launchKeys = &ingest.LaunchKeys{
		Keyring: a.keyring,
		Path:    member.KeyPath(nodeCfg),
		Cluster: a.membership.ClusterID,
		State:   a.state,
		Barrier: ingest.SharedBarrier(a.waitForBarrier),
		Wall:    a.wallClock,
		Log:     a.log,
	}
	a.gateways = &ingest.Gateways{Roster: a.roster, Members: a.node.Members}
	localMaster, err := a.findLocalSaltMaster()
	if err != nil {
		return err
	}
	a.announcer = &member.Announcer{Roster: a.roster, Peers: a.peers, Log: a.log, Facts: func() member.NodeInfo {
		return member.NodeInfo{
			Gateway: a.gateways.Own, Files: a.files.Digest(), Over: a.files.BaseDigest(), Salt: localMaster != nil,
		}
	}}
	a.salt = salt.New(salt.Options{
		Node:      nodeCfg,
		ClusterID: a.membership.ClusterID,
		Own:       localMaster,
		State:     a.state,
		Changed:   a.changes.Next,
		Cluster:   a.node,
		Peers:     a.peers,
		Term:      a.leaderTerm.Load,
		URLs:      a.gateways.URLsForJob,
		Secrets:   a.launchKeys.Secrets,
		PlayedKey: a.launchKeys.LocalMachineKey,
		Wall:      a.wallClock,
		Log:       a.log,
		Metrics:   a.registry,
	})
	a.localStandbys = waiting.NewLocalRegistry(waiting.LocalRegistryOptions{
		Node:   a.membership.NodeID,
		Wanted: func() bool { return a.state.View().Settings().AllowsStandby() },
		Log:    a.log.With("component", "waiting"),
		Tell: func(ctx context.Context, update waiting.Update) (waiting.UpdateResponse, error) {
			return peer.AskLeader[waiting.UpdateResponse](ctx, a.peers, peer.UpdateStandbys, update)
		},
	})

	// Create the components that are active while this node is the leader.
	var proposer Proposer = a.node
	if hooks.Proposer != nil {
		proposer = hooks.Proposer(a.node)
	}
	a.committer = &commit.Committer{
		Roster: a.roster, Members: a.node, Proposer: proposer, Wall: a.wallClock, Claimed: a.claimStats.Record,
	}
	a.voters = health.Voters{Reports: a.healthReports, Roster: a.roster}
	a.clocks = &health.ClockSkewMonitor{Voters: a.voters, Log: a.log}
	a.registry.MustRegister(health.Metrics{Disk: a.diskGuard, Clocks: a.clocks})
	a.clusterStandbys = &waiting.LeaderRegistry{Ask: a.fetchStandbyWrappers, Log: a.log.With("component", "waiting"),
		HandAt: func(ctx context.Context, node string, dispatch waiting.Dispatch) ([]uint32, error) {
			return peer.Ask[[]uint32](ctx, a.peers, node, peer.DispatchLaunch, dispatch)
		},
		Came: func(machines []string) { a.scheduler.StandbysConnected(machines) },
		Stay: func() bool { return a.salt.Problem() != "" }}
	var waiters scheduler.StandbyWrappers = a.clusterStandbys
	if hooks.Waiters != nil {
		waiters = hooks.Waiters(waiters)
	}
	a.scheduler = scheduler.New(scheduler.Options{
		State:    func(term uint64) scheduler.ReplicatedState { return a.committer.Leadership(term) },
		Launcher: a.launcherFor, Waiters: waiters, Clocks: a.clocks, Wall: a.wallClock, Logger: a.log,
	})
	a.ingest = ingest.NewLeader(ingest.Options{
		State:     a.state,
		Committer: a.committer,
		Barrier:   a.waitForBarrier,
		Scheduler: a.scheduler,
		Launched:  a.notifyWrapperConnected,
		DiskShort: a.diskGuard.NearlyFull,
	})
	a.admitter = &member.Admitter{Membership: a.membership, Committer: a.committer, Roster: a.roster, Node: a.node,
		KeepCopies: a.segments.CheckRemoval, Wall: a.wallClock, Log: a.log}

	// Create the components that serve user requests.
	a.apiBackend = apiBackend{a}
	a.members = &member.ClusterAdmin{
		Membership: a.membership,
		Roster:     a.roster,
		Peers:      a.peers,
		Reports:    a.healthReports,
		Gossip:     a.gossip,
		Masters:    a.salt.Masters,
		Wall:       a.wallClock,
		Log:        a.log,
	}
	a.members.Retention = a.retentionWarnings
	a.doctor = &doctor.Doctor{
		ClusterID: a.membership.ClusterID,
		State:     a.state,
		Salt:      a.salt,
		Peers:     a.peers,
		URLs:      a.gateways.URLsForJob,
		Secrets:   a.launchKeys.Secrets,
		Waits:     a.clusterStandbys.Waits,
		Lookup:    lookup,
		Wall:      a.wallClock,
		Log:       a.log,
		Leader:    func() (string, bool) { return a.node.LeaderID(), a.leaderTerm.Load() != 0 },
		Nodes: func(ctx context.Context) api.Cluster {
			status, _ := a.members.Inspect(ctx)
			return status
		},
	}
	a.backups = &backup.Backups{
		Dir:     nodeCfg.DataDir,
		Serves:  a.membership.IsServing(),
		State:   a.state,
		Roster:  a.roster,
		Peers:   a.peers,
		Node:    a.node,
		Applied: a.healthReports.QueryAppliedIndexes,
		Room:    a.healthReports.AvailableSpace,
		OwnRoom: a.diskGuard.Available,
		Wall:    a.wallClock,
		Log:     a.log,
	}
	a.backups.FileSettings = func() saltpeter.Settings {
		if valid := a.files.LatestValid(); valid != nil {
			return valid.Settings
		}
		return *a.state.View().Settings()
	}
	a.handlers = a.newPeerHandlers()

	// Open the API and wrapper ports.
	if err := a.openAPI(); err != nil {
		return err
	}
	if a.membership.IsServing() {
		if a.listeners.wrapper, err = a.listenTCP("wrapper", a.listenAddrs.Wrapper); err != nil {
			return fmt.Errorf("open wrapper port: %w", err)
		}
		localOnly := a.membership.IsStandalone() && a.files.StartSettings().Launcher == saltpeter.LauncherLocal
		a.gateways.Own = ingest.GatewayURL(nodeCfg, a.listeners.wrapper, localOnly)
	}
	return a.openGateway()
}

// makePathsAbsolute makes each non-empty path absolute, in place. The paths then stay valid for processes with another
// working directory.
func makePathsAbsolute(paths ...*string) error {
	for _, p := range paths {
		if *p == "" {
			continue
		}
		abs, err := filepath.Abs(*p)
		if err != nil {
			return fmt.Errorf("find %s: %w", *p, err)
		}
		*p = abs
	}
	return nil
}

// Run runs the node until ctx is done or a component fails. On shutdown it first transfers leadership and then closes
// the ports. Commands that are running on machines are not affected.
//
// If Run returns [ErrRestart], the caller must close the node and create a new one, as [Serve] does.
func (a *App) Run(ctx context.Context) error {
	// Raft outlives the other components, so that requests in flight when ctx is done still get a response.
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		err := a.node.Run(ctx)
		if err != nil {
			a.raftFailed <- err
		}
		return err
	})
	g.Go(func() error { return a.waitForStateMachineHalt(ctx) })
	g.Go(func() error { return a.changes.Deliver(ctx, a.notifyComponents) })
	g.Go(func() error { return a.files.Run(ctx) })
	g.Go(func() error { return a.files.ReloadOnRequest(ctx, a.opts.Reload) })
	g.Go(func() error { return a.membership.Run(ctx) })
	g.Go(func() error { return a.diskGuard.Watch(ctx) })
	if a.opts.OwnsProcess {
		g.Go(func() error { return gctune.Run(ctx) })
	}
	g.Go(func() error { return a.gossip.Run(ctx) })
	if a.membership.IsServing() {
		g.Go(func() error { return a.trackConfigAfterCatchUp(ctx) })
		g.Go(func() error { return a.salt.Run(ctx) })
		g.Go(func() error { return a.announcer.Run(ctx) })
		g.Go(func() error { return a.gateways.Announce(ctx, a.gateway.SetURLs) })
		g.Go(func() error { return a.launchKeys.CheckKeyFile(ctx) })
		g.Go(func() error { return a.localStandbys.Run(ctx) })
		g.Go(func() error { return a.segments.Fetch(ctx) })
		g.Go(func() error { return a.newJobLogSink().Run(ctx) })
	}
	if a.listeners.wrapper != nil {
		g.Go(func() error { return a.gateway.Serve(ctx, a.listeners.wrapper) })
	}
	g.Go(func() error { return a.api.RefreshSummariesLoop(ctx) })
	if a.listeners.socket != nil {
		g.Go(func() error { return a.api.Serve(ctx, a.listeners.socket, server.OriginSocket) })
	}
	for _, ln := range a.listeners.api {
		g.Go(func() error { return a.api.Serve(ctx, ln, server.OriginNetwork) })
	}
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// trackConfigAfterCatchUp keeps comparing the configuration files with the active configuration until ctx is done.
// Before it begins, it waits for this node to catch up with the Raft log, and then sets a.caughtUp.
func (a *App) trackConfigAfterCatchUp(ctx context.Context) error {
	for {
		if a.waitForBarrier(ctx) == nil {
			a.caughtUp.Store(true)
			return a.files.TrackActive(ctx, func() *saltpeter.Revision { return a.state.View().Revision() })
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// waitForBarrier waits until this node has applied all log entries that were acknowledged before the call. If there is
// no leader, it waits for one as long as ctx allows.
func (a *App) waitForBarrier(ctx context.Context) error {
	_, err := a.node.Barrier(ctx)
	return err
}

// waitForStateMachineHalt blocks until the state machine halts, and returns the cause so that the node stops. It
// returns nil when ctx is done.
func (a *App) waitForStateMachineHalt(ctx context.Context) error {
	select {
	case <-a.state.Halted():
		return a.state.Err()
	case <-ctx.Done():
		return nil
	}
}

// Close releases the resources that New opened. If Run was called, it must have returned.
func (a *App) Close() error {
	var errs []error
	for _, ln := range append(a.listeners.api, a.listeners.socket, a.listeners.wrapper) {
		if ln != nil {
			if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
				errs = append(errs, err)
			}
		}
	}
	if a.gossip != nil {
		errs = append(errs, a.gossip.Close())
	}
	if a.node != nil {
		errs = append(errs, a.node.Close())
	}
	if a.dnsCache != nil {
		a.dnsCache.Close()
	}
	if a.state != nil {
		errs = append(errs, a.state.Close())
	}
	return errors.Join(errs...)
}

// newDocumentWriters returns the writers that deliver events to the configured search servers and notification
// channels.
func (a *App) newDocumentWriters() *documents.EventForwarder {
	return &documents.EventForwarder{
		Cluster: a.membership.ClusterID,
		Node:    a.opts.Node.Name,
		State:   a.state,
		Feed:    output.NewFeed(a.state, a.changes),
		Outputs: a.outputs,
		Page:    a.pageURL,
		Log:     a.log.With("component", "documents"),
	}
}

// newJobLogSink returns the sink that writes this node's job log files.
func (a *App) newJobLogSink() *sinks.LogFiles {
	return sinks.NewLogFiles(sinks.Options{
		Feed:    output.NewFeed(a.state, a.changes),
		Outputs: a.outputs,
		Dir:     a.jobLogDir,
		Cursor:  filepath.Join(a.opts.Node.DataDir, "job-logs.cursor"),
		Logger:  a.log.With("component", "sinks"),
	})
}

// jobLogDir returns the directory for job logs. The node's own logdir setting takes precedence over the active cluster
// settings.
func (a *App) jobLogDir() string {
	if a.opts.Node.Source("logdir") != "default" {
		return a.opts.Node.LogDir
	}
	return a.state.View().Settings().LogDir
}
