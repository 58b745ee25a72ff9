//go:build system

package hosts

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/integration/rig"
)

const (
	backlogBytes = 30 * exportBytes
	backupBytes  = 12 * exportBytes
	// transferTimeout is several times what the largest transfer needs over the reference link.
	transferTimeout = 15 * time.Minute
)

// TestMeasureSites is "make bench-sites". Each measurement has a cluster of its own, and logs its figures. It fails if
// a start is lost or something never ends, but not because it is slow.
func TestMeasureSites(t *testing.T) {
	seconds, err := strconv.Atoi(os.Getenv("SP_SITES"))
	if err != nil {
		t.Skip("a benchmark: run make bench-sites")
	}
	t.Run("elections", func(t *testing.T) { countElections(t, time.Duration(seconds)*time.Second) })
	t.Run("output", measureCatchUpOnOutput)
	t.Run("snapshot", measureCatchUpOnSnapshot)
	t.Run("restore", measureRestore)
	t.Run("failover", measureFailover)
	t.Run("delay", func(t *testing.T) { measureStartDelay(t, "") })
	t.Run("old-delay", func(t *testing.T) { measureStartDelay(t, oldProgram(t)) })
	t.Run("stuck", measureReportOfStuckNode)
	t.Run("disk", measureSlowDisk)
	t.Run("upgrade", measureUpgrade)
}

func countElections(t *testing.T, duration time.Duration) {
	cluster := newSites(t, 10, "")
	cluster.useReferenceLinks()
	leader := cluster.waitForLeader()
	cluster.stopNodes(syscall.SIGKILL, cluster.waitForFollower())
	before, err := cluster.clusterInfo(t.Context(), leader)
	cluster.must(err)

	cluster.waitForTicks(time.Now(), time.Now().Add(duration))

	after, err := cluster.clusterInfo(t.Context(), leader)
	cluster.must(err)
	t.Logf("%d elections in %s, with one node down", after.Term-before.Term, duration)
}

func measureCatchUpOnOutput(t *testing.T) {
	cluster := newSites(t, 10, "")
	behind := cluster.waitForFollower()
	cluster.stopNodes(syscall.SIGKILL, behind)
	cluster.runExports(backlogBytes / exportBytes)
	cluster.measureCatchUp(behind, backlogBytes)
}

func measureCatchUpOnSnapshot(t *testing.T) {
	cluster := newSites(t, 10, "")
	leader, behind := cluster.waitForLeader(), cluster.waitForFollower()
	cluster.stopNodes(syscall.SIGKILL, behind)

	// Each read adds an entry. The leader keeps only the last 1,000 entries before a snapshot.
	for range 1100 {
		_, err := cluster.clients[leader].Maintenance(t.Context())
		cluster.must(err)
	}
	// The state keeps earlier versions of the files, so it grows with each one.
	var size int64
	for version := 0; size < backlogBytes; version++ {
		if version == 20 {
			t.Fatalf("the snapshot has only %d bytes", size)
		}
		cluster.activateLargeFile(version)
		snapshots, err := filepath.Glob(filepath.Join(leader.Dir, "data/raft/snapshots/*[0-9]/state.bin"))
		cluster.must(err)
		for _, path := range snapshots {
			info, err := os.Stat(path)
			cluster.must(err)
			size = max(size, info.Size())
		}
	}
	cluster.measureCatchUp(behind, int(size))
}

// activateLargeFile replaces a configuration file of 10 MB that hardly compresses, and waits until it is active.
func (c *testCluster) activateLargeFile(version int) {
	c.t.Helper()
	var file bytes.Buffer
	random := make([]byte, 15_000)
	for i := range 500 {
		_, _ = rand.Read(random) // never fails
		fmt.Fprintf(&file, "large-%d-%d: {schedule: never, targets: m1, command: 'true %s'}\n",
			version, i, base64.StdEncoding.EncodeToString(random))
	}
	draft := filepath.Join(c.Dir, "large.new")
	c.must(os.WriteFile(draft, file.Bytes(), 0o600))
	c.must(os.Rename(draft, filepath.Join(c.Dir, "config", "large.yaml")))
	c.waitFor("the large file", func(ctx context.Context) error {
		return c.Get(ctx, fmt.Sprintf("/jobs/large-%d-0", version), new(api.Job))
	})
}

