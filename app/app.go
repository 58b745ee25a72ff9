package app

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/backup"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/app/delivery"
	"github.com/syscollective/saltpeter/app/doctor"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/app/internal/gctune"
	"github.com/syscollective/saltpeter/app/internal/retention"
	"github.com/syscollective/saltpeter/app/internal/statecheck"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/app/standby"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/dnscache"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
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
	listenAddrs config.ListenerAddresses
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
	settings  appliedSettings

	// Components that run on every node.
	membership    *member.Membership          // this node's membership state
	roster        commit.NodeDirectory        // the name, version and capabilities of each node
	announcer     *member.Announcer           // publishes this node's entry in the roster
	peers         *peer.Client                // sends requests to the leader and other nodes
	handlers      peer.Handlers               // serves requests from other nodes
	healthReports health.NodeReportExchange   // collects health reports from the nodes
	voters        health.Voters               // the other nodes that can become leader
	files         *configsync.Files           // this node's configuration files
	diskGuard     *health.DiskGuard           // keeps the data directory's disk from filling up
	changes       *commit.StateChangeNotifier // notifies components when the replicated state changes
	changedRuns   *index.ChangeTracker        // tracks changed runs for the API's summaries
	segments      output.SegmentReplicator    // fetches the output files that this node is missing
	outputs       output.Store                // reads the stored output of commands
	jobLogs       *sinks.LogFiles             // writes the job log files
	scanner       *output.Scanner             // searches the stored output
	compactor     output.Compactor            // frees the space of deleted output
	gateways      *ingest.Gateways            // the URLs at which wrappers reach the nodes
	launchKeys    *ingest.LaunchKeys          // the keys behind the secrets that wrappers get
	localStandbys *standby.LocalRegistry      // standby (idle) wrappers connected to this node's gateway

	// caughtUp is set once this node has applied all entries that were committed before it started.
	caughtUp atomic.Bool
	// minimumRulesActive is closed once this node has applied the state machine's minimum rules.
	minimumRulesActive chan struct{}

	// Components that are active only while this node is the leader.
	leaderTerm      atomic.Uint64            // the term in which this node leads, or 0
	committer       *commit.Committer        // commits commands to the replicated state
	ingest          *ingest.Leader           // handles wrapper requests that gateways forward
	clusterStandbys *standby.LeaderRegistry  // tracks which node each standby wrapper is connected to
	admitter        *member.Admitter         // admits and removes members
	clocks          *health.ClockSkewMonitor // compares the nodes' clocks
	stateChecker    *statecheck.Checker      // hashes the state, for comparison with the other nodes
	scrubber        *statecheck.Scrubber     // checks the stored files for damage
	claimStats      health.ClaimStats        // measures how late scheduled runs are claimed

	// Components that serve API requests. Requests about machines go to salt and doctor, through machineAPIBackend.
	apiBackend apiBackend
	members    *member.ClusterAdmin
	backups    *backup.Backups

	salt   *launchers.Connections // this node's connections to machines
	doctor *doctor.Doctor

	deletionWarner retention.HistoryDeletionWarner
}

// listeners holds the network listeners for API clients and for wrappers. A field is nil if the node does not listen
// there.
type listeners struct {
	socket  net.Listener   // the API's unix socket
	api     []net.Listener // the API's TCP ports
	wrapper net.Listener   // the gateway's port, to which the wrappers on the machines connect
}

// New opens the node's data directory, cluster key, replicated state and ports. The node does not start working until
// Run is called. The caller must call Close to release these resources.
func New(opts Options) (*App, error) {
	a := &App{
		opts:         opts,
		stateChecker: statecheck.New(),
		scrubber:     statecheck.NewScrubber(),
		wallClock:    opts.Hooks.Wall, // nil except in tests
		registry:     prometheus.NewRegistry(),
		startedAt:    time.Now(),
		raftFailed:   make(chan error, 1),

		minimumRulesActive: make(chan struct{}),
	}
	a.settings.changed = make(chan struct{}, 1)
	a.log = cmp.Or(opts.Log, slog.New(slog.DiscardHandler))
	if a.wallClock == nil {
		a.wallClock = time.Now
	}
	if opts.OwnsProcess {
		gctune.SetMinGCPercent()
	}
	a.registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)

	if err := a.open(); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// Run runs the node until ctx is done or a component fails. On shutdown it first transfers leadership and then closes
// the ports. Commands that are running on machines are not affected.
//
// If Run returns [ErrRestart], the caller must close the node and create a new one, as [Serve] does.
func (a *App) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	start := func(run func(context.Context) error) { g.Go(func() error { return run(ctx) }) }

	// When ctx is done, node.Run hands over the leadership and returns. Raft itself stays open until Close, so that
	// requests in flight still get a response.
	g.Go(func() error {
		err := a.node.Run(ctx)
		if err != nil {
			a.raftFailed <- err // the receiver then limits its wait for the other components, in case the disk hangs
		}
		return err
	})

	// These components run on every node, even on one that is waiting to join or has been removed.
	start(a.waitForStateMachineHalt)
	g.Go(func() error { return a.changes.Deliver(ctx, a.notifyComponents) })
	start(a.watchMinimumRules)
	start(a.files.Run)
	start(a.watchSettings)
	g.Go(func() error { return a.files.ReloadOnRequest(ctx, a.opts.Reload) })
	start(a.membership.Run)
	start(a.diskGuard.Watch)
	if a.opts.OwnsProcess {
		start(gctune.Run)
	}
	start(a.gossip.Run)
	start(a.newOutageReporter().Run)
	start(a.newDiskFailureReporter().ReportRecovery)

	// These run only on a working member of a cluster.
	if a.membership.IsServing() {
		start(a.catchUpThenTrackConfig)
		start(a.salt.Run)
		start(a.announcer.Run)
		g.Go(func() error { return a.gateways.Announce(ctx, a.gateway.SetURLs) })
		start(a.checkKeyFile)
		start(a.localStandbys.Run)
		start(a.segments.Fetch)
		start(a.members.WatchHealth)
		start(a.reportRemovedNodes)
		g.Go(func() error { return a.stateChecker.Run(ctx, a.requestCheckpoint) })
		g.Go(func() error { return a.scrubber.Run(ctx, a.state, a.node.VerifyFiles) })
		start(a.jobLogs.Run)
	}

	// Serve wrappers and API clients.
	if a.listeners.wrapper != nil {
		g.Go(func() error { return a.gateway.Serve(ctx, a.listeners.wrapper) })
	}
	start(a.api.RefreshSummariesLoop)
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

