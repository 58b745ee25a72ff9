//go:build system

package hosts

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/integration/rig"
)

// joinName is the DNS name that resolves to all nodes. It is the only join address that the nodes are given.
const joinName = "sp.test"

// blockingJob is the name of a job whose runs continue until a file named "open" exists.
const blockingJob = "lasting"

// dnsCluster is a testCluster whose nodes find each other through a name server.
type dnsCluster struct {
	*testCluster
	numNamedNodes int // number of nodes that advertise a DNS name instead of an IP address
	history       *rig.History
}

// newDNSCluster returns a cluster whose nodes all join joinName. The first numNamedNodes nodes also advertise a DNS
// name of their own.
func newDNSCluster(t *testing.T, numNamedNodes int) *dnsCluster {
	t.Helper()
	cluster := &dnsCluster{
		numNamedNodes: numNamedNodes,
		history:       rig.NewHistory(),
		testCluster: newTestCluster(t, []*rig.Job{
			{Name: "tick", Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
			{Name: blockingJob, Targets: "m1", Machines: 1, OutputBytes: 5000, UntilFile: "open", AllowOverlap: true},
			{Name: rig.JobManual, Targets: "m1,m3", Machines: 2, OutputBytes: 2000, Seconds: 0.5, AllowOverlap: true},
			{Name: rig.JobLong, Targets: "m2", Machines: 1, OutputBytes: 400, Seconds: 300, AllowOverlap: true},
		}),
	}
	dnsHost, err := cluster.network.Add("10.98.0.53")
	if err == nil {
		cluster.nameServer, err = cluster.network.StartNameServer(dnsHost)
	}
	if err != nil {
		t.Fatal(err)
	}
	for i, n := range cluster.Nodes {
		if n.ExecPrefix, err = cluster.nameServer.CommandPrefix(cluster.hosts[i], cluster.Dir); err != nil {
			t.Fatal(err)
		}
		n.Args = []string{"--join", joinName}
		if i < numNamedNodes {
			n.Args = append(n.Args, "--advertise", n.Name+"."+joinName)
		}
	}
	cluster.updateDNSRecords()
	return cluster
}

// updateDNSRecords registers the nodes' current addresses with the name server.
func (c *dnsCluster) updateDNSRecords() {
	var addrs []string
	for _, n := range c.Nodes {
		c.nameServer.Set(n.Name+"."+joinName, n.Addr)
		addrs = append(addrs, n.Addr)
	}
	c.nameServer.Set(joinName, addrs...)
}

// Nodes that join through one shared DNS name must form a single cluster. While the name server is down, the cluster
// must survive the death and restart of its leader. If all nodes move to new addresses, they must wait for the name
// server and then find each other. Jobs are due the whole time, and none may be lost.
func TestClusterSurvivesDNSOutage(t *testing.T) {
	t.Parallel()
	cases := map[string]int{"one by its name": 1}
	if longTestsEnabled() {
		cases["by address"], cases["by name"] = 0, 3
	}
	for name, numNamedNodes := range cases {
		t.Run(name, func(t *testing.T) {
			cluster := newDNSCluster(t, numNamedNodes)
			cluster.formCluster()
			operator := &rig.Operator{Cluster: cluster.Cluster, History: cluster.history, KeyPrefix: "k"}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var operatorGroup errgroup.Group
			operatorGroup.Go(func() error { return operator.RunActions(ctx) })
			if id, err := operator.StartManualRun(ctx, blockingJob); err != nil || id == "" {
				t.Fatalf("start the long-running job: %q, %v", id, err)
			}
			cluster.must(cluster.WaitForRunning(ctx, blockingJob, 1, 1))
			cluster.restartLeaderWithoutDNS()
			cluster.moveAllNodes()
			cluster.must(cluster.ReleaseCommands(blockingJob))
			stop()
			if err := operatorGroup.Wait(); err != nil {
				t.Error(err)
			}
			cluster.stopAndVerify(operator)
		})
	}
}

// formCluster starts the nodes and initializes the cluster. It checks that initialization is rejected while one of
// joinName's addresses does not respond, because that node might belong to another cluster.
func (c *dnsCluster) formCluster() {
	c.t.Helper()
	c.startNodes(c.Nodes[:2]...)
	c.waitForStatusText(c.Nodes[0], "not part of a cluster")
	_, err := c.clients[c.Nodes[0]].InitCluster(c.t.Context())
	if err == nil || !strings.Contains(err.Error(), c.Nodes[2].Addr+":8890 does not answer") {
		c.t.Errorf("InitCluster with n3 down = %v, want an error that n3 does not answer", err)
	}
	c.startNodes(c.Nodes[2])
	c.initCluster(c.Nodes[0], false)
	c.t.Logf("three nodes %s after the cluster began", c.waitUntilHealthy())
	c.waitFor("the jobs", c.WaitForJobs)
	c.history.JobsActiveAt = time.Now()
	for _, n := range c.Nodes[1:] {
		if _, err := c.clients[n].InitCluster(c.t.Context()); err == nil {
			c.t.Errorf("a second InitCluster succeeded on %s", n.Name)
		}
	}
}

// restartLeaderWithoutDNS takes the name server down, kills the leader, and starts that node again.
func (c *dnsCluster) restartLeaderWithoutDNS() {
	c.t.Helper()
	leader, start := c.waitForLeader(), time.Now()
	c.nameServer.SetDown(true)
	c.stopNodes(syscall.SIGKILL, leader)
	c.waitFor("another leader", func(ctx context.Context) error {
		_, err := c.Leader(ctx)
		return err
	})
	c.t.Logf("another leader %s after the death of %s, without a name server", time.Since(start), leader.Name)
	c.startNodes(leader)
	c.t.Logf("it works again %s after its start", c.waitUntilHealthy())
	c.history.RecordNodeOutage(start, time.Now())
}

// moveAllNodes moves all nodes to new addresses while the name server is down, and then restores the name server.
func (c *dnsCluster) moveAllNodes() {
	c.t.Helper()
	start := time.Now()
	c.stopNodes(syscall.SIGTERM, c.Nodes...)
	for i, n := range c.Nodes {
		n.Addr = fmt.Sprintf("10.98.1.%d", i+1)
		if err := c.network.Move(c.hosts[i], n.Addr); err != nil {
			c.t.Fatal(err)
		}
	}
	c.startNodes(c.Nodes...)
	c.waitFor("all to say that they have moved", func(ctx context.Context) error {
		var group errgroup.Group
		// Nodes that advertise a DNS name don't report a move, because their advertised address is unchanged.
		for _, n := range c.Nodes[c.numNamedNodes:] {
			group.Go(func() error { return c.checkStatusText(ctx, n, "it has moved, or its data directory is a copy") })
		}
		return group.Wait()
	})
	c.t.Logf("all say so after %s", time.Since(start))
	c.updateDNSRecords()
	c.nameServer.SetDown(false)
	c.t.Logf("all work at their new addresses %s after the name server was back", c.waitUntilHealthy())
	c.history.RecordNodeOutage(start, time.Now())
}

// stopAndVerify ends all runs and compares the replicated state with the commands' execution logs. It then stops the
// nodes and checks their logs.
func (c *dnsCluster) stopAndVerify(operator *rig.Operator) {
	c.t.Helper()
	end, err := operator.Drain(c.t.Context())
	if err != nil {
		c.t.Fatal(err)
	}
	evidence, err := c.Collect(c.t.Context(), c.history, end)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Log(evidence.Summary())
	for _, violation := range rig.Check(evidence) {
		c.t.Error(violation.Summary())
	}
	if err := c.StopAll(); err != nil {
		c.t.Error(err)
	}
	for _, violation := range c.LogErrors() {
		c.t.Error(violation.Summary())
	}
}
