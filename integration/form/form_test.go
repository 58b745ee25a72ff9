//go:build system

package form

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

func TestThreeNodeClusterLifecycle(t *testing.T) {
	tc := newTestCluster(t)
	allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
	for i := 1; i <= 3; i++ {
		tc.startNode(i, allAddrs...)
	}
	for i := 1; i <= 3; i++ {
		tc.waitFor("the node waits", func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[i].Status(ctx)
			return err == nil && strings.Contains(got.Value.NotMemberReason, "not part of a cluster itself") &&
				got.Value.Cluster.Leader == "", err
		})
	}
	if initialized := tc.initCluster(); initialized.ID == "" || initialized.Address != tc.addr(1) {
		t.Fatalf("InitCluster = %+v, want a cluster ID and n1's address", initialized)
	}
	initializedAt := time.Now()
	leader := tc.waitHealthy(2)
	t.Logf("three voters after init: %s", time.Since(initializedAt).Round(time.Millisecond))
	if _, err := tc.nodes[3].InitCluster(t.Context()); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("init on a member = %v, want CodeConflict", err)
	}
	tc.waitForFirstTick()
	from := time.Now()
	run := tc.startLongRunViaFollower(leader)

	tc.stopNode(leader, syscall.SIGKILL)
	killedAt := time.Now()
	tc.waitFor("a run after the leader's death", func(ctx context.Context) (bool, error) {
		_, err := tc.nodes[leader%3+1].Start(ctx, client.Start{Job: "tick", IdempotencyKey: "after"})
		return err == nil, err
	})
	t.Logf("first answer to a start after the leader's death: %s", time.Since(killedAt).Round(time.Millisecond))
	tc.startNode(leader, allAddrs...)
	tc.waitHealthy(leader)

	tc.replaceNode(leader, tc.addr(leader%3+1))
	tc.transferLeadershipToEach()
	tc.assertLongRunOutput(run)
	tc.assertOneRunPerTick(from)
	tc.assertJobLogs(leader)
}

// waitForFirstTick waits until the job "tick", which is due every second, has started running.
func (tc *testCluster) waitForFirstTick() {
	tc.waitFor("the first tick's run", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[2].Runs(ctx, url.Values{"job": {"tick"}}, 5)
		return len(got.Items) > 1, err
	})
}

// startLongRunViaFollower starts the job "long" through a follower, checks that the other nodes show the run
// immediately, and returns its ID.
func (tc *testCluster) startLongRunViaFollower(leader int) (run string) {
	tc.t.Helper()
	follower, other := leader%3+1, (leader+1)%3+1
	started, err := tc.nodes[follower].Start(tc.t.Context(), client.Start{Job: "long", IdempotencyKey: "long"})
	if err != nil {
		tc.t.Fatal(err)
	}
	for _, i := range []int{other, leader} {
		if got, err := tc.nodes[i].Run(tc.t.Context(), started.Value.ID); err != nil {
			tc.t.Errorf("n%d cannot read the run that was just started: %+v, %v", i, got.Value, err)
		}
	}
	return started.Value.ID
}

// replaceNode removes node i from the cluster, waits until the node reports its removal, and joins an empty node in its
// place.
func (tc *testCluster) replaceNode(i int, join string) {
	tc.t.Helper()
	name := fmt.Sprintf("n%d", i)
	other := tc.nodes[i%3+1]
	ctx := tc.t.Context()
	_, err := retry(ctx, func() (client.Answer[api.Removed], error) { return other.RemoveMember(ctx, name, false) })
	if model.CodeOf(err) != model.CodeConflict {
		tc.t.Errorf("removing 1 of 3 members without force = %v, want CodeConflict", err)
	}
	// The leader refuses a removal while another member is slow to answer.
	tc.waitFor("the forced removal", func(ctx context.Context) (bool, error) {
		_, removeErr := other.RemoveMember(ctx, name, true)
		got, err := other.Cluster(ctx)
		return err == nil && got.Value.Voters == 2, cmp.Or(removeErr, err)
	})
	tc.waitFor("the removed node says so", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Status(ctx)
		return strings.Contains(got.Value.NotMemberReason, "was removed from its cluster"), err
	})
	tc.stopNode(i, syscall.SIGTERM)
	for _, dir := range []string{tc.dataDir(i), tc.logDir(i)} {
		if err := os.RemoveAll(dir); err != nil {
			tc.t.Fatal(err)
		}
	}
	tc.startNode(i, join)
	tc.waitHealthy(i)
}

