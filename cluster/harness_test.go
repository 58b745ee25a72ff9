package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/storage/entry"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// testFSM is a state machine that records every command in order. It fails to apply the command "halt".
type testFSM struct {
	snapshotSize atomic.Int64 // what SnapshotSize reports

	mu            sync.Mutex // guards the fields below
	Lines         []string
	Index         uint64
	batchSizes    []int // number of commands in each non-empty entry since Open
	block         chan struct{}
	failSnapshots int // number of upcoming snapshots that fail

	worked atomic.Uint64
}

func (f *testFSM) SnapshotSize() int64 { return f.snapshotSize.Load() }

func (f *testFSM) Apply(log *raft.Log) any {
	f.mu.Lock()
	block := f.block
	f.mu.Unlock()
	if block != nil {
		<-block
	}
	cmds, err := entry.SplitCommands(log.Data)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	results := make([]any, len(cmds))
	for i, cmd := range cmds {
		if string(cmd) == "halt" {
			return errors.New("unknown command")
		}
		f.Lines = append(f.Lines, string(cmd))
		results[i] = len(f.Lines)
	}
	f.Index = log.Index
	if len(cmds) > 0 {
		f.batchSizes = append(f.batchSizes, len(cmds))
	}
	return results
}

func (f *testFSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failSnapshots > 0 {
		f.failSnapshots--
		return nil, errors.New("no snapshot")
	}
	data, err := json.Marshal(f)
	return testSnapshot(data), err
}

func (f *testFSM) Restore(r io.ReadCloser) error {
	var next testFSM
	if err := json.NewDecoder(r).Decode(&next); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Lines, f.Index = next.Lines, next.Index
	return nil
}

func (f *testFSM) AppliedIndex() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.Index
}

func (f *testFSM) Progress() uint64 { return f.worked.Load() }

func (f *testFSM) lines() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string(nil), f.Lines...)
}

func (f *testFSM) snapshotFailuresLeft() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failSnapshots
}

func (f *testFSM) count(line string) int {
	n := 0
	for _, l := range f.lines() {
		if l == line {
			n++
		}
	}
	return n
}

type testSnapshot []byte

func (s testSnapshot) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(s)
	return errors.Join(err, sink.Close())
}
func (testSnapshot) Release() {}

// testCluster is a cluster on a virtual network. It must be used inside a synctest bubble.
type testCluster struct {
	t         *testing.T
	net       *vnet.Network
	keyring   *keys.Keyring // nil disables TLS
	ids       []string
	configure func(id string, cfg *Config) // modifies each node's Config before it starts
	hosts     map[string]string            // host by node ID; the default is the ID itself

	mu    sync.Mutex // guards nodes in tests that run clients and faults concurrently
	nodes map[string]*testNode
}

type testNode struct {
	*Node
	fsm    *testFSM
	memory *MemoryStorage
	done   chan struct{} // closed when Run has returned and err is set
	err    error
	cancel context.CancelFunc
}

// Call is Node.Call for requests and responses that are plain byte slices.
func (n *testNode) Call(ctx context.Context, prio Priority, kind byte, payload []byte) ([]byte, error) {
	got, err := n.Node.Call(ctx, prio, kind, payload, func() ([]byte, error) { return payload, nil })
	resp, _ := got.([]byte)
	return resp, err
}

func newTestCluster(t *testing.T, ids ...string) *testCluster {
	t.Helper()
	tc := &testCluster{t: t, net: vnet.New(1), ids: ids, nodes: map[string]*testNode{}}
	for _, id := range ids {
		tc.nodes[id] = &testNode{memory: NewMemoryStorage()}
	}
	return tc
}

// startThreeNodes starts the nodes a, b and c, and waits for a leader.
func startThreeNodes(t *testing.T, configure func(id string, cfg *Config)) (tc *testCluster, leader string) {
	t.Helper()
	tc = newTestCluster(t, "a", "b", "c")
	tc.configure = configure
	tc.startAll()
	return tc, tc.waitForLeader()
}

func (tc *testCluster) startAll() {
	tc.t.Helper()
	for _, id := range tc.ids {
		tc.start(id)
	}
}

func (tc *testCluster) config(id string) Config {
	tc.t.Helper()
	host := tc.host(id)
	listener, err := tc.net.Host(host).Listen(8890)
	if err != nil {
		tc.t.Fatal(err)
	}
	cfg := Config{
		ID: id, ClusterID: "test", Memory: tc.nodes[id].memory, FSM: &testFSM{},
		Listener: listener, Dial: tc.net.Host(host).Dial, Advertise: host + ":8890", Logger: testLogger(id),
	}
	if len(tc.ids) > 1 {
		for _, peer := range tc.ids {
			cfg.Peers = append(cfg.Peers, Peer{ID: peer, Addr: peer + ":8890"})
		}
	}
	if tc.keyring != nil {
		if cfg.TLS, err = tc.keyring.NodeTLS(id); err != nil {
			tc.t.Fatal(err)
		}
	}
	if tc.configure != nil {
		tc.configure(id, &cfg)
	}
	return cfg
}

