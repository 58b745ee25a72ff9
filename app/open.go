package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/app/backup"
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/app/doctor"
	"github.com/syscollective/saltpeter/app/health"
	"github.com/syscollective/saltpeter/app/ingest"
	"github.com/syscollective/saltpeter/app/launchers"
	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/app/output"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/app/standby"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/backlog"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/storage/spill"
	"github.com/syscollective/saltpeter/internal/sys/dnscache"
	"github.com/syscollective/saltpeter/scheduler"
)

// open creates the node's components in dependency order. If a component depends on one that is created later, it gets
// a callback instead of a direct reference. a.opts.Seams holds the test hooks, which are unset in production.
func (a *App) open() error {
	if err := a.openDataDir(); err != nil {
		return err
	}

	// Opening can take a while. In the meantime, tell API clients that the node is starting.
	startup := a.startProgressServer()
	defer startup.stop()

	onProgress := func(percent int) { startup.percentRead.Store(int32(percent)) }
	a.files = configsync.Open(&a.opts.Node, a.membership.IsStandalone(), a.log.With("component", "config"), onProgress)
	a.settings.listen = a.chooseListenSettings()
	a.listenAddrs = a.settings.listen.addresses(&a.opts.Node)
	startup.switchAddresses(a.listenAddrs, a.files.StartSettings())
	if err := a.listenAddrs.Check(a.membership.IsStandalone()); err != nil {
		return err
	}

	if err := a.checkSegmentDirs(); err != nil {
		return err
	}
	a.createStateMachine()
	if err := a.openCluster(); err != nil {
		return err
	}
	if err := a.createPeerComponents(); err != nil {
		return err
	}
	a.createLeaderComponents()
	a.createAPIComponents()
	return a.openPorts()
}

// openDataDir prepares the data directory, and loads the node's identity and the cluster's keys.
func (a *App) openDataDir() error {
	nodeCfg := &a.opts.Node
	err := makePathsAbsolute(
		&nodeCfg.DataDir, &nodeCfg.SimulatedStateDir, &nodeCfg.KeyFile, &nodeCfg.Socket, &nodeCfg.LogDir,
		&nodeCfg.ConfigDir,
	)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(nodeCfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}

	// Free disk space first, in case the node last exited because its disk was full.
	a.diskGuard = health.NewDiskGuard(nodeCfg.DataDir, a.opts.Hooks.DiskSpace, a.log)
	if err := errors.Join(backup.RemoveTempFiles(nodeCfg.DataDir), a.diskGuard.ReleaseReserve()); err != nil {
		return fmt.Errorf("tidy data directory: %w", err)
	}

	a.dnsCache = dnscache.Open(filepath.Join(nodeCfg.DataDir, "names.json"), a.lookupHost)
	a.membership, err = member.Open(member.Options{
		Node:      nodeCfg,
		NodeID:    a.opts.NodeID,
		ClusterID: a.opts.ClusterID,
		Static:    len(a.opts.Peers) > 0,
		TryPort:   a.checkNodePortAvailable,
		Lookup:    a.dnsCache.Addresses,
		Log:       a.log,
	})
	if err != nil {
		return err
	}

	if a.keyring, err = a.membership.LoadKeys(); err != nil {
		return err
	}
	if a.keyring.FileWasExposed {
		a.log.Warn(
			"the key file was readable by others and is now mode 0600: rotate the key if someone may have read it")
	}
	return nil
}

// lookupHost resolves a host name without the node's DNS cache.
func (a *App) lookupHost(ctx context.Context, host string) ([]string, error) {
	if lookup := a.opts.Hooks.Lookup; lookup != nil {
		return lookup(ctx, host)
	}
	return net.DefaultResolver.LookupHost(ctx, host)
}

// checkSegmentDirs refuses to start a cluster's only node if all of its output or events are gone. A disk that isn't
// mounted looks like that, and the node would give up for good what is still on it.
func (a *App) checkSegmentDirs() error {
	dataDir := a.opts.Node.DataDir
	isEmpty := func(pattern string) bool {
		found, _ := fs.Glob(os.DirFS(dataDir), pattern)
		return len(found) == 0
	}
	// Without a snapshot, the log writes the files again.
	if isEmpty("raft/snapshots/*") || a.membership.Recovering() || a.opts.Hooks.FS != nil {
		return nil
	}
	for _, dir := range []string{"segments/output", "segments/feed"} {
		if !isEmpty(dir + "/*.seg") {
			continue
		}
		if stored, _ := cluster.InspectDataDir(filepath.Join(dataDir, "raft"),
			a.membership.NodeID); stored.IsOnlyMember {
			return model.Errorf(model.CodeNotFound,
				"%s is missing, empty or unreadable, and no other node has a copy", filepath.Join(dataDir, dir)).
				WithHint("mount it or put it back; to give up its content instead, run: saltpeter recover")
		}
	}
	return nil
}

