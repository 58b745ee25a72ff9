//go:build system

package hosts

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// longTestsEnabled reports whether SP_STEADY is set, which enables the longer versions of these tests.
func longTestsEnabled() bool { return os.Getenv("SP_STEADY") != "" }

// stableLeaderDuration returns how long the leader must stay the same. It is SP_STEADY seconds, or 4 seconds by
// default.
func stableLeaderDuration(t *testing.T) time.Duration {
	t.Helper()
	if !longTestsEnabled() {
		return 4 * time.Second
	}
	seconds, err := strconv.Atoi(os.Getenv("SP_STEADY"))
	if err != nil {
		t.Fatal(err)
	}
	return time.Duration(seconds) * time.Second
}

// waitForStableLeader waits until the leader has stayed the same for duration. It tolerates some leader changes,
// because a busy host can cause them. If the links are too slow, no leader lasts longer than two seconds.
func (c *testCluster) waitForStableLeader(duration time.Duration) {
	c.t.Helper()
	var last api.ClusterInfo
	since, changes := time.Now(), 0
	deadline := since.Add(timeLimit(time.Minute) + 3*duration)
	for ; time.Since(since) < duration; time.Sleep(200 * time.Millisecond) {
		current, err := c.clusterInfo(c.t.Context(), c.Nodes[0])
		if err != nil || current.Leader == "" || current.Term != last.Term {
			since, last = time.Now(), current
			changes++
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("no leader was stable for %s: term %d, %d changes", duration, last.Term, changes)
		}
	}
	c.t.Logf("%s leads for %s, after %d changes", last.Leader, duration, changes-1)
}

// setRoundTripTime sets the round-trip time between every pair of hosts.
func (c *testCluster) setRoundTripTime(rtt time.Duration) {
	c.network.SetDelay(func(_, _ *Host) time.Duration { return rtt / 2 })
}

// Three distant nodes, such as two sites and a witness, must keep a stable leader with a round-trip time of 100 ms. At
// 250 ms, cluster health must suggest a raft_multiplier that makes the leader stable.
func TestSlowLinksKeepStableLeader(t *testing.T) {
	cluster := newClusterWithoutDNS(t)
	cluster.setRoundTripTime(100 * time.Millisecond)
	cluster.startNodes(cluster.Nodes...)
	cluster.initCluster(cluster.Nodes[0], false)
	cluster.waitUntilHealthy()
	cluster.waitForStableLeader(stableLeaderDuration(t))

	cluster.setRoundTripTime(250 * time.Millisecond)
	multiplier := ""
	cluster.waitFor("cluster health to name a setting", func(ctx context.Context) error {
		health, err := cluster.clients[cluster.Nodes[0]].Health(ctx)
		for _, check := range health.Value.Checks {
			if match := regexp.MustCompile(`raft_multiplier: (\d+)`).FindStringSubmatch(check.Hint); match != nil {
				multiplier = match[1]
				t.Logf("%s: %s", check.Text, check.Hint)
				return nil
			}
		}
		if err == nil {
			err = fmt.Errorf("%+v", health.Value.Checks)
		}
		return err
	})
	cluster.stopNodes(syscall.SIGTERM, cluster.Nodes...)
	for _, n := range cluster.Nodes {
		n.Args = append(n.Args, "--raft-multiplier", multiplier)
	}
	cluster.startNodes(cluster.Nodes...)
	cluster.waitUntilHealthy()
	cluster.waitForStableLeader(stableLeaderDuration(t))
}
