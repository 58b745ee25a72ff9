package sim

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/app"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wsgateway"
)

// The ports that every node listens on.
const (
	apiPort     = 8888
	wrapperPort = 8889
	nodePort    = 8890
)

// The errors that simulated disk faults and power losses produce.
var (
	errPowerOff = errors.New("power is off")
	errDiskIO   = errors.New("input/output error")
)

// node is a simulated node. Its disk, files and clock persist across restarts of its process.
type node struct {
	master      *saltMaster // on the node's host, or nil
	w           *world
	name        string // also its host name and node ID
	configDir   string
	dataDir     string
	raftStorage *cluster.MemoryStorage
	disk        *crashfs.FS
	gate        pauseGate    // closed while the process is paused
	clockOffset atomic.Int64 // offset of the wall clock, in nanoseconds
	// lastDisrupted is when the node's last pause ends or its last leadership transfer began, in Unix nanoseconds. The
	// node is allowed to exit on its own until 30 seconds after that time.
	lastDisrupted  atomic.Int64
	diskFailing    atomic.Bool  // a disk fault is active, until the next start
	logDiskFailing atomic.Bool  // writes to the Raft log fail
	logWriteTime   atomic.Int64 // how long each write to the Raft log takes, in nanoseconds

	// lifecycleLock is held while the process starts or ends. It is a channel because synctest's clock does not advance
	// while a goroutine waits for a mutex.
	lifecycleLock chan struct{}
	proc          atomic.Pointer[nodeProcess]
}

// nodeProcess is one process of a node, from its start to its exit.
type nodeProcess struct {
	node     *node
	app      *app.App
	state    *fsm.Store
	raft     leadershipTransferrer
	killed   atomic.Bool // the process was killed, so its actions are ignored
	stopping atomic.Bool // the process was asked to exit
	cancel   context.CancelFunc
	exited   chan struct{}
}

type leadershipTransferrer interface {
	TransferLeadership(ctx context.Context) error
}

func newNode(w *world, name string) *node {
	n := &node{
		w:             w,
		name:          name,
		lifecycleLock: make(chan struct{}, 1),
		raftStorage:   cluster.NewMemoryStorage(),
		disk:          crashfs.New(w.seed + uint64(name[0])),
	}
	n.configDir = filepath.Join(w.dir, name, "config")
	n.dataDir = filepath.Join(w.dir, name, "data")
	for _, dir := range []string{n.configDir, n.dataDir} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			w.t.Fatal(err)
		}
	}
	return n
}

func (n *node) addr(port string) string { return net.JoinHostPort(n.name, port) }

// wallClock returns the time on the node's wall clock. It blocks while the node is paused.
func (n *node) wallClock() time.Time {
	n.gate.wait()
	return time.Now().Add(time.Duration(n.clockOffset.Load())).Round(0)
}

// start starts the node's process. It does nothing if the node is already running.
func (n *node) start() {
	n.lifecycleLock <- struct{}{}
	defer func() { <-n.lifecycleLock }()
	if n.proc.Load() != nil || n.w.ctx.Err() != nil {
		return
	}
	n.diskFailing.Store(false)
	n.logDiskFailing.Store(false)
	n.disk.FailWrites(nil, 0)
	n.disk.FailSyncs(nil, 0)
	proc := &nodeProcess{node: n, exited: make(chan struct{})}
	application, err := app.New(n.options(proc))
	if err != nil {
		n.w.history.failf("start", "node %s does not start: %v", n.name, err)
		return
	}
	proc.app = application
	ctx, cancel := context.WithCancel(context.Background())
	proc.cancel = cancel
	n.proc.Store(proc)
	n.w.history.logf("node %s starts", n.name)
	n.w.faultPeriods.addAroundNow(3 * time.Second)
	n.w.wg.Go(func() {
		defer close(proc.exited)
		err := application.Run(ctx)
		if err != nil && !proc.killed.Load() {
			n.w.history.logf("node %s ended: %v", n.name, err)
			n.checkExit(err)
		}
		// Restart the node, as systemd would.
		if !proc.stopping.Load() {
			n.w.wg.Go(func() { n.restart(proc) })
		}
	})
}

