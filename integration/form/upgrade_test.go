//go:build system

package form

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/client"
)

// TestUpgradeOneByOne upgrades three nodes from a version that lacks the newest commands, and downgrades one of them on
// the way. Meanwhile, a job is due every second and a long run is active. A new command must be rejected until all
// nodes support it. Once it has been used, the older version must be unable to run as a member or to join.
func TestUpgradeOneByOne(t *testing.T) {
	tc := newTestCluster(t)
	olderBinary := tc.mustBuildOlder()
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	for i := 1; i <= 3; i++ {
		tc.Nodes[i-1].Bin = olderBinary
		tc.startNode(i, allAddrs...)
	}
	tc.initCluster()
	tc.waitHealthy(2)
	tc.waitForFirstTick()
	from := time.Now()
	longRun, err := tc.nodes[1].Start(t.Context(), client.Start{Job: "long", Key: "long"})
	if err != nil {
		t.Fatal(err)
	}
	tc.assertNewCommandRejected(1, "n1", "n2", "n3")

	tc.restartWithBinary(1, "")
	tc.assertNewCommandRejected(1, "n2", "n3")
	tc.restartWithBinary(2, "")
	tc.assertNewCommandRejected(1, "n3")
	tc.assertNewCommandRejected(3, "n3")
	tc.restartWithBinary(2, olderBinary) // a downgrade is allowed until a new command is used
	tc.assertNewCommandRejected(2, "n2", "n3")
	tc.restartWithBinary(2, "")
	tc.assertNewCommandRejected(2, "n3")
	tc.restartWithBinary(3, "")
	tc.waitFor("the new command is taken", func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[2].CreateToken(ctx, "ci", "viewer", 0)
		return err == nil, err
	})
	for i := 1; i <= 3; i++ {
		got, err := tc.nodes[i].Tokens(t.Context(), false)
		if err != nil || len(got.Items) != 1 {
			t.Errorf("list on n%d = %+v, %v, want 1 item", i, got.Items, err)
		}
	}
	tc.assertOlderBinaryRejected(olderBinary)
	tc.assertLongRunOutput(longRun.Value.ID)
	tc.assertOneRunPerTick(from)
}

// buildOlderOnce returns the path of a binary that lacks the commands added after the first version. It is built once
// for all tests.
var buildOlderOnce func() (string, error)

func buildOlder(dir string) (string, error) {
	cmd := exec.Command("go", "build", "-tags", "baseprogram",
		"-ldflags", "-X github.com/syscollective/saltpeter/internal/buildinfo.version=0.9",
		"-o", dir+"/older/", "./cmd/saltpeter")
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return dir + "/older/saltpeter", nil
}

func (tc *testCluster) mustBuildOlder() string {
	tc.t.Helper()
	path, err := buildOlderOnce()
	if err != nil {
		tc.t.Fatal(err)
	}
	return path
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

// assertNewCommandRejected checks that node i rejects a new command with an error that names one of oldNodes.
func (tc *testCluster) assertNewCommandRejected(i int, oldNodes ...string) {
	tc.t.Helper()
	tc.waitFor("the refusal names one of "+strings.Join(oldNodes, ", "), func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[i].CreateToken(ctx, "ci", "viewer", 0)
		if err == nil {
			tc.t.Fatal("a command that an older member does not support was accepted")
		}
		namesOldNode := slices.ContainsFunc(oldNodes, func(n string) bool {
			return strings.HasPrefix(err.Error(), "node "+n+" (0.9) doesn't know ") &&
				strings.HasSuffix(err.Error(), " yet: upgrade it first")
		})
		return namesOldNode && saltpeter.CodeOf(err) == saltpeter.CodeConflict, err
	})
}

// assertOlderBinaryRejected checks that the older binary can neither run as an existing member nor join as a new node.
func (tc *testCluster) assertOlderBinaryRejected(olderBinary string) {
	tc.t.Helper()
	tc.stopNode(3, syscall.SIGTERM)
	tc.Nodes[3-1].Bin = olderBinary
	tc.startNode(3, tc.addr(1))
	n := tc.nodes[3]
	select {
	case <-n.process.Exited:
	case <-time.After(30 * time.Second):
		tc.t.Fatal("the older binary did not exit on a log with newer commands")
	}
	delete(tc.nodes, 3)
	n.Close()
	text, err := os.ReadFile(tc.dir + "/n3.log")
	if err != nil || n.process.Proc.ProcessState.Success() ||
		!strings.Contains(string(text), "it is older than what the cluster has used") {
		tc.t.Errorf("the older binary ended with %v (log error %v), want a failure saying it is too old",
			n.process.Proc.ProcessState, err)
	}
	tc.Nodes[3-1].Bin = ""
	tc.startNode(3, tc.addr(1))
	tc.waitHealthy(3)

	tc.Nodes[4-1].Bin = olderBinary
	tc.startNode(4, tc.addr(1))
	tc.waitFor("the older program is not admitted", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[4].Status(ctx)
		if err == nil &&
			!strings.Contains(got.Value.Forming, "its program (version 0.9) is older than what this cluster uses") {
			err = fmt.Errorf("forming: %q", got.Value.Forming)
		}
		return err == nil, err
	})
	tc.stopNode(4, syscall.SIGTERM)
}