// transferLeadershipToEach transfers leadership to each node in turn.
func (tc *testCluster) transferLeadershipToEach() {
	tc.t.Helper()
	for _, name := range []string{"n1", "n2", "n3"} {
		// A transfer fails if the node doesn't catch up and win within an election timeout.
		tc.waitFor("the transfer to "+name, func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[2].TransferLeader(ctx, name)
			return err == nil && got.Value.To == name, err
		})
	}
}

// assertLongRunOutput lets a run of the job "long" end, and checks that every node has its complete output.
func (tc *testCluster) assertLongRunOutput(run string) {
	tc.t.Helper()
	tc.releaseLongRuns()
	tc.waitFor("the end of the long run", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].Run(ctx, run)
		return got.Value.Final(), err
	})
	for i, n := range tc.nodes {
		if got, err := n.Run(tc.t.Context(), run); err != nil || got.Value.State != "ok" {
			tc.t.Errorf("run state on n%d = %s, %v, want ok", i, got.Value.State, err)
		}
		for _, machine := range []string{"m2", "m3"} {
			var want strings.Builder
			for k := 1; k <= 80; k++ {
				fmt.Fprintf(&want, "line %d of %s\n", k, machine)
			}
			got, err := n.readOutput(tc.t.Context(), run, machine)
			if err != nil || got != want.String() {
				tc.t.Errorf("output of %s on n%d differs: got %d bytes, want %d (error %v)",
					machine, i, len(got), want.Len(), err)
			}
		}
	}
}

// assertOneRunPerTick checks that the job "tick" has exactly one run for every second since from, and no skips.
func (tc *testCluster) assertOneRunPerTick(from time.Time) {
	tc.t.Helper()
	to := time.Now()
	var runsByTick map[int64]int
	tc.waitFor("the last of these seconds", func(ctx context.Context) (bool, error) {
		runsByTick = map[int64]int{}
		runs, err := tc.nodes[2].Runs(ctx, url.Values{"job": {"tick"}}, 1000)
		if err != nil {
			return false, err
		}
		last := int64(0)
		for i := range runs.Items {
			if run := &runs.Items[i]; run.Scheduled != 0 {
				runsByTick[run.Scheduled.Time().Unix()]++
				last = max(last, run.Scheduled.Time().Unix())
			}
		}
		return last >= to.Unix(), nil
	})
	if skips, err := tc.nodes[2].Skips(tc.t.Context(), "tick", 1000); err != nil || len(skips.Items) > 0 {
		tc.t.Errorf("skips = %+v, %v, want none", skips.Items, err)
	}
	seconds := 0
	for at := from.Unix() + 1; at < to.Unix(); at++ {
		seconds++
		if runsByTick[at] != 1 {
			tc.t.Errorf("tick %s has %d runs, want 1", time.Unix(at, 0).UTC().Format(time.TimeOnly), runsByTick[at])
		}
	}
	tc.t.Logf("%d seconds", seconds)
}

// assertJobLogs checks that each node's job log, including that of the replaced node, records every successful run
// exactly once.
func (tc *testCluster) assertJobLogs(replacedNode int) {
	tc.t.Helper()
	runs, err := tc.nodes[1].Runs(tc.t.Context(), url.Values{"job": {"tick"}, "state": {"ok"}}, 1000)
	if err != nil {
		tc.t.Fatal(err)
	}
	for i := 1; i <= 3; i++ {
		tc.waitFor(fmt.Sprintf("the log of n%d (new: n%d)", i, replacedNode), func(context.Context) (bool, error) {
			text, err := os.ReadFile(tc.logDir(i) + "/tick.log")
			if err != nil {
				return false, err
			}
			for k := range runs.Items {
				id := runs.Items[k].ID
				for _, record := range []string{
					"###### Starting " + id + " at ", "###### Finished " + id + " at ", "\ntick " + id + "\n",
				} {
					if n := strings.Count("\n"+string(text), record); n != 1 {
						return false, fmt.Errorf("%d times %q", n, record)
					}
				}
			}
			return true, nil
		})
	}
}

