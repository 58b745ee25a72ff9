//go:build system

package form

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestResourceLimitSurvivesNodeFailures kills the leader and then restarts all nodes, while commands are queued for
// resource slots. There must never be more commands running than slots. Each tick must have one run or a recorded skip,
// and no queued start may be lost or duplicated.
func TestResourceLimitSurvivesNodeFailures(t *testing.T) {
	tc := newTestCluster(t)
	tc.checkResourceLimit(func(leader int, awaitCommands func(int)) {
		tc.stopNode(leader, syscall.SIGKILL)
		awaitCommands(20)
		allAddrs := []string{tc.addr(1), tc.addr(2), tc.addr(3)}
		tc.startNode(leader, allAddrs...)
		tc.waitHealthy(leader)
		for i := 1; i <= 3; i++ {
			tc.stopNode(i, syscall.SIGTERM)
		}
		for i := 1; i <= 3; i++ {
			tc.startNode(i, allAddrs...)
		}
		tc.waitHealthy(1)
		awaitCommands(35)
	})
}

// checkResourceLimit forms a cluster whose jobs queue for a resource, and calls disturb while they do. It then checks
// the limit and every start. awaitCommands(n) waits until a total of n commands have started.
func (tc *testCluster) checkResourceLimit(disturb func(leader int, awaitCommands func(int))) {
	t := tc.t
	commandLog := tc.dir + "/marks"
	names := []string{"slow", "wide", "queue", "last"}
	jobs := "saltpeter_config: {resources: {db: 2}}\n"
	for i, targets := range []string{"m1", "m1,m2,m3,m4,m5,m6", "m2", "m3,m4"} {
		jobs += fmt.Sprintf(
			"%s:\n  schedule: '*/%d * * * * *'\n  targets: '%s'\n  target_type: list\n  uses: db\n  overlap: wait\n"+
				"  command: 'echo begin $SP_JOB_INSTANCE $SP_MACHINE_ID >> %s; sleep 0.%d; "+
				"until [ $(wc -l < %[4]s) -ge 2 ]; do sleep 0.1; done; "+ // the first command waits for the second
				"echo end $SP_JOB_INSTANCE $SP_MACHINE_ID >> %[4]s'\n",
			names[i], 3+i, targets, commandLog, 4+i)
	}
	tc.writeExtraConfig(jobs)
	tc.MachineCount = 6
	if err := tc.WriteConfig(); err != nil {
		t.Fatal(err)
	}
	leader := tc.formCluster()
	awaitCommands := func(n int) {
		tc.waitFor(fmt.Sprint(n, " commands"), func(context.Context) (bool, error) {
			text, err := os.ReadFile(commandLog)
			return strings.Count(string(text), "begin") >= n, err
		})
	}
	awaitCommands(10)
	disturb(leader, awaitCommands)
	for _, job := range names {
		tc.waitFor("a run of "+job, func(ctx context.Context) (bool, error) {
			got, err := tc.nodes[1].Runs(ctx, url.Values{"job": {job}}, 1)
			return len(got.Items) > 0, err
		})
	}
	tc.drainRuns(1)

	text, err := os.ReadFile(commandLog)
	if err != nil {
		t.Fatal(err)
	}
	lineCounts := map[string]int{}
	running := 0
	maxRunning := 0
	for line := range strings.Lines(string(text)) {
		lineCounts[strings.TrimSpace(line)]++
		if strings.HasPrefix(line, "begin") {
			running++
		} else {
			running--
		}
		maxRunning = max(maxRunning, running)
	}
	if maxRunning != 2 {
		t.Errorf("maximum concurrent commands = %d, want 2:\n%s", maxRunning, text)
	}
	ended := 0
	for i, job := range names {
		ended += tc.assertEachTickRanOnce(job, int64(3+i), lineCounts)
	}
	t.Logf("%d commands, %d at once", ended, maxRunning)
	if ended != len(lineCounts)/2 {
		t.Errorf("%d commands ended, %d distinct log lines; want 2 lines per command:\n%s",
			ended, len(lineCounts), text)
	}
}

// assertEachTickRanOnce checks that each tick of the job has one run or one skip, and that each successful target ran
// its command exactly once. It returns the number of successful targets.
func (tc *testCluster) assertEachTickRanOnce(job string, interval int64, lineCounts map[string]int) (ended int) {
	tc.t.Helper()
	runs, err := tc.nodes[2].Runs(tc.t.Context(), url.Values{"job": {job}}, 1000)
	if err != nil {
		tc.t.Fatal(err)
	}
	skips, err := tc.nodes[2].Skips(tc.t.Context(), job, 1000)
	if err != nil {
		tc.t.Fatal(err)
	}
	decisionsByTick := map[int64]int{}
	first := runs.Items[len(runs.Items)-1].Scheduled.Time().Unix()
	last := runs.Items[0].Scheduled.Time().Unix()
	for _, run := range runs.Items {
		decisionsByTick[run.Scheduled.Time().Unix()]++
		got, err := tc.nodes[2].Machines(tc.t.Context(), run.ID, nil, 100)
		if err != nil {
			tc.t.Fatal(err)
		}
		for _, machine := range got.Items {
			id := run.ID + " " + machine.Machine
			switch {
			case machine.State == "ok" && lineCounts["begin "+id] == 1 && lineCounts["end "+id] == 1:
				ended++
			case machine.State != "maintenance" || lineCounts["begin "+id] != 0:
				tc.t.Errorf("%s is %s with %d starts, want ok with 1 or maintenance with 0",
					id, machine.State, lineCounts["begin "+id])
			}
		}
	}
	for at := first; at <= last; at += interval {
		for _, skip := range skips.Items {
			if skip.First.Time().Unix() <= at && at <= skip.Last.Time().Unix() {
				decisionsByTick[at]++
			}
		}
		if decisionsByTick[at] != 1 {
			tc.t.Errorf("%s has %d runs and skips for tick %s, want 1",
				job, decisionsByTick[at], time.Unix(at, 0).UTC())
		}
	}
	return ended
}