// checkExit checks that a node that exited on its own had a valid reason.
func (n *node) checkExit(err error) {
	now := time.Now()
	// A leader with a skewed clock transfers leadership on its own, and a fault may interrupt the transfer.
	transferInterrupted := strings.Contains(err.Error(), "transfer leadership to ") &&
		n.w.faultPeriods.overlaps(now, now)
	excused := now.Sub(time.Unix(0, n.lastDisrupted.Load())) < 30*time.Second || n.w.hadNetworkLoss.Load() ||
		transferInterrupted
	if n.diskFailing.Load() {
		return
	}
	if errors.Is(err, fsm.ErrHalted) || !excused {
		n.w.history.failf("node", "node %s ended by itself: %v", n.name, err)
	}
}

func (n *node) restart(proc *nodeProcess) {
	n.stopProcess(proc)
	n.w.sleep(2 * time.Second)
	n.start()
}

// stopProcess shuts proc down and releases its resources. It does nothing unless proc is the node's current process.
func (n *node) stopProcess(proc *nodeProcess) {
	n.lifecycleLock <- struct{}{}
	defer func() { <-n.lifecycleLock }()
	if n.proc.Load() != proc || proc == nil {
		return
	}
	proc.stopping.Store(true)
	n.gate.open()
	n.w.net.Resume(n.name)
	proc.cancel()
	<-proc.exited
	if err := proc.app.Close(); err != nil && !proc.killed.Load() {
		n.w.history.logf("node %s: close: %v", n.name, err)
	}
	n.proc.Store(nil)
}

// stop shuts the node down gracefully.
func (n *node) stop() { n.stopProcess(n.proc.Load()) }

// kill ends the node's process abruptly. Unless keepPower is set, the disk also loses all unsynced writes.
func (n *node) kill(keepPower bool) {
	proc := n.proc.Load()
	if proc == nil {
		return
	}
	proc.killed.Store(true)
	n.w.net.Crash(n.name)
	if !keepPower {
		n.disk.Crash()
	}
	n.stopProcess(proc)
}

func (n *node) listen(service, _ string) (net.Listener, error) {
	port := map[string]int{"api": apiPort, "wrapper": wrapperPort, "node": nodePort}[service]
	return n.w.net.Host(n.name).Listen(port)
}

func (n *node) options(proc *nodeProcess) app.Options {
	w := n.w
	opts := app.Options{
		Node: config.Node{
			ConfigDir:  n.configDir,
			DataDir:    n.dataDir,
			KeyFile:    w.keyFile,
			Name:       n.name,
			NodePort:   nodePort,
			GossipPort: nodePort + 1,
		},
		NodeID:    n.name,
		ClusterID: clusterID,
		Timings:   w.plan.timings,
		Log:       w.logger(n.name),
		Hooks: app.Hooks{
			Wall: n.wallClock, FS: n.disk, Memory: n.raftStorage, Listen: n.listen, Identity: acceptAllIdentity{},
			DiskSpace: func() (free, total uint64) { return 50 << 30, 100 << 30 },
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				n.gate.wait()
				if proc.killed.Load() {
					return nil, errPowerOff
				}
				return w.net.Host(n.name).Dial(ctx, addr)
			},
			FSMOptions: func(o *fsm.Options) {
				o.CompactRunsAtOnce = true
				o.Feed.SegmentBytes = w.plan.feedBytes / 4
				o.Output.SegmentBytes = w.plan.feedBytes / 4
				notify := o.OnChange
				o.OnChange = func(c fsm.Change) {
					if w.dropKillNotifications.Load() {
						c.Kills = nil
					}
					notify(c)
				}
			},
			WrapFSM: func(m *fsm.Store) cluster.StateMachine {
				proc.state = m
				return recordingFSM{m, proc}
			},
			ClusterConfig: func(c *cluster.Config) { n.configureCluster(proc, c) },
			GatewayConfig: func(c *wsgateway.Config) { n.configureGateway(c) },
			WrapProposer:  func(p app.Proposer) app.Proposer { return n.wrapProposer(proc, p) },
		},
	}
	if w.plan.usesRealDisk {
		opts.Hooks.FS = nil
	}
	if n.master != nil {
		opts.Hooks.Salt = n.master
	}
	if len(w.nodes) > 1 {
		for _, other := range w.nodes {
			opts.Peers = append(opts.Peers, cluster.Peer{ID: other.name, Addr: other.addr("8890")})
		}
	}
	return opts
}