// createStateMachine creates the replicated state, which stays empty until Raft fills it.
func (a *App) createStateMachine() {
	nodeCfg := &a.opts.Node
	hooks := &a.opts.Hooks
	a.changes = commit.NewStateChangeNotifier()
	a.changedRuns = index.NewChangeTracker()

	// The state machine stores command output and events in files called segments.
	segmentFS := hooks.FS
	if segmentFS == nil {
		segmentFS = outlog.OS()
	}
	logOpts := outlog.Options{
		Origin:          a.membership.NodeID,
		PeersHaveCopies: a.membership.State == member.Clustered || len(a.opts.Peers) > 1,
	}
	fsmOpts := fsm.Options{
		FS:       segmentFS,
		Dir:      filepath.Join(nodeCfg.DataDir, "segments"),
		OnChange: a.recordStateChange,
		Output:   logOpts,
		Feed:     logOpts,
	}
	if hooks.FS == nil {
		fsmOpts.SpillFile = a.openHistoryFile()
	}
	a.registry.MustRegister(newHistoryFileGauge(fsmOpts.SpillFile))
	if hooks.FSMOptions != nil { // adjusts the options of the state machine
		hooks.FSMOptions(&fsmOpts)
	}
	a.state = fsm.New(fsmOpts)
	a.files.Definition = func(d model.Digest) (*model.Job, bool) { return a.state.View().Definition(d) }

	a.compactor = output.NewCompactor(a.state, a.diskGuard.LowOnSpace)
	a.roster = commit.NodeDirectory{ID: a.membership.NodeID, Name: nodeCfg.Name, State: a.state}
	a.registry.MustRegister(stateMetricsCollector{
		state: a.state, problems: a.configProblems, claimStats: &a.claimStats, wallClock: a.wallClock,
	})
}

// openHistoryFile opens the temporary file that keeps the run history out of memory. It returns nil if that fails.
func (a *App) openHistoryFile() *spill.File {
	file, err := spill.Open(filepath.Join(a.opts.Node.DataDir, "history.tmp"))
	if err != nil {
		a.log.Warn("the history stays in memory: can't create a file in the data directory", "error", err)
		return nil
	}
	// Loading the history must not fill the disk. Otherwise the node would exit again before it could restore its disk
	// reserve.
	file.FreeSpace = a.diskGuard.Available
	return file
}

// openCluster opens the node's Raft storage, its port for other nodes, and gossip.
func (a *App) openCluster() (err error) {
	nodeCfg := &a.opts.Node
	hooks := &a.opts.Hooks
	a.opts.Timings.Multiplier = cmp.Or(a.opts.Timings.Multiplier, nodeCfg.RaftMultiplier) // multiplies Raft's timeouts
	a.diskGuard.LimitRaftLog(&a.opts.Timings)
	var raftFSM cluster.StateMachine = a.state
	if hooks.WrapFSM != nil {
		raftFSM = hooks.WrapFSM(a.state)
	}

	cfg := cluster.Config{
		ID:          a.membership.NodeID,
		Name:        nodeCfg.Name,
		ClusterID:   a.membership.ClusterID,
		Dir:         filepath.Join(nodeCfg.DataDir, "raft"),
		Memory:      hooks.Memory,
		FSM:         raftFSM,
		Advertise:   a.membership.NodeID, // a placeholder; openNodePort sets the address, if there is one
		Peers:       a.opts.Peers,
		Timings:     a.opts.Timings,
		Lead:        a.serveAsLeader,
		Handler:     a.handleLeaderRequest,
		PeerHandler: a.handlers.ServeNode,
		SnapshotDue: a.compactor.SnapshotDue,
		// Elsewhere returns addresses of members besides those in the Raft configuration.
		AlternateAddresses: func() []string {
			return a.membership.AlternateAddresses(a.gossip)
		},
		// Met is called if a node of another cluster with the same key asks to join.
		OnDuplicateCluster: a.membership.RecordDuplicateCluster,
		// An idle node runs alone while it waits to join other nodes.
		RefusesJoins: a.membership.State == member.Undecided,
		ValidateJoin: func(ctx context.Context, req cluster.JoinRequest) (string, error) {
			return a.admitter.ValidateJoin(ctx, req)
		},
		// KnownLastIndex returns the highest log index that a member is known to have stored.
		KnownLastIndex: func(id string) uint64 {
			return max(a.roster.Lookup(id).MinLogIndex, a.healthReports.LastApplied(id))
		},
		NameOf:      a.roster.NameOf,
		VersionInfo: commit.EncodeVersionInfo(),
		Logger:      a.log,
		Registerer:  a.registry,
	}
	if err := a.openNodePort(&cfg); err != nil {
		return err
	}
	cfg.WaitForAdmission = cfg.WaitForAdmission || a.membership.HadLog()
	if hooks.ClusterConfig != nil {
		hooks.ClusterConfig(&cfg)
	}
	if a.node, err = cluster.Open(cfg); err != nil {
		return a.membership.AddDamageHint(err)
	}
	if err := a.membership.Attach(a.node); err != nil {
		return err
	}

	switch {
	case hooks.Gossip != nil:
		a.gossip = hooks.Gossip
	case hooks.Listen != nil: // a test has replaced the network
		a.gossip = member.NoGossip{}
	default:
		a.gossip = a.membership.OpenGossip(a.keyring.GossipKeys(), a.listenAddrs.Gossip, a.files.Digest, a.wallClock)
	}
	return nil
}

