package sim

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/keys"
	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

const clusterID = "5a17be7e-0000-4000-8000-000000000001"

// world is one simulation. It holds the nodes, the machines, the network and Salt, and the records that the checks use.
type world struct {
	t       *testing.T
	seed    uint64
	plan    *plan
	dir     string
	history *history
	net     *vnet.Network
	keyring *keys.Keyring

	keyFile    string
	nodes      []*node
	machines   []*machine
	salt       *fakeSalt
	executions executionLog
	commits    *commitLog
	files      *configFiles
	operator   *operator
	readers    *readChecker

	proposals    proposalLog
	clocks       clockLog
	faultPeriods faultPeriods

	// onGrant, if set, is called with each grant's wrapper before the wrapper receives the grant.
	onGrant atomic.Pointer[func(p *wrapperProcess)]
	// onPropose, if set, is called after a leader's proposal is committed. The proposer receives the error that it
	// returns.
	onPropose atomic.Pointer[func(cmd fsm.Command) error]

	// onlyLaunchNode, if set, replaces the gateways that new wrappers are given.
	onlyLaunchNode atomic.Pointer[node]
	// dropKillNotifications makes nodes apply kills without notifying their gateways, as happens when a kill arrives in
	// a snapshot.
	dropKillNotifications atomic.Bool

	lastLeader     atomic.Pointer[node] // node that most recently committed a proposal
	hadNetworkLoss atomic.Bool          // connections have been set to break at random; never reset
	faultsStopped  atomic.Bool
	lastWrapperID  atomic.Int64
	connections    atomic.Int64 // the wrappers' dials that a node has answered

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu   sync.Mutex // guards rand
	rand *rand.Rand
}

// newWorld creates the world for plan p. The directory dir must not be shared with another world.
func newWorld(t *testing.T, p *plan, keyring *keys.Keyring, keyFile, dir string) *world {
	w := &world{
		t:       t,
		seed:    p.seed,
		plan:    p,
		dir:     dir,
		history: newHistory(),
		net:     vnet.New(p.seed),
		keyring: keyring,
		keyFile: keyFile,
		rand:    rand.New(rand.NewPCG(p.seed, 2)),
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.commits = newCommitLog(w)
	w.operator = newOperator(w)
	w.readers = &readChecker{w: w}
	for _, name := range []string{"a", "b", "c"}[:p.numNodes] {
		w.nodes = append(w.nodes, nil)
		w.nodes[len(w.nodes)-1] = newNode(w, name)
	}
	w.salt = newFakeSalt(w)
	for _, name := range p.machines {
		w.machines = append(w.machines, newMachine(w, name))
	}
	w.files = newConfigFiles(w)
	w.setNetworkDelays()
	return w
}

// setNetworkDelays assigns a random delay to each direction between every two hosts.
func (w *world) setNetworkDelays() {
	var hosts []string
	for _, n := range w.nodes {
		hosts = append(hosts, n.name)
	}
	for _, m := range w.machines {
		hosts = append(hosts, m.name)
	}
	hosts = append(hosts, operatorHost)
	for _, from := range hosts {
		for _, to := range hosts {
			if from != to {
				w.net.SetDelay(from, to, w.randDuration(w.plan.maxNetworkDelay))
			}
		}
	}
}

func (w *world) machineByName(name string) *machine {
	for _, m := range w.machines {
		if m.name == name {
			return m
		}
	}
	return nil
}

// randDuration returns a random duration in [0, d), or 0 if d is not positive.
func (w *world) randDuration(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Duration(w.rand.Int64N(int64(d)))
}

// shouldInjectFault returns true with the given probability. It always returns false once faults have stopped.
func (w *world) shouldInjectFault(probability float64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.Float64() < probability && !w.faultsStopped.Load()
}

func (w *world) randIntN(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n)
}

// sleepJitter sleeps for a short random time, so that a fault can occur between two steps of the caller.
func (w *world) sleepJitter() {
	if d := w.plan.maxJitter; d > 0 {
		time.Sleep(w.randDuration(d))
	}
}

// sleepContext sleeps for d. It returns an error early if ctx is canceled or the world shuts down.
func (w *world) sleepContext(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
}

func (w *world) sleep(d time.Duration) { _ = w.sleepContext(w.ctx, d) }

func (w *world) startNodes() {
	for _, n := range w.nodes {
		n.start()
	}
}

// shutdown stops all nodes and wrappers, and waits for their goroutines.
func (w *world) shutdown() {
	w.cancel()
	for _, m := range w.machines {
		m.gate.open()
	}
	for _, n := range w.nodes {
		n.gate.open()
	}
	w.net.HealAll()
	for _, n := range w.nodes {
		w.net.Resume(n.name)
	}
	for _, m := range w.machines {
		w.net.Resume(m.name)
	}
	for _, n := range w.nodes {
		n.stop()
	}
	w.wg.Wait()
	// net/http leaves dial goroutines running that can't be waited for.
	time.Sleep(5 * time.Second)
}

func (w *world) wrapperLogger(machine string, id int) *slog.Logger {
	if l := w.logger(machine); l != nil {
		return l.With("wrapper", id)
	}
	return slog.New(slog.DiscardHandler)
}

// newClusterKey creates a cluster key that all worlds of a test can share.
func newClusterKey(t *testing.T) (keyring *keys.Keyring, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "key")
	keyring, err := keys.LoadOrCreate(file)
	if err != nil {
		t.Fatal(err)
	}
	return keyring, file
}

// memoryTempDir returns a temporary directory, in memory if there is plenty of room. The simulation does not test real
// disk syncs.
func memoryTempDir(t *testing.T) string {
	t.Helper()
	var disk syscall.Statfs_t
	if err := syscall.Statfs("/dev/shm", &disk); err == nil && disk.Bavail*uint64(disk.Bsize) > 1<<30 {
		if dir, err := os.MkdirTemp("/dev/shm", "saltpeter-sim-*"); err == nil {
			t.Cleanup(func() { os.RemoveAll(dir) })
			return dir
		}
	}
	return t.TempDir()
}
