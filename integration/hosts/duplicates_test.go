//go:build system

package hosts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// newClusterWithoutDNS returns a cluster whose nodes join each other by IP address.
func newClusterWithoutDNS(t *testing.T) *testCluster {
	t.Helper()
	cluster := newTestCluster(t, []*rig.Job{
		{Name: "tick", Every: 1, Targets: "m1", Machines: 1, OutputBytes: 100, AllowOverlap: true},
	})
	for _, node := range cluster.Nodes {
		node.Args = cluster.JoinArgs()
	}
	return cluster
}

// This test initializes a cluster on each side of a network partition. After the partition heals, both sides must
// report the other cluster, and the suggested fix must work.
func TestDuplicateClustersAreReported(t *testing.T) {
	cluster := newClusterWithoutDNS(t)
	isolated, start := cluster.Nodes[2], time.Now()
	cluster.network.SetDisconnected(cluster.hosts[2], true)
	cluster.startNodes(cluster.Nodes...)
	cluster.initCluster(cluster.Nodes[0], true)
	cluster.initCluster(isolated, true)
	for _, node := range []*rig.Node{cluster.Nodes[0], isolated} {
		cluster.waitFor(node.Name+" to lead", func(ctx context.Context) error {
			if !node.IsLeader(ctx) {
				return fmt.Errorf("it doesn't")
			}
			return nil
		})
	}
	t.Logf("two clusters after %s", time.Since(start))
	cluster.network.SetDisconnected(cluster.hosts[2], false)
	cluster.waitForStatusText(cluster.Nodes[0], "the node at "+isolated.Addr+":8890 belongs to cluster")
	cluster.waitForStatusText(isolated, "belongs to cluster")
	t.Logf("both say so after %s", time.Since(start))

	cluster.stopNodes(syscall.SIGTERM, isolated) // follow the hint from spctl cluster health
	if err := os.RemoveAll(filepath.Join(isolated.Dir, "data")); err != nil {
		t.Fatal(err)
	}
	cluster.startNodes(isolated)
	cluster.waitUntilHealthy()
}

// A node that runs on another host with a copy of a follower's data directory must not take part in the cluster while
// the original is running, even if the leader dies.
func TestCopiedNodeStaysOutOfCluster(t *testing.T) {
	cluster := newClusterWithoutDNS(t)
	cluster.startNodes(cluster.Nodes...)
	cluster.initCluster(cluster.Nodes[0], false)
	cluster.waitUntilHealthy()
	original := cluster.waitForFollower()
	clone := cluster.NewExtraNode()
	cluster.stopNodes(syscall.SIGTERM, original) // a copy of files that change would be damaged
	cluster.must(os.CopyFS(clone.Dir, os.DirFS(original.Dir)))
	cluster.startNodes(original)
	cluster.waitUntilHealthy()
	cluster.addHost(clone, "10.98.0.4")
	clone.Args = cluster.JoinArgs()
	cluster.startNodes(clone)
	defer cluster.stopNodes(syscall.SIGKILL, clone)
	cluster.waitForStatusText(clone, "runs with the same data directory")
	leader := cluster.Nodes[0]
	if leader == original {
		leader = cluster.Nodes[1]
	}
	cluster.must(cluster.TransferLeadership(t.Context(), leader))
	cluster.stopNodes(syscall.SIGKILL, leader)
	cluster.waitFor("another leader", func(ctx context.Context) error {
		if clone.IsLeader(ctx) {
			cluster.t.Fatal("the copied node became leader")
		}
		_, err := cluster.Leader(ctx)
		return err
	})
	for deadline := time.Now().Add(time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if clone.IsLeader(cluster.t.Context()) {
			cluster.t.Fatal("the copied node became leader after another node was elected")
		}
	}
	cluster.startNodes(leader)
	cluster.waitUntilHealthy()
	cluster.waitForStatusText(clone, "runs with the same data directory")
}
