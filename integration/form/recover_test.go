//go:build system

package form

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// runRecover runs "saltpeter recover" on node i's data directory, checks the exit code and returns the output.
func (tc *testCluster) runRecover(i, wantCode int, args ...string) string {
	tc.t.Helper()
	args = append([]string{"recover", "--data-dir", tc.dataDir(i), "--node-file", tc.dir + "/node.yaml"}, args...)
	cmd := exec.Command(tc.Bin.Node, args...)
	out, _ := cmd.CombinedOutput() // the exit code is checked below
	if code := cmd.ProcessState.ExitCode(); code != wantCode {
		tc.t.Fatalf("saltpeter %s: exit %d, want %d\n%s", strings.Join(args, " "), code, wantCode, out)
	}
	return string(out)
}

// TestRecoverFromLostMajority destroys two of three nodes with their data. The third node is recovered as a single-node
// cluster, and two new nodes join it.
func TestRecoverFromLostMajority(t *testing.T) {
	tc := newTestCluster(t)
	tc.formCluster()
	longRun, err := tc.nodes[1].Start(t.Context(), client.Start{Job: "long", IdempotencyKey: "long"})
	if err != nil {
		t.Fatal(err)
	}
	run := longRun.Value.ID
	tc.waitForLongRunOutput(3, run)
	for _, i := range []int{1, 2} {
		tc.stopNode(i, syscall.SIGKILL)
		if err := os.RemoveAll(tc.dataDir(i)); err != nil {
			t.Fatal(err)
		}
	}
	if got := tc.runRecover(3, 1, "-y"); !strings.Contains(got, "in use by another process") {
		t.Errorf("recover on a running node = %s, want \"in use by another process\"", got)
	}
	tc.stopNode(3, syscall.SIGKILL)
	stopped := time.Now()
	tc.runRecover(3, 1) // fails because there is no terminal for the confirmation
	dryRun := tc.runRecover(3, 0, "--dry-run")
	if !strings.Contains(dryRun, "3 members") || !strings.Contains(dryRun, "Nothing was changed") {
		t.Errorf("dry run output = %s, want \"3 members\" and \"Nothing was changed\"", dryRun)
	}
	if got := tc.runRecover(3, 0, "-y"); !strings.Contains(got, "Recovered.") {
		t.Errorf("recover output = %s, want \"Recovered.\"", got)
	}
	if got := tc.runRecover(3, 0, "-y"); !strings.Contains(got, "already recovered") {
		t.Errorf("second recover output = %s, want \"already recovered\"", got)
	}
	tc.assertRecoverRejectsEmptyDirs()
	time.Sleep(time.Until(stopped.Add(2 * time.Second))) // the outage must include a scheduled time

	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	tc.startNode(3, allAddrs...)
	tc.waitFor("a leader alone", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[3].Cluster(ctx)
		return err == nil && got.Value.Voters == 1 && got.Value.Leader == "n3", err
	})
	tc.waitFor("maintenance", func(ctx context.Context) (bool, error) {
		list, err := tc.nodes[3].Maintenance(ctx)
		return len(list.Items) == 1 && list.Items[0].Reason == "recovered: check the state first", err
	})
	if got := tc.spctl(3, 0, "jobs", "skips", "tick", "-o", "json"); !strings.Contains(got, `"recovered"`) {
		t.Errorf("skips = %s, want the starts of the outage", got)
	}
	tc.startNode(1, allAddrs...)
	tc.startNode(2, allAddrs...)
	tc.waitHealthy(1)
	tc.waitForLateResults(run)
	tc.spctl(1, 0, "maintenance", "off", "--all")
	tc.waitForNextTick(2)
	tc.stopNode(3, syscall.SIGTERM)
	tc.startNode(3, allAddrs...)
	tc.waitHealthy(3)
	if list, err := tc.nodes[3].Maintenance(t.Context()); err != nil || len(list.Items) != 0 {
		t.Errorf("maintenance after a restart = %+v, %v, want none (no new epoch)", list.Items, err)
	}
}

