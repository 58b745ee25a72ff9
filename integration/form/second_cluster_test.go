//go:build system

package form

import (
	"context"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// addBillJob adds a job that logs each of its executions. If two clusters share its lock, the second one's wrapper
// exits silently, and that cluster retries the start.
func (tc *testCluster) addBillJob() {
	tc.writeExtraConfig(`
saltpeter_config: {waiting_wrappers: false, start_window: 2s, silence_to_ping: 1s, ping_timeout: 1s}
bill:
  schedule: '*/10 * * * * *'
  targets: m1
  command: date +%s >> ` + tc.dir + `/ran; sleep 4
  retry: {times: 1, delay: 3s}
`)
}

// countExecutions returns how often the job "bill" has run for its next scheduled time. It waits until the given nodes
// have begun the start after that one.
func (tc *testCluster) countExecutions(nodes ...int) int {
	tc.t.Helper()
	due := time.Now().Unix()/10*10 + 10
	next := "bill_" + strconv.FormatInt(due+10, 10)
	for _, i := range nodes {
		tc.waitFor(next, func(context.Context) (bool, error) {
			return strings.Contains(tc.spctl(i, 0, "runs", "bill", "-o", "name"), next), nil
		})
	}

	text, err := os.ReadFile(tc.dir + "/ran")
	if err != nil {
		tc.t.Fatal(err)
	}
	return strings.Count("\n"+string(text), "\n"+strconv.FormatInt(due/10, 10)) // all but the last digit
}

func TestTwoRecoveriesRepeatNothing(t *testing.T) {
	tc := newTestCluster(t)
	tc.addBillJob()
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

	if count := tc.countExecutions(1, 2); count != 1 {
		t.Errorf("one scheduled time ran %d times", count)
	}
}

func TestClustersCompeteOnlyAfterRestore(t *testing.T) {
	tc := newTestCluster(t)
	tc.addBillJob()
	for i := 1; i <= 2; i++ {
		tc.startNode(i)
		tc.spctl(i, 0, "cluster", "wait")
	}
	if count := tc.countExecutions(1, 2); count != 2 {
		t.Fatalf("two unrelated clusters ran a scheduled time %d times, want once each", count)
	}
	tc.spctl(1, 0, "snapshot", "save", tc.dir+"/backup")

	out := tc.spctl(2, 0, "snapshot", "restore", "--foreign", "-y", tc.dir+"/backup")
	tc.spctl(2, 0, "maintenance", "off", "--all")

	if count := tc.countExecutions(1, 2); count != 1 {
		t.Errorf("one scheduled time ran %d times", count)
	}
	if !strings.Contains(out, "Keep that cluster's hosts OFF") {
		t.Errorf("the restore printed no warning:\n%s", out)
	}
}
