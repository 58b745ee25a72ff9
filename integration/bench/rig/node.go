package rig

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// These are the publish modes, which determine how a node carries out its launches.
const (
	// PublishRealWrappers starts real wrappers with the local launcher.
	PublishRealWrappers = "really"
	// PublishAsEvent sends every launch to the parent process as a "launch" event.
	PublishAsEvent = "tell"
	// PublishNothing starts nothing, so no machine ever responds.
	PublishNothing = "nobody"
	// PublishInstantResults makes the node's own process commit every grant and result immediately.
	PublishInstantResults = "answer"
	// PublishStandby is like PublishAsEvent, but behaves like Salt, and also starts standby wrappers.
	PublishStandby = "waits"
)

// OutputJob is the name of the job whose targets report output in PublishInstantResults mode.
const OutputJob = "job"

// NodeSpec configures a node. A standalone node reads its configuration from Dir/config. A cluster member reads it from
// SharedDir/config.
type NodeSpec struct {
	Dir     string
	Publish string
	Output  int // bytes that each target of OutputJob reports in PublishInstantResults mode
	// StandbyMachines is the number of machines in PublishStandby mode. If it is 0, the machines are those of
	// local_minions, which can't list 10,000.
	StandbyMachines int
	// OffMachines don't answer pings in that mode. MasterDelay is how long the Salt master takes to accept a publish.
	OffMachines []string
	MasterDelay time.Duration

	// The remaining fields apply to cluster members.
	SharedDir string   `json:"Shared"` // holds the shared config, key and machines; empty for a standalone node
	Bind      string   // the node's IP address; it listens on the default ports
	Join      []string // addresses of all nodes
}

// NodeInfo holds the addresses and identity that a running node reports to the parent process.
type NodeInfo struct {
	Gateway string // host:port
	API     string
	Cluster string
	Pin     string
	Socket  string // path of the API's unix socket
}

// LaunchInfo asks a fleet to start wrappers. If Launch is empty, they are standby wrappers.
type LaunchInfo struct {
	Job, Launch, Token string
	Machines           []string
	Window, Spread     time.Duration // the wrapper's flags of these names
	Delay              time.Duration // the average time until a wrapper starts
}

// nodeRole is the role of a process that runs a real node, built by package app.
type nodeRole struct {
	spec            NodeSpec
	app             *app.App // owned by the goroutine that runs serve, until it returns
	emit            emitFunc
	keyFile         string
	keyring         *keys.Keyring
	cachedClusterID atomic.Pointer[string] // nil until a cluster has been formed

	store             atomic.Pointer[fsm.Store] // replaced when the node's membership state changes
	clusterNode       atomic.Pointer[cluster.Node]
	claims            claimRecorder
	logCounts         logCounter
	snapshots         snapshotRecorder
	addrs             map[string]net.Addr
	ctx               context.Context //nolint:containedctx // lives from setUp to tearDown
	cancel            context.CancelFunc
	running           sync.WaitGroup
	serveErr          error
	assumedLost       atomic.Int64
	snapshotRequested atomic.Bool
	exitCode          atomic.Int64 // reported for every command in PublishInstantResults mode
}

