package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// This file checks G10. Three nodes with the default timeouts are joined by slow links, and get one lasting fault that
// leaves two of them sound and connected. The checks see only the commands that ran, and what the API says about the
// reserve.

const (
	tickInterval = 10 * time.Second
	// settleTime is how long the cluster may need to adapt to a fault.
	settleTime = time.Minute
	// reportTime is how long the cluster may need to notice that it has lost its reserve.
	reportTime = 30 * time.Second
	// machineReportTime is how long it may need to notice a change in the links from machines.
	machineReportTime = 2 * time.Minute
	// slowWrite is how long a slow disk takes for a write to the Raft log, which is two syncs of 0.9 seconds.
	slowWrite = 1800 * time.Millisecond
)

// siteFault is a lasting fault of node n, or of its link to other.
type siteFault struct {
	name   string
	inject func(s *sites, n, other *node)
	// keepsReserve means that all three nodes can work again, so the cluster must say that it can lose one.
	keepsReserve bool
}

var siteFaults = []siteFault{
	{name: "none", inject: func(*sites, *node, *node) {}, keepsReserve: true},
	{name: "backlog", inject: (*sites).restartWithBacklog, keepsReserve: true},
	{name: "down", inject: func(_ *sites, n, _ *node) { n.kill(false) }},
	{name: "isolated", inject: func(s *sites, n, _ *node) { s.net.Isolate(n.name, "a", "b", "c") }},
	{name: "one-way-cut", inject: func(s *sites, n, other *node) { s.net.Cut(n.name, other.name) }},
	{name: "firewall", inject: func(s *sites, n, other *node) {
		s.net.RefuseDials(n.name, other.name)
		s.net.Reset(n.name, other.name)
	}},
	{name: "stateful-firewall", inject: func(s *sites, n, other *node) {
		s.net.RefuseDials(n.name, other.name)
		s.net.RefuseDials(other.name, n.name)
	}},
	{name: "wrapper-firewall", inject: (*sites).blockMachines},
	{name: "one-machine-firewall", inject: (*sites).refuseOneMachine},
	{name: "flapping-link", inject: (*sites).flapLink},
	{name: "far-link", inject: func(s *sites, n, other *node) { s.farLink = []*node{n, other} }},
	{name: "sluggish-disk", keepsReserve: true, inject: func(s *sites, n, _ *node) {
		n.logWriteTime.Store(int64(100*time.Millisecond + s.randDuration(800*time.Millisecond)))
	}},
	{name: "slow-disk", inject: func(_ *sites, n, _ *node) { n.logWriteTime.Store(int64(slowWrite)) }},
	{name: "slow-disks", inject: func(s *sites, _, _ *node) {
		for _, n := range s.nodes {
			n.logWriteTime.Store(int64(slowWrite))
		}
	}},
}

// Each fault gets one seed, or two in the system tests. SIM_SEEDS, SIM_FROM and SIM_SEED work as for TestSim.
func TestTwoNodesAreEnough(t *testing.T) {
	firstSeed, numSeeds := selectedSeeds(t, testenv.Seeds(1, 2)*uint64(len(siteFaults)))
	dir := memoryTempDir(t)
	keyring, keyFile := newClusterKey(t)
	for seed := firstSeed; seed < firstSeed+numSeeds; seed++ {
		fault := siteFaults[seed%uint64(len(siteFaults))]
		t.Run(fmt.Sprintf("%d-%s", seed, fault.name), func(t *testing.T) {
			t.Parallel()
			seedDir := filepath.Join(dir, strconv.FormatUint(seed, 10))
			defer os.RemoveAll(seedDir)
			synctest.Test(t, func(t *testing.T) {
				s := &sites{world: newWorld(t, newSitesPlan(seed), keyring, keyFile, seedDir)}
				s.run(fault)
				s.shutdown()
				s.reportResult()
			})
		})
	}
}