func (n *node) configureCluster(proc *nodeProcess, c *cluster.Config) {
	if !n.w.plan.useTLS {
		c.TLS = nil
	}
	c.WrapLogStore = func(inner raft.LogStore) raft.LogStore { return &faultyLogStore{LogStore: inner, proc: proc} }
	c.WrapStableStore = func(inner raft.StableStore) raft.StableStore { return slowStableStore{inner, n} }
}

func (n *node) configureGateway(c *wsgateway.Config) {
	if !n.w.plan.useTLS {
		c.TLS = nil
	}
}

func (n *node) wrapProposer(proc *nodeProcess, p app.Proposer) app.Proposer {
	if t, ok := p.(leadershipTransferrer); ok {
		proc.raft = t
	}
	return recordingProposer{p, proc}
}

// slowStableStore takes as long for a term or a vote as the node's log takes for entries.
type slowStableStore struct {
	raft.StableStore
	node *node
}

func (s slowStableStore) Set(key, value []byte) error {
	s.node.w.sleep(time.Duration(s.node.logWriteTime.Load()))
	return s.StableStore.Set(key, value)
}

// faultyLogStore is a Raft log store with random write delays. Writes fail after the process is killed, and during a
// disk fault.
type faultyLogStore struct {
	raft.LogStore
	proc *nodeProcess
}

func (s *faultyLogStore) StoreLogs(logs []*raft.Log) error {
	s.proc.node.gate.wait()
	s.proc.node.w.sleepJitter()
	s.proc.node.w.sleep(time.Duration(s.proc.node.logWriteTime.Load()))
	if s.proc.killed.Load() {
		return errPowerOff
	}
	err := s.LogStore.StoreLogs(logs)
	// A write that reports an error may still have been stored.
	if s.proc.node.logDiskFailing.Load() {
		return errDiskIO
	}
	s.proc.node.w.sleepJitter()
	s.proc.node.gate.wait()
	return err
}

func (s *faultyLogStore) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// recordingFSM reports every applied entry to the world's commitLog.
type recordingFSM struct {
	*fsm.Store
	proc *nodeProcess
}

// Apply implements raft.FSM.
func (m recordingFSM) Apply(log *raft.Log) any {
	m.proc.node.gate.wait()
	out := m.Store.Apply(log)
	if !m.proc.killed.Load() {
		m.proc.node.w.commits.recordApply(m.proc, log, out)
	}
	return out
}

// recordingProposer records each successful proposal, and records its node as the latest leader.
type recordingProposer struct {
	app.Proposer
	proc *nodeProcess
}

// Propose implements app.Proposer.
func (p recordingProposer) Propose(
	ctx context.Context, prio cluster.Priority, cmd []byte,
) (cluster.ProposalResult, error) {
	p.proc.node.gate.wait()
	startedAt := time.Now()
	res, err := p.Proposer.Propose(ctx, prio, p.proc.node.w.limitFeed(cmd))
	p.proc.node.gate.wait()
	if err != nil {
		return res, err
	}
	w := p.proc.node.w
	w.lastLeader.Store(p.proc.node)
	w.proposals.add(p.proc.node.name, startedAt, res)
	onPropose := w.onPropose.Load()
	if onPropose == nil {
		return res, nil
	}
	_, decoded, err := fsm.Decode(cmd)
	if err == nil {
		err = (*onPropose)(decoded)
	}
	return res, err
}

// acceptAllIdentity accepts any identity that a machine claims. Identity verification has its own tests.
type acceptAllIdentity struct{}

// Verify implements wsgateway.IdentityVerifier.
func (acceptAllIdentity) Verify(context.Context, string, *wire.IdentityProof, []byte) error {
	return nil
}

func (w *world) logger(name string) *slog.Logger {
	if os.Getenv("SIM_LOG") != "debug" {
		return nil
	}
	dropAttrs := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == "goroutines" {
			return slog.Attr{}
		}
		return a
	}
	opts := &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: dropAttrs}
	return slog.New(slog.NewTextHandler(historyWriter{w, name}, opts))
}

// historyWriter is an io.Writer that adds log lines to the world's history.
type historyWriter struct {
	w    *world
	name string
}

func (h historyWriter) Write(p []byte) (int, error) {
	h.w.history.logf("log %s %s", h.name, string(p[:len(p)-1]))
	return len(p), nil
}