func (n *nodeRole) setUp(raw json.RawMessage, emit emitFunc) (any, error) {
	if err := json.Unmarshal(raw, &n.spec); err != nil {
		return nil, err
	}
	n.emit = emit
	n.addrs = make(map[string]net.Addr)
	settings, err := n.nodeSettings()
	if err != nil {
		return nil, err
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	opts := app.Options{Node: settings, Log: log, OwnsProcess: true, Hooks: n.hooks()}
	if n.app, err = app.New(opts); err != nil {
		return nil, err
	}
	n.keyFile = cmp.Or(settings.KeyFile, filepath.Join(settings.DataDir, "key"))
	if n.keyring, err = keys.Load(n.keyFile); err != nil {
		return nil, errors.Join(err, n.app.Close())
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.running.Go(func() {
		if n.serveErr = n.serve(opts); n.serveErr != nil {
			fmt.Fprintln(os.Stderr, "error:", n.serveErr)
			n.emit("failed", n.serveErr.Error())
		}
	})
	return n.info()
}

// serve runs the node, and rebuilds it whenever a change in its membership state requires a restart.
func (n *nodeRole) serve(opts app.Options) error {
	for {
		err := n.app.Run(n.ctx)
		if !errors.Is(err, app.ErrRestart) || n.ctx.Err() != nil {
			return err
		}
		if err := n.app.Close(); err != nil {
			return err
		}
		if n.app, err = app.New(opts); err != nil {
			return err
		}
	}
}

// nodeSettings returns the node's settings. All paths are under the node's directory, except for those that cluster
// members share.
func (n *nodeRole) nodeSettings() (config.Node, error) {
	dir := n.spec.Dir
	shared := cmp.Or(n.spec.SharedDir, n.spec.Dir)
	args := []string{
		"-c", filepath.Join(shared, "config"),
		"-l", filepath.Join(dir, "log"),
		"--data-dir", filepath.Join(dir, "data"),
		"--local-state", filepath.Join(shared, "machines"),
		"--socket", n.socketPath(),
		"--bind", cmp.Or(n.spec.Bind, "127.0.0.1"),
		"--name", filepath.Base(dir),
	}
	if n.spec.SharedDir != "" {
		args = append(args, "--key-file", filepath.Join(shared, "key"), "--join", strings.Join(n.spec.Join, ","))
	}
	return config.NodeFromArgs(args...)
}

func (n *nodeRole) socketPath() string { return filepath.Join(n.spec.Dir, "sock") }

// info returns the node's addresses and identity. The cluster ID is empty until a cluster has been formed.
func (n *nodeRole) info() (NodeInfo, error) {
	id, err := n.clusterID()
	if err != nil {
		return NodeInfo{}, err
	}
	info := NodeInfo{Cluster: id, Pin: n.keyring.GatewayCAPin().String(), Socket: n.socketPath()}
	if n.spec.SharedDir != "" {
		info.Gateway = n.spec.Bind + ":8889"
		info.API = n.spec.Bind + ":8888"
	} else {
		info.Gateway = n.addrs["wrapper"].String()
		info.API = n.addrs["api"].String()
	}
	return info, nil
}

func (n *nodeRole) clusterID() (string, error) {
	if id := n.cachedClusterID.Load(); id != nil {
		return *id, nil
	}
	text, err := os.ReadFile(filepath.Join(n.spec.Dir, "data", "node.json"))
	if err != nil {
		return "", err
	}
	var id struct {
		Cluster string `json:"cluster_id"`
	}
	if err := json.Unmarshal(text, &id); err != nil {
		return "", err
	}
	if id.Cluster != "" {
		n.cachedClusterID.Store(&id.Cluster)
	}
	return id.Cluster, nil
}

// hooks returns the app hooks that instrument the node and apply its spec.
func (n *nodeRole) hooks() app.Hooks {
	hooks := app.Hooks{
		WrapFSM: func(store *fsm.Store) cluster.StateMachine {
			n.store.Store(store)
			return &recordingFSM{Store: store, recorder: &n.snapshots}
		},
		ClusterConfig: func(c *cluster.Config) {
			c.WrapLogStore = func(s raft.LogStore) raft.LogStore {
				return &countingLogStore{LogStore: s, counter: &n.logCounts}
			}
			isDue := c.SnapshotDue
			c.SnapshotDue = func(since time.Duration) bool { return n.snapshotRequested.Swap(false) || isDue(since) }
		},
		WrapProposer: func(p app.Proposer) app.Proposer {
			if c, ok := p.(*cluster.Node); ok {
				n.clusterNode.Store(c)
			}
			return &recordingProposer{Proposer: p, recorder: &n.claims, assumedLost: &n.assumedLost}
		},
	}
	if n.spec.SharedDir == "" {
		hooks.Listen = func(name, _ string) (net.Listener, error) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err == nil {
				n.addrs[name] = ln.Addr()
			}
			return ln, err
		}
	}
	if n.spec.Publish != PublishRealWrappers {
		machines := MachineNames(n.spec.StandbyMachines)
		hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher {
			fake := fakeLauncher{Launcher: l, node: n}
			if n.spec.Publish == PublishStandby {
				return standbyLauncher{fake, machines}
			}
			return fake
		}
	}
	return hooks
}

// NodeState summarizes a node's replicated state and Raft log.
type NodeState struct {
	Serving    bool // the node is doing the leader's work
	Term       uint64
	Jobs       int
	Unfinished int
	Targets    int
	LogBytes   int64 // total size of the entries stored since the process started
	LogEntries int64
	Snapshots  []SnapshotStats // snapshots taken since the process started
	Readers    int             // change feed readers, such as search servers
	Behind     uint64          // events not yet read, summed over all readers

	AssumedLost int64 // machines that this node has proposed to record as lost
}

func (n *nodeRole) handlers() map[string]handler {
	handlers := commonHandlers()
	handlers["accept"] = withArg(n.machineSeed)
	handlers["ready"] = func(json.RawMessage) (any, error) { return n.info() }
	handlers["state"] = func(json.RawMessage) (any, error) {
		store := n.store.Load()
		clusterNode := n.clusterNode.Load()
		if store == nil || clusterNode == nil {
			return NodeState{}, nil // the node is still waiting for a cluster
		}
		view := store.View()
		backlog := uint64(0)
		for _, r := range view.FeedReaders() {
			backlog += view.NextEventSeq() - r.Next
		}
		status := clusterNode.Status()
		return NodeState{
			Readers:    len(view.FeedReaders()),
			Behind:     backlog,
			Serving:    status.Leading,
			Term:       status.Term,
			Jobs:       view.JobCount(),
			Unfinished: view.UnfinishedCount(),
			Targets:    view.TargetCount(),
			LogBytes:   n.logCounts.bytes.Load(),
			LogEntries: n.logCounts.entries.Load(),
			Snapshots:  n.snapshots.list(),

			AssumedLost: n.assumedLost.Load(),
		}, nil
	}
	handlers["barrier"] = func(json.RawMessage) (any, error) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		return n.clusterNode.Load().Barrier(ctx)
	}
	handlers["snapshot"] = func(json.RawMessage) (any, error) { n.snapshotRequested.Store(true); return nil, nil }
	handlers["commits"] = withArg(n.probeCommits)
	handlers["claims"] = func(json.RawMessage) (any, error) { return n.claims.drain() }
	handlers["start"] = withArg(n.startRun)
	handlers["output"] = withArg(n.targetOutput)
	handlers["fail"] = withArg(func(code int64) (any, error) { n.exitCode.Store(code); return nil, nil })
	handlers["unfinished"] = withArg(n.countUnfinishedRuns)
	return handlers
}

