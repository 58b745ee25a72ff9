//go:build system && upgrade

package form

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

// newReleasedCluster returns a test cluster whose nodes and wrappers are the programs in the directory OLD_PROGRAMS.
func newReleasedCluster(t *testing.T) *testCluster {
	t.Helper()
	dir := os.Getenv("OLD_PROGRAMS")
	if dir == "" {
		t.Fatal("OLD_PROGRAMS is not set: run make test-upgrade")
	}
	tc := newTestCluster(t)
	for i := range 3 {
		tc.Nodes[i].Bin = dir + "/saltpeter"
	}
	tc.Wrapper = dir + "/sp_wrapper"
	if err := tc.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	return tc
}

// TestUpgradeOneByOne upgrades three nodes, and downgrades one of them on the way. Meanwhile, a job is due every second
// and a long run is active.
func TestUpgradeOneByOne(t *testing.T) {
	tc := newReleasedCluster(t)
	oldBinary := tc.Nodes[0].Bin
	tc.formCluster()
	from := time.Now()
	longRun, err := tc.nodes[1].Start(t.Context(), client.Start{Job: "long", IdempotencyKey: "long"})
	if err != nil {
		t.Fatal(err)
	}

	tc.restartWithBinary(1, "")
	tc.restartWithBinary(2, "")
	tc.assertEqualStates()
	tc.restartWithBinary(2, oldBinary) // a downgrade is allowed until the last node is upgraded
	tc.assertEqualStates()
	tc.restartWithBinary(2, "")
	tc.restartWithBinary(3, "")

	tc.assertEqualStates()
	tc.assertLongRunOutput(longRun.Value.ID)
	tc.assertOneRunPerTick(from)
}

// TestUpgradeWhileStartsWait upgrades node by node, so that any new rules take effect while runs are queued.
func TestUpgradeWhileStartsWait(t *testing.T) {
	tc := newReleasedCluster(t)

	tc.checkResourceLimit(func(_ int, awaitCommands func(int)) {
		for node := 1; node <= 3; node++ {
			tc.restartWithBinary(node, "")
			awaitCommands(10 + 20*node)
		}
		awaitCommands(120) // new rules take effect a few seconds after the last upgrade
	})

	tc.waitFor("all nodes list the same runs", func(ctx context.Context) (bool, error) {
		var first []api.Run
		for node := 1; node <= 3; node++ {
			runs, err := tc.nodes[node].Runs(ctx, nil, 1000)
			switch {
			case err != nil:
				return false, err
			case node == 1:
				first = runs.Items
			case !reflect.DeepEqual(runs.Items, first):
				return false, fmt.Errorf("n%d lists other runs than n1", node)
			}
		}
		return true, nil
	})
}

// restartWithBinary stops node i gracefully, restarts it with the given binary, and waits until the cluster is healthy.
// An empty binary means the current version.
func (tc *testCluster) restartWithBinary(i int, binary string) {
	tc.t.Helper()
	tc.stopNode(i, syscall.SIGTERM)
	tc.Nodes[i-1].Bin = binary
	tc.startNode(i, tc.addr(i%3+1))
	tc.waitHealthy(i)
}

// assertEqualStates has all nodes hash their states at one new entry of the log, and checks that the hashes are equal.
func (tc *testCluster) assertEqualStates() {
	tc.t.Helper()
	var members []api.ClusterMember
	var previous uint64 // the entry of the last comparison before this call
	tc.waitFor("all nodes compare their states", func(ctx context.Context) (bool, error) {
		status, err := tc.nodes[1].Cluster(ctx)
		if err != nil {
			return false, err
		}
		if members == nil {
			for _, member := range status.Value.Members {
				previous = max(previous, member.ComparedAtIndex)
			}
		}
		members = status.Value.Members
		if slices.ContainsFunc(members, func(m api.ClusterMember) bool { return m.ComparedAtIndex <= previous }) {
			_, err := tc.nodes[1].DiagnoseFleet(ctx, "")
			return false, err
		}
		return true, nil
	})

	for _, member := range members {
		if member.Diverged {
			tc.t.Errorf("the state of %s differs", member.Name)
		}
	}
}