// The link is never down for the ten seconds after which wrappers leave a node, and never up long enough for a start.
func TestWrappersLeaveNodeWithFlappingLink(t *testing.T) {
	for _, down := range []time.Duration{7 * time.Second, 9200 * time.Millisecond, 9700 * time.Millisecond} {
		t.Run(down.String(), func(t *testing.T) {
			withNewWrappers(t, func(_ *testing.T, s *sites) {
				leader := s.lastLeader.Load()
				follower := s.nodes[(slices.Index(s.nodes, leader)+1)%len(s.nodes)]
				s.setRoundTrip(100 * time.Millisecond)

				s.flapLinkEvery(leader, follower, down, 200*time.Millisecond)
				s.sleep(settleTime)

				s.checkNextMinute("two nodes are sound")
				s.reportResult()
			})
		})
	}
}

// The follower reports to wrappers that it has no leader, but its open connections still carry their requests.
func TestWrappersUseNodeWithFaultyLinkIfTheyReachNoOther(t *testing.T) {
	withNewWrappers(t, func(_ *testing.T, s *sites) {
		i := slices.Index(s.nodes, s.lastLeader.Load())
		leader, follower, third := s.nodes[i], s.nodes[(i+1)%3], s.nodes[(i+2)%3]
		s.blockMachines(leader, third)

		s.net.RefuseDials(follower.name, leader.name)
		s.sleep(settleTime)

		s.checkNextMinute("the follower is still connected to the leader")
		s.reportResult()
	})
}

// withNewWrappers runs test on three nodes that start a new wrapper for each run.
func withNewWrappers(t *testing.T, test func(*testing.T, *sites)) {
	t.Helper()
	withSites(t, "waiting_wrappers: false", test)
}

func withSites(t *testing.T, setting string, test func(*testing.T, *sites)) {
	t.Helper()
	p := newSitesPlan(1)
	p.settings = []string{setting}
	withSitesPlan(t, p, test)
}

func withSitesPlan(t *testing.T, p *plan, test func(*testing.T, *sites)) {
	t.Helper()
	keyring, keyFile := newClusterKey(t)
	dir := memoryTempDir(t)
	synctest.Test(t, func(t *testing.T) {
		s := &sites{world: newWorld(t, p, keyring, keyFile, dir)}
		s.faultPeriods.begin()
		s.startNodes()
		defer s.shutdown()
		s.sleep(10 * time.Second)
		test(t, s)
	})
}

// newSitesPlan returns a plan with a job that is due every tickInterval, and a job that prints 2 to 8 MiB.
func newSitesPlan(seed uint64) *plan {
	rng := rand.New(rand.NewPCG(seed, 1))
	tick := testJob{
		name:      "tick",
		seconds:   "*/10",
		script:    commandScript{duration: time.Second, outputBytes: 1000, onSIGTERM: "exit"},
		extraYAML: []string{"targets: 'm*'", "allow_overlap: 'i know what i am doing!'"},
	}
	noisy := testJob{
		name:      "noisy",
		script:    commandScript{duration: 5 * time.Second, outputBytes: (2 + rng.IntN(7)) << 20, onSIGTERM: "exit"},
		extraYAML: []string{"targets: m1"},
	}
	p := &plan{
		seed:            seed,
		numNodes:        3,
		machines:        []string{"m1", "m2"},
		jobs:            []testJob{tick, noisy},
		settings:        []string{"output_limit: 16777216"},
		maxNetworkDelay: 5 * time.Millisecond,
		silenceTimeout:  time.Minute,
	}
	if rng.IntN(2) == 0 { // a node that returns then needs a snapshot
		p.timings = cluster.Timings{SnapshotLogs: 20, SnapshotEvery: 5 * time.Second, TrailingLogs: 10}
	}
	if rng.IntN(3) == 0 {
		p.settings = append(p.settings, "waiting_wrappers: false")
	}
	return p
}

// sites is a world whose nodes are far from each other.
type sites struct {
	*world
	backlogBytes int     // the output that a node must fetch
	farLink      []*node // the two ends of a link with a longer round trip, or nil
	isFlapping   bool
}