// countUnfinishedRuns counts the unfinished runs of the jobs whose names begin with prefix. It returns 1 if the
// node knows no runs yet, as just after a restart.
func (n *nodeRole) countUnfinishedRuns(prefix string) (any, error) {
	count := 0
	if n.store.Load().View().NextRunNumber() == 1 {
		return 1, nil
	}
	for run := range n.store.Load().View().UnfinishedRuns {
		if strings.HasPrefix(run.Job, prefix) {
			count++
		}
	}
	return count, nil
}

// probeCommits commits barriers (log entries that need no command) one after another for the given duration. It returns
// the time of each commit in Unix nanoseconds.
func (n *nodeRole) probeCommits(duration time.Duration) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), duration)
	defer cancel()
	var commitTimes []int64
	for ctx.Err() == nil {
		if _, err := n.clusterNode.Load().Barrier(ctx); err == nil {
			commitTimes = append(commitTimes, time.Now().UnixNano())
		}
	}
	return commitTimes, nil
}

// startRun starts a manual run of a job and returns the run's number.
func (n *nodeRole) startRun(job string) (any, error) {
	b, err := fsm.Encode(n.envelope(), &fsm.StartRun{
		Request: model.StartRequest{Job: job, IdempotencyKey: fmt.Sprintf("%s-%d", job, time.Now().UnixNano())},
	})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	res, err := n.clusterNode.Load().Propose(ctx, cluster.Normal, b)
	if err != nil {
		return nil, err
	}
	if r, rejected := res.Value.(*fsm.Refusal); rejected {
		return nil, r.AsError()
	}
	return res.Value.(fsm.RunStarted).Run, nil
}

func (n *nodeRole) envelope() fsm.Envelope {
	return fsm.Envelope{Millis: time.Now().UnixMilli(), Actor: "bench", Origin: "bench"}
}

// TargetOutput holds the state of a run's first target, and how many bytes of its output were stored and truncated.
type TargetOutput struct {
	State             string
	Stored, Truncated uint64
}

func (n *nodeRole) targetOutput(run uint64) (any, error) {
	t, ok := n.store.Load().View().Target(model.TargetRef{Run: run})
	if !ok {
		return TargetOutput{}, nil // the run's targets are not resolved yet
	}
	return TargetOutput{State: t.State.String(), Stored: t.StoredBytes, Truncated: t.LeftOutBytes}, nil
}

func (n *nodeRole) tearDown() error {
	if n.cancel == nil {
		return nil
	}
	n.cancel()
	n.running.Wait()
	return errors.Join(n.serveErr, n.app.Close())
}