// measureCatchUp starts a node that lacks so many bytes, and waits until it has applied all but the newest
// entries. The jobs must continue meanwhile.
func (c *testCluster) measureCatchUp(behind *rig.Node, size int) {
	c.t.Helper()
	c.useReferenceLinks()
	leader := c.waitForLeader()
	baseline := c.copyWithTLS(size, leader, behind)

	start := time.Now()
	c.startNodes(behind)
	elapsed := c.waitAtMost(transferTimeout, behind.Name+" to catch up", func(ctx context.Context) error {
		status, err := c.clients[leader].Cluster(ctx)
		hasCaughtUp := func(m api.ClusterMember) bool { return m.Name == behind.Name && m.Lag != nil && *m.Lag <= 2 }
		if err == nil && !slices.ContainsFunc(status.Value.Members, hasCaughtUp) {
			return errors.New("it is behind")
		}
		return err
	})

	delays := c.waitForTicks(start, time.Now())
	c.logAgainstCopy(size, elapsed, baseline)
	c.t.Logf("commands started at most %.1f s late", slices.Max(delays).Seconds())
}

func measureRestore(t *testing.T) {
	cluster := newSites(t, 10, "")
	cluster.runExports(backupBytes / exportBytes)
	leader := cluster.waitForLeader()
	var backup bytes.Buffer
	cluster.must(cluster.clients[leader].SaveSnapshot(t.Context(), &backup, true, false))
	size := backup.Len()
	cluster.useReferenceLinks()
	followers := slices.DeleteFunc(slices.Clone(cluster.Nodes), func(n *rig.Node) bool { return n == leader })
	baseline := cluster.copyWithTLS(size, leader, followers...)

	start := time.Now()
	_, err := cluster.clients[leader].RestoreSnapshot(t.Context(), &backup, false, false)
	cluster.must(err)
	lastDue := time.Now().Add(-30 * time.Second) // the restore drops the runs that are in progress at its end
	cluster.waitAtMost(transferTimeout, "all nodes to catch up", cluster.CheckHealthy)

	cluster.logAgainstCopy(size, time.Since(start), baseline)
	if delays := cluster.waitForTicks(start, lastDue); len(delays) > 0 {
		t.Logf("commands started %.1f s late at the median, and %.1f s at most",
			median(delays).Seconds(), slices.Max(delays).Seconds())
	}
}

// copyWithTLS sends size bytes from one node's host to each of the others at once, and returns how long that took.
func (c *testCluster) copyWithTLS(size int, from *rig.Node, to ...*rig.Node) time.Duration {
	c.t.Helper()
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, size)) // the receiver notices a short copy
	}))
	c.must(server.Listener.Close())
	c.must(c.hostOf(from).Do(func() (err error) {
		server.Listener, err = net.Listen("tcp", from.Addr+":0")
		return err
	}))
	server.StartTLS()
	defer server.Close()

	start := time.Now()
	var copies errgroup.Group
	for _, n := range to {
		transport := server.Client().Transport.(*http.Transport).Clone()
		transport.TLSClientConfig.ServerName = "example.com" // the name in httptest's certificate
		transport.DialContext = func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
			return conn, c.hostOf(n).Do(func() error {
				conn, err = new(net.Dialer).DialContext(ctx, network, addr)
				return err
			})
		}
		copies.Go(func() error {
			resp, err := (&http.Client{Transport: transport, Timeout: transferTimeout}).Get(server.URL)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			_, err = io.CopyN(io.Discard, resp.Body, int64(size))
			return err
		})
	}
	c.must(copies.Wait())
	return time.Since(start)
}

func (c *testCluster) logAgainstCopy(size int, elapsed, baseline time.Duration) {
	c.t.Helper()
	c.t.Logf("%.1f MB take %.0f s, which is %.2f times the %.0f s of a plain TLS copy",
		float64(size)/1e6, elapsed.Seconds(), elapsed.Seconds()/baseline.Seconds(), baseline.Seconds())
}

func measureFailover(t *testing.T) {
	cluster := newSites(t, 1, "")
	cluster.useReferenceLinks()
	var pauses []time.Duration
	for range 11 {
		cluster.waitUntilHealthy()
		cluster.waitForStableLeader(5 * time.Second)
		pauses = append(pauses, cluster.cutOffLeader())
	}
	slices.Sort(pauses)
	t.Logf("the first new start comes after %.1f s at the median, and %.1f s at most",
		median(pauses).Seconds(), slices.Max(pauses).Seconds())
}