// createPeerComponents creates the components that talk to other nodes and fetch the data that this node is missing.
func (a *App) createPeerComponents() error {
	nodeCfg := &a.opts.Node
	a.peers = peer.NewClient(minimumRulesCluster{a.node, a.waitForMinimumRules}, a.membership.CheckWorking)
	a.healthReports = health.NewNodeReportExchange(a.peers, a.node, a.wallClock)

	// Stored output.
	a.segments = output.NewSegmentReplicator(a.state, a.peers, a.roster, a.log).WithSpaceLimit(a.diskGuard.Available)
	a.scanner = output.NewScanner(a.state)
	a.outputs = output.NewStore(a.state, a.peers, a.changes)
	a.jobLogs = a.newJobLogSink()

	// Connections to wrappers and Salt masters.
	a.launchKeys = &ingest.LaunchKeys{
		Keyring:   a.keyring,
		Path:      member.KeyPath(nodeCfg),
		ClusterID: a.membership.ClusterID,
		State:     a.state,
		Barrier:   ingest.SharedBarrier(a.waitForBarrier),
		Wall:      a.wallClock,
		Log:       a.log,
	}
	a.gateways = &ingest.Gateways{Roster: a.roster, Members: a.node.Members}
	localMaster, err := a.findLocalSaltMaster()
	if err != nil {
		return err
	}

	a.announcer = &member.Announcer{
		Roster: a.roster,
		// A leader of the previous release activates the minimum rules only after all members have announced
		// themselves.
		Peers: peer.NewClient(a.node, a.membership.CheckWorking),
		Log:   a.log,
		NodeInfo: func() member.NodeInfo {
			return member.NodeInfo{
				GatewayURL:  a.gateways.OwnURL,
				FilesDigest: a.files.Digest(),
				// This is the configuration that was active when the files last changed.
				BaseDigest:     a.files.BaseDigest(),
				HasLocalMaster: localMaster != nil, // a Salt master runs on this host
			}
		},
	}

	a.salt = launchers.New(launchers.Options{
		Node:            nodeCfg,
		ClusterID:       a.membership.ClusterID,
		LocalMaster:     localMaster,
		State:           a.state,
		Changed:         a.changes.Next,
		Cluster:         a.node,
		Peers:           a.peers,
		Term:            a.leaderTerm.Load,
		GatewayURLs:     a.gateways.URLsForJob,
		Secrets:         a.launchKeys.Secrets,
		LocalMachineKey: a.launchKeys.LocalMachineKey, // for machines that are simulated on this host
		Wall:            a.wallClock,
		Log:             a.log,
		Metrics:         a.registry,
	})

	// Standby wrappers are idle processes that wait on machines for a command. Tell reports them to the leader.
	a.localStandbys = standby.NewLocalRegistry(standby.LocalRegistryOptions{
		NodeID:  a.membership.NodeID,
		Enabled: func() bool { return a.state.View().Settings().AllowsStandby() },
		Log:     a.log.With("component", "waiting"),
		SendUpdate: func(ctx context.Context, update standby.ListUpdate) (standby.UpdateResponse, error) {
			return peer.AskLeader[standby.UpdateResponse](ctx, a.peers, peer.UpdateStandbys, update)
		},
	})
	return nil
}

