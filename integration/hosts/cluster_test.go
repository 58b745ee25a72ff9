//go:build system

package hosts

import (
	"context"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	_ "github.com/syscollective/saltpeter/app" // invalidates cached test results when the programs change
	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	_ "github.com/syscollective/saltpeter/wrapper" // for the same reason as app
)

// buildOnce builds the programs on its first call, and returns the same binaries to all tests.
var buildOnce func() (rig.Binaries, error)

// TestMain runs all tests in parallel regardless of the number of cores, because they spend most of their time
// waiting.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	dir, err := os.MkdirTemp("", "sp-hosts-bin.")
	if err != nil {
		panic(err)
	}
	buildOnce = sync.OnceValues(func() (rig.Binaries, error) { return rig.Build(dir, "") })
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		panic(err)
	}
	os.Exit(code)
}

// testCluster is a cluster of three nodes, each on its own simulated host.
type testCluster struct {
	*rig.Cluster
	t          *testing.T
	network    *Switch
	hosts      []*Host
	nameServer *NameServer // nil if the nodes use only IP addresses
	clients    map[*rig.Node]*client.Client
}

// newTestCluster marks the test as parallel and sets up a cluster without starting its nodes. The cluster's directory
// is kept if the test fails. It is not under t.TempDir, because the paths of Unix sockets must be short.
func newTestCluster(t *testing.T, jobs []*rig.Job) *testCluster {
	t.Helper()
	t.Parallel()
	testenv.RequireRoot(t)
	bin, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "sp-hosts.")
	if err != nil {
		t.Fatal(err)
	}
	settings := rig.GenerousTimeouts
	if hasIdleHost() {
		settings = ""
	}
	rigCluster, err := rig.NewCluster(dir, bin, 3, jobs, settings)
	if err != nil {
		t.Fatal(err)
	}
	cluster := &testCluster{Cluster: rigCluster, t: t, network: NewSwitch(), clients: map[*rig.Node]*client.Client{}}
	t.Cleanup(cluster.cleanup)
	for i, n := range rigCluster.Nodes {
		cluster.hosts = append(cluster.hosts, cluster.addHost(n, fmt.Sprintf("10.98.0.%d", i+1)))
	}
	return cluster
}

// addHost creates a host with the address addr and assigns node n to it.
func (c *testCluster) addHost(n *rig.Node, addr string) *Host {
	c.t.Helper()
	h, err := c.network.Add(addr)
	if err != nil {
		c.t.Fatal(err)
	}
	n.Addr, n.ExecPrefix = addr, h.CommandPrefix()
	socket := fmt.Sprintf("%s/%s.sock", c.Dir, n.Name)
	c.clients[n], err = client.New(client.Config{Addrs: []client.Addr{{Socket: socket}}})
	if err != nil {
		c.t.Fatal(err)
	}
	return h
}

func (c *testCluster) cleanup() {
	c.Kill()
	for _, apiClient := range c.clients {
		apiClient.Close()
	}
	if c.nameServer != nil {
		c.nameServer.Close()
	}
	c.network.Close()
	if c.t.Failed() {
		c.t.Logf("data is kept in %s%s", c.Dir, c.LogTails())
		return
	}
	if err := os.RemoveAll(c.Dir); err != nil {
		c.t.Error(err)
	}
}

func (c *testCluster) startNodes(nodes ...*rig.Node) {
	c.t.Helper()
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// stopNodes sends sig to all the given nodes at once and waits for them to exit.
func (c *testCluster) stopNodes(sig syscall.Signal, nodes ...*rig.Node) {
	c.t.Helper()
	var group errgroup.Group
	for _, n := range nodes {
		group.Go(func() error { return n.Stop(sig) })
	}
	if err := group.Wait(); err != nil {
		c.t.Fatal(err)
	}
}

// hasIdleHost reports whether a long make target runs the tests. Only then do they check how fast the nodes are.
func hasIdleHost() bool { return longTestsEnabled() || os.Getenv("SP_SITES") != "" }

// timeLimit returns how long the nodes may take for something that they must do within limit on an idle host.
func timeLimit(limit time.Duration) time.Duration {
	if hasIdleHost() {
		return limit
	}
	return await.Limit
}

// waitFor calls check until it succeeds, and returns how long that took.
func (c *testCluster) waitFor(description string, check func(ctx context.Context) error) (elapsed time.Duration) {
	c.t.Helper()
	return c.waitAtMost(timeLimit(time.Minute), description, check)
}

// waitAtMost is waitFor with another timeout.
func (c *testCluster) waitAtMost(
	timeout time.Duration, description string, check func(ctx context.Context) error,
) (elapsed time.Duration) {
	c.t.Helper()
	start := time.Now()
	ctx := c.t.Context()
	if err := rig.WaitFor(ctx, timeout, description, func() error { return check(ctx) }); err != nil {
		c.t.Fatal(err)
	}
	return time.Since(start)
}

// waitForStatusText waits until checkStatusText finds want in the status of node n.
func (c *testCluster) waitForStatusText(n *rig.Node, want string) {
	c.t.Helper()
	c.waitFor(n.Name+" to say "+want, func(ctx context.Context) error { return c.checkStatusText(ctx, n, want) })
}

// checkStatusText returns an error unless node n reports want, either as a fault or as the reason why it is not yet a
// cluster member.
func (c *testCluster) checkStatusText(ctx context.Context, n *rig.Node, want string) error {
	status, err := c.clients[n].Status(ctx)
	if err == nil && !strings.Contains(status.Value.NotMemberReason+strings.Join(status.Value.Faults, "\n"), want) {
		err = fmt.Errorf("%s: %q, %q", n.Name, status.Value.NotMemberReason, status.Value.Faults)
	}
	return err
}

// initCluster initializes a cluster on node n. With force, it does so even if the other nodes may already have a
// cluster.
func (c *testCluster) initCluster(n *rig.Node, force bool) {
	c.t.Helper()
	c.waitFor("a cluster on "+n.Name, func(ctx context.Context) error {
		initialize := c.clients[n].InitCluster
		if force {
			initialize = c.clients[n].ForceInitCluster
		}
		_, err := initialize(ctx)
		return err
	})
}

// waitUntilHealthy waits until all nodes are healthy, and returns how long that took.
func (c *testCluster) waitUntilHealthy() (elapsed time.Duration) {
	c.t.Helper()
	return c.waitFor("all nodes to work", c.CheckHealthy)
}

func (c *testCluster) waitForLeader() (leader *rig.Node) {
	c.t.Helper()
	c.waitFor("a leader", func(ctx context.Context) (err error) {
		leader, err = c.Leader(ctx)
		return err
	})
	return leader
}

// clusterInfo returns the cluster information in the status of node n.
func (c *testCluster) clusterInfo(ctx context.Context, n *rig.Node) (api.ClusterInfo, error) {
	status, err := c.clients[n].Status(ctx)
	return status.Value.Cluster, err
}