func TestStandaloneNodeBecomesFirstMember(t *testing.T) {
	tc := newTestCluster(t)
	tc.startNode(1)
	var earlierRun string
	tc.waitFor("a run while alone", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].Runs(ctx, url.Values{"job": {"tick"}, "state": {"ok"}}, 5)
		if len(got.Items) > 0 {
			earlierRun = got.Items[0].ID
		}
		return earlierRun != "", err
	})
	tc.initCluster()
	tc.startNode(2, tc.addr(1))
	tc.startNode(3, tc.addr(2)) // node 2 may not be a member yet
	tc.waitHealthy(3)
	if got, err := tc.nodes[3].Run(t.Context(), earlierRun); err != nil || got.Value.State != "ok" {
		t.Errorf("standalone run on n3 = %+v, %v, want state ok", got.Value, err)
	}
}

// newestTickRun returns the ID of the newest run of the job "tick" on node i. It uses a stale read, so it works without
// a leader.
func (tc *testCluster) newestTickRun(i int) (id string) {
	tc.t.Helper()
	tc.waitFor(fmt.Sprintf("runs on n%d", i), func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[i].Runs(ctx, url.Values{"job": {"tick"}, "consistency": {"stale"}}, 1)
		if len(got.Items) > 0 {
			id = got.Items[0].ID
		}
		return id != "", err
	})
	return id
}

// Two nodes that ran standalone both have the jobs. After they are restarted to join each other, neither may run the
// jobs until the cluster is initialized on one of them.
func TestFormerStandaloneNodesWaitForInit(t *testing.T) {
	tc := newTestCluster(t)
	waitForFormingStatus := func(i int, want string) {
		t.Helper()
		tc.waitFor(fmt.Sprintf("n%d to say %q", i, want), func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[i].Status(ctx)
			return strings.Contains(got.Value.NotMemberReason, want), err
		})
	}
	for i := 1; i <= 2; i++ {
		tc.startNode(i)
		tc.waitFor("a run while alone", func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[i].Runs(ctx, url.Values{"job": {"tick"}}, 1)
			return len(got.Items) > 0, err
		})
		tc.stopNode(i, syscall.SIGTERM)
		tc.startNode(i, tc.addr(3-i))
	}
	var last [3]string
	for i := 1; i <= 2; i++ {
		waitForFormingStatus(i, "ran alone")
		last[i] = tc.newestTickRun(i)
	}
	time.Sleep(3 * time.Second)
	for i := 1; i <= 2; i++ {
		if newest := tc.newestTickRun(i); newest != last[i] {
			t.Errorf("n%d started run %s after %s, want no new runs before init", i, newest, last[i])
		}
	}

	tc.initCluster()
	tc.waitFor("runs on the first", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[1].Runs(ctx, url.Values{"job": {"tick"}}, 1)
		return len(got.Items) > 0 && got.Items[0].ID != last[1], err
	})
	waitForFormingStatus(2, "its data directory belongs to cluster")
	if got, err := tc.nodes[2].InitCluster(t.Context()); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("second InitCluster = %+v, %v, want CodeConflict", got.Value, err)
	}
	tc.stopNode(2, syscall.SIGTERM)
	if err := os.RemoveAll(tc.dataDir(2)); err != nil {
		t.Fatal(err)
	}
	tc.startNode(2, tc.addr(1))
	tc.waitFor("two voters", func(ctx context.Context) (bool, error) {
		got, err := tc.nodes[2].Cluster(ctx)
		return got.Value.Voters == 2, err
	})
}

// A node whose data directory is rolled back by a few seconds has lost entries that it acknowledged, so it must not
// vote.
func TestNodeWithRolledBackDiskExits(t *testing.T) {
	tc := newTestCluster(t)
	i := tc.formCluster()%3 + 1 // a follower
	other := i%3 + 1
	oldCopy := tc.dataDir(i) + ".old"
	tc.stopNode(i, syscall.SIGTERM)
	if err := os.CopyFS(oldCopy, os.DirFS(tc.dataDir(i))); err != nil {
		t.Fatal(err)
	}
	tc.waitForNextTick(other)
	newIndex := tc.appliedIndex(other, other)
	tc.startNode(i)
	await.True(t, "another node to see the new entries", func() bool { return tc.appliedIndex(other, i) >= newIndex })
	tc.stopNode(i, syscall.SIGTERM)
	if err := errors.Join(os.RemoveAll(tc.dataDir(i)), os.Rename(oldCopy, tc.dataDir(i))); err != nil {
		t.Fatal(err)
	}

	tc.useLongTimeouts() // a starting node ignores a late objection
	tc.startNode(i)

	code := tc.waitForExit(i)
	if code == 0 || !strings.Contains(tc.Nodes[i-1].Log(), "an older copy of this node's data directory") {
		t.Errorf("exit code %d, want a failure that reports the older data directory", code)
	}
}