// createLeaderComponents creates the components that are active while this node is the leader.
func (a *App) createLeaderComponents() {
	hooks := &a.opts.Hooks
	var proposer Proposer = a.node
	if hooks.WrapProposer != nil {
		proposer = hooks.WrapProposer(a.node)
	}
	a.committer = &commit.Committer{
		Roster:    a.roster,
		Members:   a.node,
		Proposer:  proposer,
		Wall:      a.wallClock,
		OnClaimed: a.claimStats.Record,
	}

	a.voters = health.Voters{Reports: a.healthReports, Roster: a.roster}
	a.clocks = &health.ClockSkewMonitor{Voters: a.voters, Log: a.log}
	a.registry.MustRegister(health.Metrics{Disk: a.diskGuard, Clocks: a.clocks, Cluster: a.statusOnLeader})

	a.clusterStandbys = &standby.LeaderRegistry{
		RequestLists: a.fetchStandbyWrappers,
		Log:          a.log.With("component", "waiting"),
		// DeliverToNode delivers a launch to the standby wrappers that are connected to the given node.
		DeliverToNode: func(ctx context.Context, node string, dispatch standby.Dispatch) ([]uint32, error) {
			return peer.Ask[[]uint32](ctx, a.peers, node, peer.DispatchLaunch, dispatch)
		},
		OnConnected:        func(machines []string) { a.scheduler.StandbysConnected(machines) },
		OnNewWrapper:       func(machine string) { a.scheduler.StandbyStarted(machine) },
		OnHandshakesQueued: func() { a.scheduler.HandshakesQueued() },
		// While Salt can't start new wrappers, standby wrappers should keep running.
		KeepIdle: func() bool { return a.salt.Fault() != "" },
	}

	var waiters scheduler.StandbyWrappers = a.clusterStandbys
	if hooks.WrapStandbys != nil {
		waiters = hooks.WrapStandbys(waiters)
	}
	a.scheduler = scheduler.New(scheduler.Options{
		State:          func(term uint64) scheduler.ReplicatedState { return a.committer.Leadership(term) },
		Launcher:       a.launcherFor,
		Standbys:       waiters,
		ClusterBacklog: func() backlog.ByJob { return a.members.Backlog() },
		Clocks:         a.clocks,
		WallClock:      a.wallClock,
		Logger:         a.log,
	})

	a.ingest = ingest.NewLeader(ingest.Options{
		State:            a.state,
		Committer:        a.committer,
		Barrier:          a.waitForBarrier,
		Scheduler:        a.scheduler,
		Admit:            a.scheduler.AdmitGrantRequest,
		OnWrapperContact: a.notifyWrapperConnected,
		RefusesOutput:    a.diskGuard.NearlyFull,
	})

	a.admitter = &member.Admitter{
		Membership:   a.membership,
		Committer:    a.committer,
		Roster:       a.roster,
		Node:         a.node,
		CheckRemoval: a.segments.CheckRemoval, // fails if a leaving member has the only copy of some output
		Wall:         a.wallClock,
		Log:          a.log,
	}
}

// createAPIComponents creates the components that serve user requests.
func (a *App) createAPIComponents() {
	a.apiBackend = apiBackend{a}
	a.registry.MustRegister(backlogCollector(a.ownBacklog))
	a.members = &member.ClusterAdmin{
		Membership:      a.membership,
		Roster:          a.roster,
		Peers:           a.peers,
		Reports:         a.healthReports,
		Gossip:          a.gossip,
		Masters:         a.salt.Masters,
		SaltFault:       a.salt.Fault,
		OwnBacklog:      a.ownBacklog,
		Wall:            a.wallClock,
		Log:             a.log,
		RetentionAlerts: a.retentionWarnings,
	}

	a.doctor = &doctor.Doctor{
		ClusterID:   a.membership.ClusterID,
		State:       a.state,
		Salt:        a.salt,
		Peers:       a.peers,
		GatewayURLs: a.gateways.URLsForJob,
		Secrets:     a.launchKeys.Secrets,
		HasStandby:  a.clusterStandbys.HasStandby, // reports whether a machine has a standby wrapper
		Lookup:      a.lookupHost,
		Wall:        a.wallClock,
		Log:         a.log,
		Leader:      func() (id string, self bool) { return a.node.LeaderID(), a.leaderTerm.Load() != 0 },
		Nodes:       a.inspectAfterCheckpoint,

		RecordDialResults: a.newReachRecorder().Record,
		HostReports: func(ctx context.Context) map[string]health.HostReport {
			return a.healthReports.QueryHostReports(ctx, a.node.Members())
		},
	}

	a.backups = &backup.Backups{
		TempDir:           a.opts.Node.DataDir,
		IsServing:         a.membership.IsServing(),
		State:             a.state,
		Roster:            a.roster,
		Peers:             a.peers,
		Node:              a.node,
		AppliedIndexes:    a.healthReports.QueryAppliedIndexes,
		AvailableSpace:    a.healthReports.AvailableSpace, // free disk space of each member
		OwnAvailableSpace: a.diskGuard.Available,
		Wall:              a.wallClock,
		Log:               a.log,
	}
	a.backups.FileSettings = func() model.Settings {
		if valid := a.files.LatestValid(); valid != nil {
			return valid.Settings
		}
		return *a.state.View().Settings()
	}

	// This comes last, because the handlers refer to most other components.
	a.handlers = a.newPeerHandlers()
}

// makePathsAbsolute makes each non-empty path absolute, in place, so that processes with another working directory can
// use it.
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
