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

// App is one node.
type App struct {
	opts     Options
	log      *slog.Logger
	wall     func() time.Time
	started  time.Time
	registry *prometheus.Registry
	keyring  *keys.Keyring
	names    *dnscache.Cache
	listen   config.Listen
	failed   chan error // what failed the cluster's node

	nodePortOpen bool // other nodes may ask this one

	// From other packages:
	state     *fsm.Store
	node      *cluster.Node
	scheduler *scheduler.Scheduler
	gateway   *wsgateway.Gateway
	api       *server.Server
	gossip    member.Gossip // nil until it is opened
	listeners listeners

	// On every node:
	membership *member.Membership // this node's place in its cluster
	roster     commit.Roster      // what the nodes have said of themselves
	announcer  *member.Announcer  // what this one says
	peers      *peer.Client       // asks the leader and other nodes
	handlers   peer.Handlers      // answer them
	reports    health.Reports     // how the nodes are
	voters     health.Voters      // the others that can lead
	files      *files.Files       // the configuration files
	disk       *health.DiskGuard  // keeps it from filling up
	changes    *commit.Changes    // of the replicated state
	touched    *index.Touched     // which runs have changed, for the summaries
	segments   output.Segments
	outputs    output.Store
	scanner    *output.Scanner
	compactor  output.Compactor
	gateways   *ingest.Gateways
	launchKeys *ingest.LaunchKeys
	desk       *waiting.LocalRegistry // who waits at this node's gateway

	caughtUp atomic.Bool // see catchUp

	// While this node leads:
	leads     atomic.Uint64           // its term, 0 = it doesn't
	committer *commit.Committer       // commits changes of the replicated state
	ingest    *ingest.Leader          // takes what gateways pass on
	register  *waiting.LeaderRegistry // knows at which node who waits
	registrar *member.Admitter        // admits members and takes them out
	clocks    *health.Clocks          // compares them
	claims    health.Claims           // how late they are

	// For the API, beside reach:
	control control
	members *member.Overview
	backups *backup.Backups

	salt   *salt.Connections // to machines
	doctor *doctor.Doctor

	deletions retention.Announcer
}

type listeners struct {
	socket  net.Listener
	api     []net.Listener
	wrapper net.Listener
}