func (s *sites) run(fault siteFault) {
	s.faultPeriods.begin()
	s.startNodes()
	s.sleep(10*time.Second + s.randDuration(tickInterval))

	first := s.pickNode()
	n, other := s.nodes[first], s.nodes[(first+1+s.randIntN(2))%3]
	s.history.recordFault(fault.name, "%s, with %s", n.name, other.name)
	fault.inject(s, n, other)
	copyTime := s.slowDownLinks()

	// A third of the seeds believe the cluster early, for example while a node is catching up.
	if s.randIntN(3) == 0 {
		s.sleep(reportTime)
		if s.canLoseNode() {
			s.loseNode()
			return
		}
	}
	s.sleep(settleTime + 2*copyTime)
	s.checkNextMinute("two nodes are sound")

	if s.canLoseNode() {
		s.loseNode()
	} else if fault.keepsReserve {
		s.history.failf("G10", "all nodes are sound, but the cluster says that it can't lose one")
	}
}

// pickNode returns the index of a random node. The leader is the most likely one.
func (s *sites) pickNode() int {
	i := s.randIntN(3)
	for s.randIntN(2) == 0 && s.nodes[i] != s.lastLeader.Load() {
		i = s.randIntN(3)
	}
	return i
}

// restartWithBacklog restarts n after the other nodes have stored the output of the job "noisy".
func (s *sites) restartWithBacklog(n, _ *node) {
	n.kill(false)
	s.sleep(5 * time.Second)
	s.runNoisyJob()
	n.start()
}

// blockMachines keeps all machines from connecting to two of the nodes, and gives them time to try.
func (s *sites) blockMachines(n, other *node) {
	for _, m := range s.machines {
		s.net.CutBoth(m.name, n.name)
		s.net.CutBoth(m.name, other.name)
	}
	s.sleep(machineReportTime)
}

// refuseOneMachine is like blockMachines, but affects only one machine, and leaves its open connections working.
func (s *sites) refuseOneMachine(n, other *node) {
	s.net.RefuseDials(s.machines[0].name, n.name)
	s.net.RefuseDials(s.machines[0].name, other.name)
	s.sleep(machineReportTime)
}

// flapLink cuts and heals the link between two nodes every few seconds, until the world shuts down.
func (s *sites) flapLink(n, other *node) {
	down, up := time.Second+s.randDuration(9*time.Second), 300*time.Millisecond+s.randDuration(4*time.Second)
	s.isFlapping = true
	s.flapLinkEvery(n, other, down, up)
}

func (s *sites) flapLinkEvery(n, other *node, down, up time.Duration) {
	s.history.logf("the link is down for %s, and then up for %s", down, up)
	go func() {
		for s.ctx.Err() == nil {
			s.net.CutBoth(n.name, other.name)
			s.sleep(down)
			s.net.HealAll()
			s.sleep(up)
		}
	}()
}

// pauseTicks pauses the job "tick" through the node n, and lets its last wrappers finish.
func (s *sites) pauseTicks(n *node) {
	err := s.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
		_, err := c.Pause(ctx, "tick", client.WindowOptions{})
		return err
	})
	if err != nil {
		s.t.Errorf("pause tick: %v", err)
	}
	s.sleep(3 * time.Second)
}

func (s *sites) runNoisyJob() {
	err := s.operator.withClient(s.operator.randomRunningNode(), requestTimeout,
		func(ctx context.Context, c *client.Client) error {
			_, err := c.Start(ctx, client.Start{Job: "noisy"})
			return err
		})
	if err != nil {
		s.history.failf("liveness", "start noisy: %v", err)
	}
	s.waitFor(time.Minute, "the output of noisy", func() bool {
		target, _ := s.latestTarget("noisy")
		s.backlogBytes = int(target.StoredBytes)
		return target.State == model.OK
	})
}

