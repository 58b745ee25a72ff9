//go:build system

package form

import (
	"context"
	"net/url"
	"os"
	"syscall"
	"testing"
	"time"
)

// TestConfigEditWhileAllNodesStopped deletes one job and reschedules another while all nodes are stopped. Neither job
// may run for the ticks of its old schedule, and those ticks must be recorded as skipped. An unchanged job must catch
// up on its missed ticks.
func TestConfigEditWhileAllNodesStopped(t *testing.T) {
	for name, nodeCount := range map[string]int{"one node": 1, "three nodes": 3} {
		t.Run(name, func(t *testing.T) {
			tc := newTestCluster(t)
			const jobSuffix = ", targets: m1, command: 'true', allow_overlap: 'i know what i am doing!'}\n"
			tc.writeExtraConfig(
				"gone: {schedule: '* * * * * *'" + jobSuffix + "moved: {schedule: '* * * * * *'" + jobSuffix)
			var join []string
			if nodeCount == 1 {
				tc.startNode(1)
			} else {
				tc.formCluster()
				join = []string{tc.addr(1), tc.addr(2), tc.addr(3)}
			}
			newestTick := func(job string) time.Time {
				var at time.Time
				tc.waitFor("a run of "+job, func(ctx context.Context) (bool, error) {
					list, err := tc.nodes[1].Runs(ctx, url.Values{"job": {job}}, 1)
					if err != nil || len(list.Items) == 0 {
						return false, err
					}
					at = list.Items[0].Scheduled.Time()
					return true, nil
				})
				return at
			}
			newestTick("gone")
			newestTick("moved")
			for i := nodeCount; i >= 1; i-- {
				tc.stopNode(i, syscall.SIGTERM)
			}
			stoppedAt := time.Now()
			edited := "moved: {schedule: '0 0 1 1 *'" + jobSuffix
			if err := os.WriteFile(tc.dir+"/config/more.yaml", []byte(edited), 0o644); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Until(stoppedAt.Truncate(time.Second).Add(3 * time.Second))) // miss two ticks
			for i := 1; i <= nodeCount; i++ {
				tc.startNode(i, join...)
			}
			restartedAt := time.Now()
			tc.waitFor("the job that stayed", func(context.Context) (bool, error) {
				return newestTick("tick").After(restartedAt.Add(time.Second)), nil
			})
			for _, job := range []string{"gone", "moved"} {
				last := newestTick(job)
				if last.After(stoppedAt) {
					t.Errorf("%s ran for tick %s, after the files changed at %s", job, last, stoppedAt)
				}
				skips, err := tc.nodes[1].Skips(t.Context(), job, 10)
				if err != nil {
					t.Fatal(err)
				}
				series := skips.Items
				if len(series) != 1 || series[0].Reason != "changed" ||
					!series[0].First.Time().Equal(last.Add(time.Second)) ||
					series[0].Last.Time().Before(stoppedAt.Add(time.Second)) {
					t.Errorf("%s last ran at %s; skips = %+v, want one \"changed\" series from the next tick",
						job, last, series)
				}
			}
			list, err := tc.nodes[1].Runs(t.Context(), url.Values{"job": {"tick"}}, 100)
			if err != nil {
				t.Fatal(err)
			}
			caughtUp := 0
			for _, run := range list.Items {
				if at := run.Scheduled.Time(); at.After(stoppedAt) && at.Before(restartedAt) {
					caughtUp++
				}
			}
			if caughtUp == 0 {
				t.Error("the unchanged job caught up on no ticks")
			}
		})
	}
}