// Node 3 is recovered by mistake, while the others keep running. Later, one of them restarts, and then both.
func TestLostNodesReportForkAndThenStayOut(t *testing.T) {
	tc := newTestCluster(t)
	tc.formCluster()
	all := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	waitForFailure := func(i int, text string) {
		tc.waitFor(text, func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[i].Health(ctx)
			report := fmt.Sprint(got.Value.Checks)
			return strings.Contains(report, text) && !strings.Contains(report, "cluster remove"), err
		})
	}
	tc.stopNode(3, syscall.SIGTERM)
	tc.waitFor("a leader among the other two", func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[1].Maintenance(ctx) // a read needs a leader
		return err == nil, err
	})
	if got := tc.runRecover(3, 1, "-y", "--key-file", tc.dir+"/key"); !strings.Contains(got, "has a leader") {
		t.Errorf("recover beside a leader = %s, want a refusal", got)
	}
	tc.runRecover(3, 0, "-y") // without the key, it can't ask the others

	tc.startNode(3, tc.addr(3)) // it doesn't know where the others are
	for i := 1; i <= 3; i++ {
		waitForFailure(i, "both clusters start the jobs")
	}
	for range 5 { // each wrapper dials node 3 first in one of three cases
		tc.spctl(1, 0, "exec", "-y", "m*", "--", "true")
	}
	tc.spctl(1, 0, "runs") // node 1 has all five now, even if it doesn't lead
	tc.useLongTimeouts()   // a starting node ignores a late answer
	tc.stopNode(1, syscall.SIGKILL)
	tc.startNode(1, all...)
	waitForFailure(1, "both clusters start the jobs")

	tc.stopNode(1, syscall.SIGKILL)
	tc.stopNode(2, syscall.SIGKILL)
	tc.startNode(1, all...)
	tc.startNode(2, all...)
	waitForFailure(1, "recovered without it")
	waitForFailure(2, "Undo a recovery")

	tc.stopNode(3, syscall.SIGKILL)
	tc.stopNode(1, syscall.SIGTERM)
	tc.runRecover(1, 0, "-y")
	tc.raftMultiplier = 0
	tc.startNode(1, all...)
	tc.spctl(1, 0, "cluster", "wait")
	if got := tc.spctl(1, 0, "runs", "--cause", "exec", "-o", "name"); len(strings.Fields(got)) != 5 {
		t.Errorf("runs after undoing the recovery = %s, want the majority's five", got)
	}
}

func TestRecoverAsRootKeepsOwnerOfFiles(t *testing.T) {
	testenv.RequireRoot(t)
	const owner = 65534
	tc := newTestCluster(t)
	tc.formCluster()
	tc.stopNode(3, syscall.SIGKILL)
	if out, err := exec.Command("chown", "-R", strconv.Itoa(owner), tc.dataDir(3)).CombinedOutput(); err != nil {
		t.Fatalf("chown: %v: %s", err, out)
	}

	tc.runRecover(3, 0, "-y")

	out, err := exec.Command("find", tc.dataDir(3), "!", "-uid", strconv.Itoa(owner)).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("files of another user (%v):\n%s", err, out)
	}
}

func TestRecoverKeepsOnlyStateBeforeEntry(t *testing.T) {
	tc := newTestCluster(t)
	leader := tc.formCluster()
	tc.spctl(leader, 0, "jobs", "pause", "long")
	var status client.Answer[api.Status]
	tc.waitFor("the current index", func(ctx context.Context) (_ bool, err error) {
		status, err = tc.nodes[leader].Status(ctx)
		return err == nil && !status.Value.Stale, err
	})
	tc.spctl(leader, 0, "jobs", "pause", "tick")
	tc.spctl(leader, 0, "jobs", "show", "tick") // the node has the pause now, even if it no longer leads
	for i := 1; i <= 3; i++ {
		tc.stopNode(i, syscall.SIGKILL)
	}

	tc.runRecover(leader, 1, "-y", "--before", "999999")
	tc.runRecover(leader, 0, "-y", "--before", strconv.FormatUint(status.Value.Index+1, 10))
	tc.startNode(leader, tc.addr(leader))

	tc.waitFor("the new epoch", func(ctx context.Context) (bool, error) {
		list, err := tc.nodes[leader].Maintenance(ctx)
		return len(list.Items) == 1, err
	})
	for job, wantPause := range map[string]bool{"long": true, "tick": false} {
		if got, err := tc.nodes[leader].Job(t.Context(), job); err != nil || (got.Value.Paused != nil) != wantPause {
			t.Errorf("%s has the pause %+v, %v; want one: %t", job, got.Value.Paused, err, wantPause)
		}
	}
}

// assertRecoverRejectsEmptyDirs checks that "saltpeter recover" rejects an empty directory, and a directory without
// Raft state.
func (tc *testCluster) assertRecoverRejectsEmptyDirs() {
	tc.t.Helper()
	empty := tc.dir + "/empty"
	if err := os.Mkdir(empty, 0o700); err != nil {
		tc.t.Fatal(err)
	}
	if got := tc.runRecover(3, 1, "-y", "--data-dir", empty); !strings.Contains(got, "not a node's data directory") {
		tc.t.Errorf("recover in an empty directory = %s, want \"not a node's data directory\"", got)
	}
	text, err := os.ReadFile(tc.dataDir(3) + "/node.json")
	if err == nil {
		err = os.WriteFile(empty+"/node.json", text, 0o600)
	}
	if err != nil {
		tc.t.Fatal(err)
	}
	if got := tc.runRecover(3, 1, "-y", "--data-dir", empty); !strings.Contains(got, "no raft state") {
		tc.t.Errorf("recover without a log = %s, want \"no raft state\"", got)
	}
}