// catchUpThenTrackConfig waits until this node has caught up with the Raft log, and sets a.caughtUp. It then keeps
// comparing the configuration files with the active configuration until ctx is done.
func (a *App) catchUpThenTrackConfig(ctx context.Context) error {
	const retryDelay = 50 * time.Millisecond
	for a.waitForBarrier(ctx) != nil {
		if !sleep.For(ctx, retryDelay) {
			return nil
		}
	}
	a.caughtUp.Store(true)
	sleep.NotifyNonBlocking(a.settings.changed)
	return a.files.TrackActive(ctx, func() *model.Revision { return a.state.View().Revision() })
}

// checkKeyFile stops a node that lacks the key of some runs, so that their wrappers use the other nodes. The only node
// keeps running, because the key may be gone for good. Those runs then end as lost.
func (a *App) checkKeyFile(ctx context.Context) error {
	err := a.launchKeys.CheckKeyFile(ctx)
	if err != nil && len(a.node.Members()) == 1 {
		a.log.Error("some wrappers can't report their results: put the old key back, or kill their runs", "err", err)
		return nil
	}
	return err
}

// waitForBarrier waits until this node has applied all log entries that were acknowledged before the call. If there is
// no leader, it waits for one as long as ctx allows, but only briefly while the minimum rules are missing.
func (a *App) waitForBarrier(ctx context.Context) error {
	_, err := minimumRulesCluster{a.node, a.waitForMinimumRules}.Barrier(ctx)
	return err
}

// waitForStateMachineHalt blocks until the state machine halts. It returns the cause as an error, which makes [App.Run]
// stop the node. If ctx is done first, it returns nil.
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
		if ln == nil {
			continue
		}
		if err := ln.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}

	// A component is nil if New failed before creating it.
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

// newEventForwarder returns the component that delivers events to the configured search servers and notification
// channels.
func (a *App) newEventForwarder() *delivery.EventForwarder {
	return &delivery.EventForwarder{
		ClusterID: a.membership.ClusterID,
		NodeName:  a.opts.Node.Name,
		State:     a.state,
		Feed:      output.NewFeed(a.state, a.changes),
		Outputs:   a.outputs,
		PageURL:   a.pageURL,
		Log:       a.log.With("component", "documents"),
	}
}

// newOutageReporter returns the component that notifies users when this node has no leader.
func (a *App) newOutageReporter() *delivery.OutageReporter {
	const maxContactAge = 5 * time.Second
	return &delivery.OutageReporter{
		Forwarder: a.newEventForwarder(),
		IsMember:  a.membership.IsServing(),
		HasLeader: func() bool {
			age, known := a.node.LeaderContact()
			return known && age < maxContactAge
		},
		StateFile: filepath.Join(a.opts.Node.DataDir, "outage.json"),
	}
}

// newDiskFailureReporter returns the component that notifies users when this node stops because of its disk.
func (a *App) newDiskFailureReporter() *delivery.DiskFailureReporter {
	hasLeader := a.newOutageReporter().HasLeader
	return &delivery.DiskFailureReporter{
		Forwarder: a.newEventForwarder(),
		IsWorking: func() bool {
			free, total := a.diskGuard.Free()
			return hasLeader() && 100*free >= health.MinFreeDiskPercent*total
		},
		MarkerPrefix: filepath.Join(a.opts.Node.DataDir, "disk-failed"),
	}
}

func (a *App) reportRemovedNodes(ctx context.Context) error {
	roster := a.members.Roster
	otherMembers := func() map[string]string {
		names := map[string]string{}
		for _, m := range a.node.Members() {
			if name := roster.NameOf(m.ID); !m.Self {
				names[m.ID] = cmp.Or(name, m.ID)
			}
		}
		return names
	}
	mustReport := func(id string) bool { return a.node.LeaderID() == roster.ID && !a.node.HasStableLink(id) }
	return a.newDiskFailureReporter().ReportRemovals(ctx, otherMembers, mustReport)
}

// newJobLogSink returns the sink that writes this node's job log files.
func (a *App) newJobLogSink() *sinks.LogFiles {
	return sinks.NewLogFiles(sinks.Options{
		Feed:         output.NewFeed(a.state, a.changes),
		Outputs:      a.outputs,
		Dir:          a.jobLogDir,
		HasDiskSpace: func(dir string) bool { return a.diskGuard.AllowJobLogs(dir, a.state.SnapshotSize()) },
		CursorPath:   filepath.Join(a.opts.Node.DataDir, "job-logs.cursor"),
		Logger:       a.log.With("component", "sinks"),

		IsCaughtUp: a.caughtUp.Load,
	})
}

// jobLogDir returns the directory for job logs. It is this node's logdir option if the user set one, and otherwise the
// directory in the cluster's settings.
func (a *App) jobLogDir() string {
	if a.opts.Node.SettingSource("logdir") != "default" {
		return a.opts.Node.LogDir
	}
	return a.state.View().Settings().LogDir
}