// testLogger returns a logger that writes to stderr if the environment variable LOG is set, and nil otherwise. Set LOG
// to debug a failing test.
func testLogger(id string) *slog.Logger {
	if os.Getenv("LOG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})).With("node", id)
}

func (tc *testCluster) start(id string) *testNode {
	tc.t.Helper()
	cfg := tc.config(id)
	node, err := Open(cfg)
	if err != nil {
		tc.t.Fatalf("open %s: %v", id, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n := &testNode{
		Node: node, fsm: cfg.FSM.(*testFSM), memory: tc.nodes[id].memory, done: make(chan struct{}), cancel: cancel,
	}
	tc.setNode(id, n)
	go func() {
		defer close(n.done)
		n.err = node.Run(ctx)
	}()
	return n
}

func (tc *testCluster) setNode(id string, n *testNode) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	tc.nodes[id] = n
}

// stop shuts a node down gracefully and returns the error from Run.
func (tc *testCluster) stop(id string) error {
	tc.t.Helper()
	n := tc.nodes[id]
	if n == nil || n.Node == nil {
		return nil
	}
	n.cancel()
	<-n.done
	if err := n.Close(); err != nil {
		tc.t.Errorf("close %s: %v", id, err)
	}
	tc.setNode(id, &testNode{memory: n.memory, fsm: n.fsm})
	return n.err
}

// crash simulates a node's crash. It disconnects the node before stopping it, so that it can't transfer leadership.
func (tc *testCluster) crash(id string) {
	tc.t.Helper()
	host, others := tc.host(id), tc.ids
	for _, other := range tc.ids {
		others = append(others[:len(others):len(others)], tc.host(other))
	}
	tc.net.Isolate(host, others...)
	tc.net.Crash(host)
	tc.stop(id)
	for _, other := range others {
		tc.net.Heal(host, other)
		tc.net.Heal(other, host)
	}
}

func (tc *testCluster) host(id string) string { return cmp.Or(tc.hosts[id], id) }

func (tc *testCluster) stopAll() {
	tc.t.Helper()
	for _, id := range tc.ids {
		tc.stop(id)
	}
}

// ctxCanceledAfter returns a context that is canceled after d.
func ctxCanceledAfter(d time.Duration) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	time.AfterFunc(d, cancel)
	return ctx
}

// waitForLeader waits until a node that is not in except serves as the leader, and returns its ID.
func (tc *testCluster) waitForLeader(except ...string) string {
	tc.t.Helper()
	for range 2000 {
		for id, n := range tc.nodes {
			if n.Node != nil && n.leading.Load() != nil && !contains(except, id) {
				return id
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
	tc.t.Fatal("no leader within 20 s")
	return ""
}

func contains(list []string, s string) bool {
	return slices.Contains(list, s)
}

// anyFollower returns the ID of a running node other than leader.
func (tc *testCluster) anyFollower(leader string) string {
	for _, id := range tc.ids {
		if id != leader && tc.nodes[id].Node != nil {
			return id
		}
	}
	tc.t.Fatal("no follower")
	return ""
}

// otherIDs returns the IDs of all nodes except id.
func (tc *testCluster) otherIDs(id string) []string {
	var out []string
	for _, other := range tc.ids {
		if other != id {
			out = append(out, other)
		}
	}
	return out
}

func (tc *testCluster) mustPropose(id, cmd string) {
	tc.t.Helper()
	if _, err := tc.nodes[id].Propose(ctxCanceledAfter(10*time.Second), Normal, []byte(cmd)); err != nil {
		tc.t.Fatalf("propose %q on %s: %v", cmd, id, err)
	}
}

// waitForConvergence waits until all running nodes have applied the same commands, and returns them.
func (tc *testCluster) waitForConvergence() []string {
	tc.t.Helper()
	var all []string
	for range 1000 {
		all = nil
		for _, id := range tc.ids {
			if n := tc.nodes[id]; n.Node != nil {
				all = append(all, strings.Join(n.fsm.lines(), "\n"))
			}
		}
		same := true
		for _, lines := range all {
			same = same && lines == all[0]
		}
		if same {
			return strings.Split(all[0], "\n")
		}
		time.Sleep(10 * time.Millisecond)
	}
	tc.t.Fatalf("state machines differ:\n%s", strings.Join(all, "\n---\n"))
	return nil
}

// hasSnapshot reports whether the node has taken or received a snapshot.
func (m *MemoryStorage) hasSnapshot() bool {
	list, err := m.snapshots.List()
	return err == nil && len(list) > 0
}

// runInBubble runs f in a synctest bubble, which uses a fake clock and detects leaked goroutines.
func runInBubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

// faultyLog is a log store whose calls can be made to fail, hang or return corrupt data.
type faultyLog struct {
	raft.LogStore
	mu      sync.Mutex // guards the fields below
	onStore func([]*raft.Log) error
	onGet   func(*raft.Log)
	stored  int
}

func (f *faultyLog) setHooks(onStore func([]*raft.Log) error, onGet func(*raft.Log)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.onStore, f.onGet = onStore, onGet
}

func (f *faultyLog) StoreLogs(logs []*raft.Log) error {
	f.mu.Lock()
	onStore := f.onStore
	f.mu.Unlock()
	if onStore != nil {
		if err := onStore(logs); err != nil {
			return err
		}
	}
	f.mu.Lock()
	f.stored += len(logs)
	f.mu.Unlock()
	return f.LogStore.StoreLogs(logs)
}

func (f *faultyLog) GetLog(index uint64, log *raft.Log) error {
	err := f.LogStore.GetLog(index, log)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && f.onGet != nil {
		data := bytes.Clone(log.Data)
		log.Data = data
		f.onGet(log)
	}
	return err
}

// withFaultyLogs returns a configure function that wraps each node's log in a faultyLog and adds it to logs.
func withFaultyLogs(logs map[string]*faultyLog) func(id string, cfg *Config) {
	return func(id string, cfg *Config) {
		cfg.WrapLogStore = func(inner raft.LogStore) raft.LogStore {
			logs[id] = &faultyLog{LogStore: inner}
			return logs[id]
		}
	}
}

func testLine(i int) string { return fmt.Sprintf("line %04d", i) }
