//go:build system

package form

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// newBillingCluster returns a cluster with a job that logs each of its executions. If two clusters share its lock, the
// second one's wrapper exits silently, and that cluster retries the start after start_window.
func newBillingCluster(t *testing.T) *testCluster {
	t.Helper()
	tc := newTestClusterWithSettings(t, "")
	tc.writeExtraConfig(`
saltpeter_config: {waiting_wrappers: false, start_window: 2s, silence_to_ping: 1s, ping_timeout: 1s}
bill:
  schedule: '*/10 * * * * *'
  targets: m1
  command: echo $SP_JOB_INSTANCE >> ` + tc.dir + `/ran; sleep 4
  retry: {times: 1, delay: 3s}
`)
	return tc
}

// waitForExecutions waits for a scheduled time of the job "bill" that nodes 1 and 2 have both started, and that has run
// as often as wanted. None may run more often. A slow host can make one run less often, by missing the start window.
func (tc *testCluster) waitForExecutions(want int) {
	tc.t.Helper()
	due := time.Now().Unix() / 10 * 10
	tc.waitFor(fmt.Sprint("a scheduled time that runs ", want, " times"), func(context.Context) (bool, error) {
		due += 10
		first, second := tc.waitForBillRuns(1, due), tc.waitForBillRuns(2, due)
		text, err := os.ReadFile(tc.dir + "/ran")
		count := 0
		for _, id := range strings.Fields(string(text)) {
			if slices.Contains(first, id) || slices.Contains(second, id) {
				count++
			}
		}
		if count > want {
			tc.t.Fatalf("one scheduled time ran %d times, want %d", count, want)
		}
		return count == want && len(first) > 0 && len(second) > 0, cmp.Or(err, fmt.Errorf("it ran %d times", count))
	})
}

// waitForBillRuns waits until node i has finished the start of the job "bill" at a scheduled time, and has begun a
// later one. It returns the IDs of the run and its retry, or none if the time was skipped.
func (tc *testCluster) waitForBillRuns(i int, due int64) (ids []string) {
	tc.t.Helper()
	id := fmt.Sprint("bill_", due)
	tc.waitFor("the start after "+id, func(ctx context.Context) (bool, error) {
		runs, err := tc.nodes[i].Runs(ctx, url.Values{"job": {"bill"}}, 100)
		ids = nil
		for _, run := range runs.Items {
			if run.ID == id || run.Parent == id {
				if !run.Final() {
					return false, fmt.Errorf("%s is %s", run.ID, run.State)
				}
				ids = append(ids, run.ID)
			}
		}
		return slices.ContainsFunc(runs.Items, func(run api.Run) bool { return run.Scheduled.Time().Unix() > due }), err
	})
	return ids
}

func TestTwoRecoveriesRepeatNothing(t *testing.T) {
	tc := newBillingCluster(t)
	tc.formCluster()
	for i := 1; i <= 3; i++ {
		tc.stopNode(i, syscall.SIGKILL)
	}

	for i := 1; i <= 2; i++ {
		tc.runRecover(i, 0, "-y")
		tc.startNode(i, tc.addr(i))
		tc.spctl(i, 0, "cluster", "wait")
		tc.spctl(i, 0, "maintenance", "off", "--all")
	}

	tc.waitForExecutions(1)
}

func TestClustersCompeteOnlyAfterRestore(t *testing.T) {
	tc := newBillingCluster(t)
	for i := 1; i <= 2; i++ {
		tc.startNode(i)
		tc.spctl(i, 0, "cluster", "wait")
	}
	tc.waitForExecutions(2) // once in each of two unrelated clusters
	tc.spctl(1, 0, "snapshot", "save", tc.dir+"/backup")

	out := tc.spctl(2, 0, "snapshot", "restore", "--foreign", "-y", tc.dir+"/backup")
	tc.spctl(2, 0, "maintenance", "off", "--all")

	tc.waitForExecutions(1)
	if !strings.Contains(out, "Keep that cluster's hosts OFF") {
		t.Errorf("the restore printed no warning:\n%s", out)
	}
}