// slowDownLinks makes the links between nodes at worst like the reference link of docs/planning.md. With its 1 % of
// loss, a TCP connection gets about 190 kB a second. slowDownLinks returns how long a copy of the backlog then takes.
func (s *sites) slowDownLinks() (copyTime time.Duration) {
	bytesPerSecond := []int{190_000, 400_000, 1_250_000}[s.randIntN(3)]
	roundTrip := []time.Duration{30, 100, 100}[s.randIntN(3)] * time.Millisecond
	s.history.logf("links have a round trip of %s and %d bytes a second", roundTrip, bytesPerSecond)
	s.setRoundTrip(roundTrip)
	if s.farLink != nil {
		farTrip := 150*time.Millisecond + s.randDuration(450*time.Millisecond)
		s.history.logf("the far link has a round trip of %s", farTrip)
		s.net.SetDelay(s.farLink[0].name, s.farLink[1].name, farTrip/2)
		s.net.SetDelay(s.farLink[1].name, s.farLink[0].name, farTrip/2)
	}
	s.net.SetBandwidth(bytesPerSecond)
	s.net.SetRetransmissions(0.01, roundTrip+200*time.Millisecond)
	return time.Duration(s.backlogBytes) * time.Second / time.Duration(bytesPerSecond)
}

func (s *sites) setRoundTrip(roundTrip time.Duration) {
	for _, from := range s.nodes {
		for _, to := range s.nodes {
			if from != to {
				s.net.SetDelay(from.name, to.name, roundTrip/2)
			}
		}
	}
}

// canLoseNode reports whether any node says that the cluster can lose a node.
func (s *sites) canLoseNode() (canLose bool) {
	for _, n := range s.nodes {
		err := s.operator.withClient(n, requestTimeout, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Cluster(ctx)
			s.history.logf("%s says that the cluster can lose %d", n.name, resp.Value.CanLose)
			for i := range resp.Value.Members {
				m := &resp.Value.Members[i]
				s.history.logf("  %s is %s %s", m.Name, m.State, m.UnfitReason)
			}
			if slices.ContainsFunc(resp.Value.Members, func(m api.ClusterMember) bool { return m.Diverged }) {
				s.history.failf("replicas", "%s says that a state differs: %+v", n.name, resp.Value.Members)
			}
			canLose = canLose || resp.Value.CanLose > 0
			return err
		})
		if err != nil {
			s.history.logf("%s: %v", n.name, err)
		}
	}
	return canLose
}

// loseNode kills a random node for good, and checks that the jobs continue.
func (s *sites) loseNode() {
	n := s.nodes[s.pickNode()]
	s.history.recordFault("kill-node", "%s", n.name)
	n.kill(false)
	s.checkNextMinute("the cluster said that it can lose a node")
}

// checkNextMinute checks that each start of the next minute runs once on every machine, and in time.
func (s *sites) checkNextMinute(because string) {
	maxLateness := 15 * time.Second
	if s.isFlapping || slices.ContainsFunc(s.nodes, func(n *node) bool { return n.logWriteTime.Load() > 0 }) {
		maxLateness = 45 * time.Second // a start needs several commits, and each can wait for the link or the disk
	}
	from := time.Now()
	s.sleep(time.Minute + maxLateness)

	s.executions.mu.Lock()
	defer s.executions.mu.Unlock()
	for i := range time.Minute / tickInterval {
		due := from.Truncate(tickInterval).Add((i + 1) * tickInterval)
		for _, m := range s.machines {
			var lateness []time.Duration
			for _, e := range s.executions.execs {
				if e.run == fmt.Sprintf("tick_%d", due.Unix()) && e.machine == m.name {
					lateness = append(lateness, e.startedAt.Sub(due))
				}
			}
			if len(lateness) != 1 || lateness[0] > maxLateness {
				s.history.failf("G10", "%s, but the start of %s ran on %s after %v",
					because, s.history.formatTime(due), m.name, lateness)
			}
		}
	}
}
