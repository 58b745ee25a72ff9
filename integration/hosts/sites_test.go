//go:build system

package hosts

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// The reference link of docs/planning.md.
const (
	referenceRoundTrip = 100 * time.Millisecond
	referenceBandwidth = 10_000_000 // bits a second
	referenceLoss      = 0.01
)

// exportBytes is what one run of the job "export" prints. It fits in the default output_limit.
const exportBytes = 1_000_000

// newSites starts a healthy cluster on fast links. Its job "tick" is due every so many seconds, or never for 0. If
// program is not empty, the nodes run it instead of today's program.
func newSites(t *testing.T, every int, program string) *testCluster {
	t.Helper()
	c := newTestCluster(t, []*rig.Job{
		{Name: "tick", Every: every, Targets: "m1", Machines: 1, OutputBytes: 2000, AllowOverlap: true},
		{Name: "export", Targets: "m2", Machines: 1, OutputBytes: exportBytes, AllowOverlap: true},
	})
	for i, n := range c.Nodes {
		n.Args, n.Bin = c.JoinArgs(), program
		// CUBIC is the usual congestion control. BBR would hardly slow down for lost packets.
		c.must(c.hosts[i].Run("ip route replace 10.98.0.0/16 dev " + deviceName + " congctl cubic"))
	}
	c.startNodes(c.Nodes...)
	c.must(c.Bootstrap(t.Context()))
	return c
}

func (c *testCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *testCluster) useReferenceLinks() {
	c.setRoundTripTime(referenceRoundTrip)
	c.network.SetLimits(referenceBandwidth, referenceLoss)
}

func (c *testCluster) hostOf(n *rig.Node) *Host { return c.hosts[slices.Index(c.Nodes, n)] }

// waitForFollower returns a node that doesn't lead.
func (c *testCluster) waitForFollower() *rig.Node {
	c.t.Helper()
	return c.Nodes[(slices.Index(c.Nodes, c.waitForLeader())+1)%len(c.Nodes)]
}

// runExports runs the job "export" that many times, one after another.
func (c *testCluster) runExports(count int) {
	c.t.Helper()
	operator := &rig.Operator{Cluster: c.Cluster, History: rig.NewHistory(), KeyPrefix: rand.Text()}
	for range count {
		id, err := operator.StartManualRun(c.t.Context(), "export")
		c.must(err)
		c.waitFor("the end of "+id, func(ctx context.Context) error {
			var current rig.Run
			if err := c.Get(ctx, "/runs/"+id, &current); err != nil || current.Ended != nil {
				return err
			}
			return fmt.Errorf("it is %s", current.State)
		})
	}
}

// tickStarts returns when the command of "tick" has started, by its scheduled Unix time. The commands log that
// themselves.
func (c *testCluster) tickStarts() map[int64]time.Time {
	c.t.Helper()
	executions, err := rig.ReadExecutions(c.ExecutionLogDir())
	c.must(err)
	starts := map[int64]time.Time{}
	for key, list := range executions {
		if len(list) > 1 {
			c.t.Fatalf("%s ran %d times", key.Instance, len(list))
		}
		if text, isTick := strings.CutPrefix(key.Instance, "tick_"); isTick {
			due, err := strconv.ParseInt(text, 10, 64)
			c.must(err)
			starts[due], _ = list[0].Times()
		}
	}
	return starts
}

// waitForTicks waits until "tick" has run for each of its scheduled times between from and to. It returns how late the
// commands were, in ascending order.
func (c *testCluster) waitForTicks(from, to time.Time) (delays []time.Duration) {
	c.t.Helper()
	every := int64(c.Job("tick").Every)
	c.waitAtMost(time.Until(to)+timeLimit(2*time.Minute), "every start of tick", func(context.Context) error {
		starts := c.tickStarts()
		delays = nil
		for due := (from.Unix()/every + 1) * every; due <= to.Unix(); due += every {
			start, ok := starts[due]
			if !ok {
				return fmt.Errorf("tick_%d has not run", due)
			}
			delays = append(delays, start.Sub(time.Unix(due, 0)))
		}
		return nil
	})
	slices.Sort(delays)
	return delays
}

// cutOffLeader disconnects the leader's site until a command has started that was due afterwards, and returns how long
// that took. No start may be lost.
func (c *testCluster) cutOffLeader() (pause time.Duration) {
	c.t.Helper()
	site := c.hostOf(c.waitForLeader())
	c.network.SetDisconnected(site, true)
	cutAt := time.Now()
	c.waitForTicks(cutAt, cutAt.Add(3*time.Second))
	c.network.SetDisconnected(site, false)

	pause = time.Since(cutAt)
	for due, start := range c.tickStarts() {
		if due > cutAt.Unix() {
			pause = min(pause, start.Sub(cutAt))
		}
	}
	c.waitForTicks(cutAt.Add(-2*time.Second), time.Now())
	return pause
}

// A node that has missed output catches up over the reference link. It must then be able to replace the leader.
func TestJobsGoOnOverReferenceLink(t *testing.T) {
	cluster := newSites(t, 1, "")
	behind := cluster.waitForFollower()
	cluster.stopNodes(syscall.SIGKILL, behind)
	cluster.runExports(1)
	cluster.useReferenceLinks()

	cluster.startNodes(behind)
	cluster.waitUntilHealthy()

	t.Logf("the first new start came %s after the cut", cluster.cutOffLeader())
}

// A tunnel with a wrong MTU passes heartbeats and small entries, so it does no harm until a job prints something.
func TestIdleClusterReportsLinkThatDropsLargePackets(t *testing.T) {
	cluster := newSites(t, 0, "")
	cluster.waitUntilHealthy()

	cluster.network.DropLargePackets(cluster.hostOf(cluster.waitForFollower()), 1476)

	cluster.waitForReportOfNoReserve()
}

// waitForReportOfNoReserve waits until every node says that the cluster can't lose one, and returns how long that took.
func (c *testCluster) waitForReportOfNoReserve() time.Duration {
	c.t.Helper()
	return c.waitFor("every node to report it", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if status, err := c.clients[n].Cluster(ctx); err != nil || status.Value.CanLose > 0 {
				return errors.Join(err, fmt.Errorf("%s doesn't", n.Name))
			}
		}
		return nil
	})
}
