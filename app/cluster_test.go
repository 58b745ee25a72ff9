package app

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/member"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/test/crashfs"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// testCluster is a cluster of three complete nodes that runs in a synctest bubble.
type testCluster struct {
	t            *testing.T
	dir          string
	net          *vnet.Network
	nodes        map[string]*App
	disks        map[string]*crashfs.FS
	logs         map[string]*cluster.MemoryStorage
	stopFuncs    map[string]func()
	clockOffsets map[string]*atomic.Int64 // offset of each node's wall clock, in nanoseconds
	killed       map[string]bool          // nodes being killed, whose exit errors are ignored
	// gossip, if set, replaces the gossip layer on all nodes.
	gossip member.Gossip
	// adjustOptions, if set, changes a node's options before the node starts.
	adjustOptions func(name string, o *Options)
}

var nodeNames = []string{"a", "b", "c"}

// withCluster runs test on a three-node cluster that has elected a leader. All nodes have the same configuration, with
// one job, "j", that does not become due during the test.
func withCluster(t *testing.T, gossip member.Gossip, test func(tc *testCluster)) {
	t.Helper()
	withCustomCluster(t, func(tc *testCluster) { tc.gossip = gossip }, test)
}

// withCustomCluster is like withCluster, but calls prepare before the nodes start.
func withCustomCluster(t *testing.T, prepare, test func(tc *testCluster)) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/key", []byte(keys.Generate().Hex()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		tc := &testCluster{
			t:            t,
			dir:          dir,
			net:          vnet.New(1),
			nodes:        map[string]*App{},
			disks:        map[string]*crashfs.FS{},
			logs:         map[string]*cluster.MemoryStorage{},
			stopFuncs:    map[string]func(){},
			clockOffsets: map[string]*atomic.Int64{},
			killed:       map[string]bool{},
		}
		prepare(tc)
		for i, name := range nodeNames {
			tc.disks[name], tc.logs[name] = crashfs.New(uint64(i)), cluster.NewMemoryStorage()
			tc.clockOffsets[name] = new(atomic.Int64)
			for _, d := range []string{tc.configDir(name), tc.dataDir(name)} {
				if err := os.MkdirAll(d, 0o700); err != nil {
					t.Fatal(err)
				}
			}
			tc.writeJob(name, "j")
		}
		for _, name := range nodeNames {
			tc.start(name)
		}
		defer func() {
			// A dial over a cut link would block the shutdown.
			tc.net.HealAll()
			for _, name := range nodeNames {
				tc.stop(name)
			}
		}()
		tc.leader()
		test(tc)
	})
}

func (tc *testCluster) configDir(name string) string { return filepath.Join(tc.dir, name, "config") }
func (tc *testCluster) dataDir(name string) string   { return filepath.Join(tc.dir, name, "data") }

// writeJob replaces a node's configuration with one that contains only the given job.
func (tc *testCluster) writeJob(name, job string) {
	tc.t.Helper()
	tc.writeConfig(name, "saltpeter_config: {launcher: local, auth: none}\n"+job+
		": {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n")
}

func (tc *testCluster) writeConfig(name, text string) {
	tc.t.Helper()
	path := tc.configDir(name) + "/jobs.yaml"
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		tc.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		tc.t.Fatal(err)
	}
}

func (tc *testCluster) nodeOptions(name string) Options {
	host := tc.net.Host(name)
	dir := filepath.Join(tc.dir, name)
	nodeFile := filepath.Join(tc.dir, "node.yaml")
	if err := os.WriteFile(nodeFile, nil, 0o600); err != nil {
		tc.t.Fatal(err)
	}
	// Every path is set, because the defaults are outside the test's directory.
	node, err := config.NodeFromArgs("--name", "n-"+name, "-c", tc.configDir(name), "--data-dir", tc.dataDir(name),
		"--key-file", tc.dir+"/key", "-l", dir+"/log", "--local-state", dir+"/machines", "--node-file", nodeFile)
	if err != nil {
		tc.t.Fatal(err)
	}
	node.Socket = ""
	opts := Options{
		Node:   node,
		NodeID: name, ClusterID: "5a17be7e-0000-4000-8000-000000000001",
		Hooks: Hooks{FS: tc.disks[name], Memory: tc.logs[name], Dial: host.Dial, Gossip: tc.gossip,
			Wall: func() time.Time { return time.Now().Round(0).Add(time.Duration(tc.clockOffsets[name].Load())) },
			Listen: func(kind, _ string) (net.Listener, error) {
				return host.Listen(map[string]int{"api": 8888, "wrapper": 8889, "node": 8890}[kind])
			},
			Lookup:        func(context.Context, string) ([]string, error) { return []string{"10.0.0.1"}, nil },
			ClusterConfig: func(c *cluster.Config) { c.TLS = nil },
			DiskSpace:     halfFullDisk,
		},
	}
	for _, other := range nodeNames {
		opts.Peers = append(opts.Peers, cluster.Peer{ID: other, Addr: other + ":8890"})
	}
	if tc.adjustOptions != nil {
		tc.adjustOptions(name, &opts)
	}
	return opts
}

func (tc *testCluster) start(name string) {
	tc.t.Helper()
	a, err := New(tc.nodeOptions(name))
	if err != nil {
		tc.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Run(ctx) }()
	tc.nodes[name] = a
	tc.stopFuncs[name] = func() {
		cancel()
		if err := errors.Join(<-done, a.Close()); err != nil && !tc.killed[name] {
			tc.t.Errorf("%s: %v", name, err)
		}
	}
}

func (tc *testCluster) stop(name string) {
	if stop := tc.stopFuncs[name]; stop != nil {
		delete(tc.stopFuncs, name)
		delete(tc.nodes, name)
		stop()
	}
}

// kill stops a node abruptly, as in a power failure. The node stays cut off from the network.
func (tc *testCluster) kill(name string) {
	tc.killed[name] = true
	tc.net.Isolate(name, nodeNames...)
	tc.net.Crash(name)
	tc.disks[name].Crash()
	tc.stop(name)
	tc.killed[name] = false
}

// leader waits until a node is serving as leader and returns that node.
func (tc *testCluster) leader() *App {
	tc.t.Helper()
	for range 600 {
		for _, a := range tc.nodes {
			if a.node.Status().Leading {
				return a
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
	tc.t.Fatal("no leader within 30 s")
	return nil
}
