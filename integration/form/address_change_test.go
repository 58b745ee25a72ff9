//go:build system

package form

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// waitForFault waits until the status of node i lists a fault that contains want.
func (tc *testCluster) waitForFault(i int, want string) {
	tc.t.Helper()
	tc.waitFor(fmt.Sprintf("n%d to say %q", i, want), func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Status(ctx)
		return slices.ContainsFunc(got.Value.Faults, func(f string) bool { return strings.Contains(f, want) }), err
	})
}

// After a move to another network, all nodes restart with new addresses. They must find each other through --join, and
// the wrappers must find them.
func TestAllNodesGetNewAddresses(t *testing.T) {
	tc := newTestCluster(t)
	tc.formCluster()
	for i := 1; i <= 3; i++ {
		tc.stopNode(i, syscall.SIGTERM)
		tc.Nodes[i-1].Addr = fmt.Sprintf("%s.%d", tc.Subnet, 10+i)
	}
	from := time.Now()
	for i := 1; i <= 3; i++ {
		tc.startNode(i, tc.addr(1), tc.addr(2), tc.addr(3))
	}
	leader := tc.waitHealthy(2)
	t.Logf("all well %s after the move", time.Since(from).Round(time.Millisecond))
	run := tc.startLongRunViaFollower(leader)
	got, err := tc.nodes[1].Cluster(t.Context())
	if err != nil || slices.ContainsFunc(got.Value.Members, func(m api.ClusterMember) bool {
		return !strings.HasPrefix(m.Address, tc.Subnet+".1") || len(m.Address) < len(tc.addr(1))
	}) {
		t.Errorf("members = %+v, %v, want all at their new addresses", got.Value.Members, err)
	}
	tc.assertLongRunOutput(run)
}

// A fourth node is started from a copy of a follower's data directory. When two of the original nodes die, the third
// must not form a majority with the copy.
func TestCopiedDataDirCannotFormMajority(t *testing.T) {
	tc := newTestCluster(t)
	leader := tc.formCluster()
	copied, other := leader%3+1, (leader+1)%3+1
	tc.stopNode(copied, syscall.SIGTERM) // a copy of files that change would be damaged
	if err := os.CopyFS(tc.dataDir(4), os.DirFS(tc.dataDir(copied))); err != nil {
		t.Fatal(err)
	}
	tc.startNode(copied)
	tc.waitHealthy(copied)
	tc.startNode(4, tc.addr(1), tc.addr(2), tc.addr(3))
	tc.waitForFault(4, "runs with the same data directory")
	tc.stopNode(copied, syscall.SIGKILL)
	tc.stopNode(leader, syscall.SIGKILL)
	tc.waitFor("the loss of the leader", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[other].Status(ctx)
		return err == nil && got.Value.Cluster.Leader == "", err
	})
	for deadline := time.Now().Add(5 * time.Second); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		for _, i := range []int{other, 4} {
			if got, err := tc.nodes[i].Status(t.Context()); err == nil && got.Value.Node.Role == "leader" {
				t.Fatalf("n%d became leader with the vote of a copied data directory", i)
			}
		}
	}
	tc.startNode(copied)
	tc.startNode(leader)
	tc.waitHealthy(other)
}