func median(sorted []time.Duration) time.Duration {
	return sorted[len(sorted)/2].Round(time.Millisecond)
}

// measureStartDelay measures a machine whose wrapper waits at the node of its own site. That node leads at first, and
// then follows.
func measureStartDelay(t *testing.T, program string) {
	cluster := newSites(t, 0, program)
	home, other := cluster.waitForLeader(), cluster.waitForFollower()
	tick := cluster.Job("tick")
	tick.Every, tick.ServerHost = 2, home.Addr
	cluster.must(cluster.WriteConfig())
	measure := func(roundTrip time.Duration) time.Duration {
		cluster.setRoundTripTime(roundTrip)
		from := time.Now().Add(15 * time.Second) // by then, a wrapper is waiting
		return median(cluster.waitForTicks(from, from.Add(30*time.Second)))
	}
	near := measure(0)
	logDelay := func(place string) {
		far := measure(referenceRoundTrip)
		t.Logf("at %s, a command starts after %s instead of %s, which is %.1f round trips later",
			place, far, near, float64(far-near)/float64(referenceRoundTrip))
	}

	logDelay("the leader's site")
	if program != "" {
		return // after an election, the old program starts another wrapper, at the new leader's site
	}
	cluster.setRoundTripTime(0)
	_, err := cluster.clients[home].TransferLeader(t.Context(), other.Name)
	cluster.must(err)
	logDelay("another site")
}

// The node still gets heartbeats and answers them, but no entry with output reaches it.
func measureReportOfStuckNode(t *testing.T) {
	cluster := newSites(t, 1, "")
	cluster.useReferenceLinks()
	cluster.waitUntilHealthy()

	cluster.network.DropLargePackets(cluster.hostOf(cluster.waitForFollower()), 1200)
	elapsed := cluster.waitForReportOfNoReserve()
	t.Logf("every node says after %.1f s that the cluster has no reserve", elapsed.Seconds())
}

func measureSlowDisk(t *testing.T) {
	cluster := newSites(t, 10, "")
	cluster.useReferenceLinks()
	slow, start := cluster.waitForLeader(), time.Now()
	strace := exec.Command("strace", "-f", "-qq", "-o", os.DevNull, "-P", filepath.Join(slow.Dir, "data/raft/raft.db"),
		"-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=900000", "-p", strconv.Itoa(slow.Pid()))
	cluster.must(strace.Start())
	t.Cleanup(func() {
		_ = strace.Process.Kill()
		_ = strace.Wait() // reports the signal
	})

	elapsed := cluster.waitAtMost(5*time.Minute, "another leader", func(ctx context.Context) error {
		leader, err := cluster.Leader(ctx)
		if leader == slow {
			return errors.New("the slow node leads")
		}
		return err
	})
	delays := cluster.waitForTicks(start, start.Add(100*time.Second))
	t.Logf("the leader hands over after %.0f s; all %d starts are made, at most %.1f s late",
		elapsed.Seconds(), len(delays), slices.Max(delays).Seconds())
}

func oldProgram(t *testing.T) string {
	t.Helper()
	program := os.Getenv("OLD_PROGRAM")
	if program == "" {
		t.Fatal("OLD_PROGRAM is not set: run make bench-sites")
	}
	return program
}

func measureUpgrade(t *testing.T) {
	cluster := newSites(t, 2, oldProgram(t))
	cluster.useReferenceLinks()
	start := time.Now()
	for _, n := range cluster.Nodes {
		cluster.waitForTicks(start, time.Now().Add(10*time.Second))
		cluster.stopNodes(syscall.SIGTERM, n)
		n.Bin = ""
		cluster.startNodes(n)
		cluster.waitUntilHealthy()
	}
	delays := cluster.waitForTicks(start, time.Now().Add(30*time.Second))

	// States that older versions have written must not count as different.
	cluster.waitFor("the nodes to find their states equal", func(ctx context.Context) error {
		status, err := cluster.clients[cluster.Nodes[0]].Cluster(ctx)
		members := status.Value.Members
		isUnconfirmed := func(m api.ClusterMember) bool {
			return m.Diverged || m.ComparedAtIndex == 0 || m.ComparedAtIndex != members[0].ComparedAtIndex
		}
		if slices.ContainsFunc(members, isUnconfirmed) {
			return fmt.Errorf("the members are %+v", members)
		}
		return err
	})
	t.Logf("all %d starts are made, at most %.1f s late", len(delays), slices.Max(delays).Seconds())
}