// New opens what a node needs: data directory, key, record, ports. Nothing runs before Run; Close undoes it.
func New(opts Options) (*App, error) {
	a := &App{opts: opts, wall: opts.Seams.Wall, registry: prometheus.NewRegistry(), started: time.Now(), failed: make(chan error, 1)}
	a.log = cmp.Or(opts.Log, slog.New(slog.DiscardHandler))
	if a.wall == nil {
		a.wall = time.Now
	}
	if opts.OwnsProcess {
		gctune.Spare()
	}
	a.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	if err := a.open(); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// open makes the parts of the node one after the other, each of those before it. What comes later, a part asks for when it works.
func (a *App) open() error {
	n, seams := &a.opts.Node, &a.opts.Seams
	if err := makeAbsolute(&n.DataDir, &n.LocalState, &n.KeyFile, &n.Socket, &n.LogDir, &n.ConfigDir); err != nil {
		return err
	}
	if err := os.MkdirAll(n.DataDir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	a.disk = health.NewDiskGuard(n.DataDir, seams.Room, a.log)
	if err := errors.Join(backup.Tidy(n.DataDir), a.disk.ReleaseReserve()); err != nil {
		return fmt.Errorf("tidy data directory: %w", err)
	}
	lookup := seams.Lookup
	if lookup == nil {
		lookup = net.DefaultResolver.LookupHost
	}
	a.names = dnscache.Open(filepath.Join(n.DataDir, "names.json"), lookup)
	var err error
	a.membership, err = member.Open(member.Options{Node: n, NodeID: a.opts.NodeID, ClusterID: a.opts.ClusterID, Static: len(a.opts.Peers) > 0, TryPort: a.tryNodePort,
		Lookup: a.names.Addresses, Log: a.log})
	if err != nil {
		return err
	}
	if a.keyring, err = a.membership.LoadKeys(); err != nil {
		return err
	}
	if a.keyring.Exposed {
		a.log.Warn("the key file was readable by others and is now mode 0600: rotate the key if someone may have read it")
	}
	early := a.answerStarting()
	defer early.end()
	a.files = files.Open(n, a.membership.Lone(), a.log.With("component", "config"), func(percent int) { early.percent.Store(int32(percent)) })
	a.listen = config.Effective(*n, a.files.StartSettings())
	early.move(a.listen, a.files.StartSettings())
	if err := a.listen.Check(a.membership.Lone()); err != nil {
		return err
	}

	// The replicated state.
	a.changes, a.touched = commit.NewChanges(), index.NewTouched()
	disk := seams.FS
	if disk == nil {
		disk = outlog.OS()
	}
	segments := outlog.Options{Origin: a.membership.NodeID, Copies: a.membership.Standing == member.Several || len(a.opts.Peers) > 1}
	opts := fsm.Options{FS: disk, Dir: filepath.Join(n.DataDir, "segments"), Changed: a.changed, Output: segments, Feed: segments}
	if seams.FS == nil {
		if opts.Shelf, err = spill.Open(filepath.Join(n.DataDir, "history.tmp")); err != nil {
			a.log.Warn("the history stays in memory: can't create a file in the data directory", "error", err)
		} else {
			// Loading the history must not fill the disk: the node would exit again and never reach its reserve.
			opts.Shelf.Room = a.disk.Room
		}
	}
	a.registry.MustRegister(newHistoryFileGauge(opts.Shelf))
	if seams.Machine != nil {
		seams.Machine(&opts)
	}
	a.state = fsm.New(opts)
	a.compactor = output.NewCompactor(a.state, a.disk.Tight)
	a.roster = commit.Roster{ID: a.membership.NodeID, Name: n.Name, State: a.state}
	a.registry.MustRegister(recordMetrics{a.state, a.files.Problems, &a.claims, a.wall})
	a.opts.Timings.Slow = cmp.Or(a.opts.Timings.Slow, n.RaftMultiplier)
	a.disk.ShortenLog(&a.opts.Timings)
	var raftFSM raft.FSM = a.state
	if seams.FSM != nil {
		raftFSM = seams.FSM(a.state)
	}
	cfg := cluster.Config{
		ID: a.membership.NodeID, Name: n.Name, ClusterID: a.membership.ClusterID, Dir: filepath.Join(n.DataDir, "raft"), Memory: seams.Memory, FSM: raftFSM,
		Advertise: a.membership.NodeID, Peers: a.opts.Peers, Timings: a.opts.Timings,
		Lead: a.lead, Handler: a.serveLeader, PeerHandler: a.handlers.ServeNode, SnapshotDue: a.compactor.SnapshotDue,
		Elsewhere: func() []string { return a.membership.Elsewhere(a.gossip) }, Met: a.membership.Met, Idle: a.membership.Standing == member.Undecided,
		Vet:   func(ctx context.Context, who cluster.JoinRequest) (string, error) { return a.registrar.Vet(ctx, who) },
		LogOf: func(id string) uint64 { return max(a.roster.About(id).Log, a.reports.LogEnd(id)) }, NameOf: a.roster.NameOf, Program: commit.EncodeProgram(),
		Logger: a.log, Registerer: a.registry,
	}
	if err := a.openNodePort(&cfg); err != nil {
		return err
	}
	if seams.Cluster != nil {
		seams.Cluster(&cfg)
	}
	if a.node, err = cluster.Open(cfg); err != nil {
		return err
	}
	if err := a.membership.Attach(a.node); err != nil {
		return err
	}
	switch {
	case seams.Gossip != nil:
		a.gossip = seams.Gossip
	case seams.Listen != nil:
		a.gossip = member.Silent{}
	default:
		a.gossip = a.membership.OpenGossip(a.keyring.GossipKeys(), a.listen.Gossip, a.files.Digest, a.wall)
	}

	// What asks other nodes, and takes from them what this one lacks.
	a.peers = peer.NewClient(a.node, a.membership.Working)
	a.reports = health.NewReports(a.peers, a.node, a.wall)
	a.segments = output.NewSegments(a.state, a.peers, a.roster, a.log).WithRoom(a.disk.Room)
	a.scanner = output.NewScanner(a.state)
	a.outputs = output.NewStore(a.state, a.peers, a.changes)
	a.launchKeys = &ingest.LaunchKeys{Keyring: a.keyring, Path: member.KeyPath(n), Cluster: a.membership.ClusterID, State: a.state, Barrier: ingest.SharedBarrier(a.barrier),
		Wall: a.wall, Log: a.log}
	a.gateways = &ingest.Gateways{Roster: a.roster, Members: a.node.Members}
	ownMaster, err := a.saltMaster()
	if err != nil {
		return err
	}
	a.announcer = &member.Announcer{Roster: a.roster, Peers: a.peers, Log: a.log, Facts: func() member.Facts {
		return member.Facts{Gateway: a.gateways.Own, Files: a.files.Digest(), Over: a.files.Over(), Salt: ownMaster != nil}
	}}
	a.salt = salt.New(salt.Options{Node: n, ClusterID: a.membership.ClusterID, Own: ownMaster, State: a.state, Changed: a.changes.Next,
		Cluster: a.node, Peers: a.peers, Term: a.leads.Load, URLs: a.gateways.OfJob, Secrets: a.launchKeys.Secrets, PlayedKey: a.launchKeys.PlayedKey, Wall: a.wall, Log: a.log, Metrics: a.registry})
	a.desk = waiting.NewLocalRegistry(waiting.LocalRegistryOptions{Node: a.membership.NodeID, Wanted: func() bool { return a.state.View().Settings().Waits() }, Log: a.log.With("component", "waiting"),
		Tell: func(ctx context.Context, w waiting.Update) (waiting.UpdateResponse, error) {
			return peer.AskLeader[waiting.UpdateResponse](ctx, a.peers, peer.Waiting, w)
		}})

	// What works while this node leads.
	var proposer Proposer = a.node
	if seams.Proposer != nil {
		proposer = seams.Proposer(a.node)
	}
	a.committer = &commit.Committer{Roster: a.roster, Members: a.node, Proposer: proposer, Wall: a.wall, Claimed: a.claims.Note}
	a.voters = health.Voters{Reports: a.reports, Roster: a.roster}
	a.clocks = &health.Clocks{Voters: a.voters, Log: a.log}
	a.registry.MustRegister(health.Metrics{Disk: a.disk, Clocks: a.clocks})
	a.register = &waiting.LeaderRegistry{Ask: a.askWhoWaits, Log: a.log.With("component", "waiting"),
		HandAt: func(ctx context.Context, node string, h waiting.Dispatch) ([]uint32, error) {
			return peer.Ask[[]uint32](ctx, a.peers, node, peer.HandOverLaunch, h)
		},
		Came: func(machines []string) { a.scheduler.Awaited(machines) },
		Stay: func() bool { return a.salt.Problem() != "" }}
	var waiters scheduler.Waiters = a.register
	if seams.Waiters != nil {
		waiters = seams.Waiters(waiters)
	}
	a.scheduler = scheduler.New(scheduler.Options{
		State:    func(term uint64) scheduler.ReplicatedState { return a.committer.Leadership(term) },
		Launcher: a.launcherFor, Waiters: waiters, Clocks: a.clocks, Wall: a.wall, Logger: a.log,
	})
	a.ingest = ingest.NewLeader(ingest.Options{State: a.state, Committer: a.committer, Barrier: a.barrier, Scheduler: a.scheduler, Launched: a.heardLaunch,
		DiskShort: a.disk.Short})
	a.registrar = &member.Admitter{Membership: a.membership, Committer: a.committer, Roster: a.roster, Node: a.node,
		KeepCopies: a.segments.KeepCopies, Wall: a.wall, Log: a.log}

	// What people ask for.
	a.control = control{a}
	a.members = &member.Overview{Membership: a.membership, Roster: a.roster, Peers: a.peers, Reports: a.reports, Gossip: a.gossip, Masters: a.salt.Masters, Wall: a.wall, Log: a.log}
	a.members.Retention = a.retentionWarnings
	a.doctor = &doctor.Doctor{ClusterID: a.membership.ClusterID, State: a.state, Salt: a.salt, Peers: a.peers, URLs: a.gateways.OfJob,
		Secrets: a.launchKeys.Secrets, Waits: a.register.Waits, Lookup: lookup, Wall: a.wall, Log: a.log,
		Leader: func() (string, bool) { return a.node.LeaderID(), a.leads.Load() != 0 },
		Nodes:  func(ctx context.Context) api.Cluster { cl, _ := a.members.Look(ctx); return cl }}
	a.backups = &backup.Backups{Dir: n.DataDir, Serves: a.membership.Serves(), State: a.state, Roster: a.roster, Peers: a.peers,
		Node: a.node, Applied: a.reports.Applied, Room: a.reports.Room, OwnRoom: a.disk.Room, Wall: a.wall, Log: a.log}
	a.backups.FileSettings = func() saltpeter.Settings {
		if valid := a.files.Valid(); valid != nil {
			return valid.Settings
		}
		return *a.state.View().Settings()
	}
	a.handlers = a.answers()

	// The ports.
	if err := a.openAPI(); err != nil {
		return err
	}
	if a.membership.Serves() {
		if a.listeners.wrapper, err = a.listenTCP("wrapper", a.listen.Wrapper); err != nil {
			return fmt.Errorf("open wrapper port: %w", err)
		}
		a.gateways.Own = ingest.GatewayURL(n, a.listeners.wrapper, a.membership.Lone() && a.files.StartSettings().Launcher == saltpeter.LauncherLocal)
	}
	return a.openGateway()
}

// makeAbsolute makes paths mean the same for processes that run in other directories.
func makeAbsolute(paths ...*string) error {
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

// Run serves until ctx ends or a part fails; then everything is stopped: first leadership is handed on, then the ports
// close. Commands that run on machines go on. ErrRestart means that the node is to be made anew: see Serve.
func (a *App) Run(ctx context.Context) error {
	// Raft outlives the rest: what is in flight when ctx ends still gets its answer.
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		err := a.node.Run(ctx)
		if err != nil {
			a.failed <- err
		}
		return err
	})
	g.Go(func() error { return a.watchHalt(ctx) })
	g.Go(func() error { return a.changes.Deliver(ctx, a.tellParts) })
	g.Go(func() error { return a.files.Run(ctx) })
	g.Go(func() error { return a.files.ReadWhen(ctx, a.opts.Reload) })
	g.Go(func() error { return a.membership.Run(ctx) })
	g.Go(func() error { return a.disk.Watch(ctx) })
	if a.opts.OwnsProcess {
		g.Go(func() error { return gctune.Run(ctx) })
	}
	g.Go(func() error { return a.gossip.Run(ctx) })
	if a.membership.Serves() {
		g.Go(func() error { return a.catchUp(ctx) })
		g.Go(func() error { return a.salt.Run(ctx) })
		g.Go(func() error { return a.announcer.Run(ctx) })
		g.Go(func() error { return a.gateways.Announce(ctx, a.gateway.SetURLs) })
		g.Go(func() error { return a.launchKeys.Watch(ctx) })
		g.Go(func() error { return a.desk.Run(ctx) })
		g.Go(func() error { return a.segments.Fetch(ctx) })
		g.Go(func() error { return a.jobLogs().Run(ctx) })
	}
	if a.listeners.wrapper != nil {
		g.Go(func() error { return a.gateway.Serve(ctx, a.listeners.wrapper) })
	}
	g.Go(func() error { return a.api.KeepSummaries(ctx) })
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

// catchUp notes when this node's replicated state has what was committed before it started, and then compares the files with it.
func (a *App) catchUp(ctx context.Context) error {
	for {
		if a.barrier(ctx) == nil {
			a.caughtUp.Store(true)
			return a.files.Follow(ctx, func() *saltpeter.Revision { return a.state.View().Revision() })
		}
		if !sleep.For(ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// barrier has this node's replicated state hold what was acknowledged before, however long a leader is looked for.
func (a *App) barrier(ctx context.Context) error {
	_, err := a.node.Barrier(ctx)
	return err
}

// watchHalt ends the node when the state machine can't go on.
func (a *App) watchHalt(ctx context.Context) error {
	select {
	case <-a.state.Halted():
		return a.state.Err()
	case <-ctx.Done():
		return nil
	}
}

// Close closes what New opened. Run must have returned.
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
	if a.names != nil {
		a.names.Close()
	}
	if a.state != nil {
		errs = append(errs, a.state.Close())
	}
	return errors.Join(errs...)
}

// documents writes to the search servers of the settings, and tells people on their channels.
func (a *App) documents() *documents.Writers {
	return &documents.Writers{
		Cluster: a.membership.ClusterID, Node: a.opts.Node.Name, State: a.state, Feed: output.NewFeed(a.state, a.changes), Outputs: a.outputs, Page: a.page,
		Log: a.log.With("component", "documents"),
	}
}

// jobLogs makes the sink that writes this node's job log files.
func (a *App) jobLogs() *sinks.LogFiles {
	return sinks.NewLogFiles(sinks.Options{
		Feed: output.NewFeed(a.state, a.changes), Outputs: a.outputs, Dir: a.logDir, Cursor: filepath.Join(a.opts.Node.DataDir, "job-logs.cursor"),
		Logger: a.log.With("component", "sinks"),
	})
}

// logDir is this node's own directory where it was given one, else that of the active settings.
func (a *App) logDir() string {
	if a.opts.Node.Source("logdir") != "default" {
		return a.opts.Node.LogDir
	}
	return a.state.View().Settings().LogDir
}
