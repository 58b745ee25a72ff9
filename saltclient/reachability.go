package saltclient

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A master can pass every health check although no minion accepts its jobs, for example after the master's own key has
// changed. To detect this, the leader probes each master: it pings a random sample of minions through it. One reply is
// enough. A master whose probes keep getting no reply is reported as silent.

const (
	// probeDueCheckInterval is how often the leader checks whether a probe is due.
	probeDueCheckInterval = 3 * time.Second
	// probeDelayAfterReply is how long the leader waits after the last minion reply before it probes a master.
	probeDelayAfterReply = time.Minute
	// silentMasterProbeInterval is the time between probes of a master that no longer reaches any minion.
	silentMasterProbeInterval = 30 * time.Second
	// probeSampleSize is how many minions a probe pings. If none of them replies, the next probe pings up to
	// maxMachinesPerListTarget minions.
	probeSampleSize = 5
	// firstProbeTimeout is long, because a busy Salt answers late, and the larger probes would keep it busy.
	firstProbeTimeout = 30 * time.Second
	// maxFailedProbes is how many probes in a row must go unanswered before a master is considered cut off from its
	// minions. One is not enough, because minions need a few seconds to reconnect after a master starts.
	maxFailedProbes = 3
)

// minionReachability tracks whether any minion replies through a master.
type minionReachability struct {
	lastFailedProbe, lastReply time.Time
	failedProbes               int  // probes without a reply since lastReply
	masterKeyChanged           bool // the master's own key has changed since lastReply
}

// allMinionsUnreachable reports whether the master is considered unable to reach any minion.
func (r *minionReachability) allMinionsUnreachable() bool {
	if r.masterKeyChanged {
		return r.failedProbes > 0 // the new key explains the silence, so one failed probe is enough
	}
	return r.failedProbes >= maxFailedProbes
}

// probeDue reports whether it is time to probe the master.
func (r *minionReachability) probeDue() bool {
	switch {
	case r.allMinionsUnreachable():
		return time.Since(r.lastFailedProbe) >= silentMasterProbeInterval
	case r.failedProbes > 0, r.masterKeyChanged:
		return true
	}
	return time.Since(r.lastReply) >= probeDelayAfterReply
}

// runMinionProbeLoop regularly probes each master, until ctx is done. It is idle while this node is not the leader.
func (m *Masters) runMinionProbeLoop(ctx context.Context) {
	for sleep.For(ctx, probeDueCheckInterval) {
		if m.opts.IsLeader == nil || !m.opts.IsLeader() {
			continue
		}
		m.forEachConnection(func(c *masterConnection) {
			c.mu.Lock()
			due := c.reachability.probeDue()
			timeout := masterCallTimeout
			if c.reachability.failedProbes == 0 && !c.reachability.masterKeyChanged {
				timeout = firstProbeTimeout
			}
			c.mu.Unlock()
			if due {
				m.probeMaster(ctx, c, timeout)
			}
		})
	}
}

// ProbeMinions probes each master right now, and returns the masters' states. It is meant for diagnostics, so it sets
// MasterState.NoMinionReplies after just one failed probe.
func (m *Masters) ProbeMinions(ctx context.Context) []MasterState {
	m.forEachConnection(func(c *masterConnection) { m.probeMaster(ctx, c, masterCallTimeout) })

	conns := m.allConnections()
	states := make([]MasterState, len(conns))
	for i, c := range conns {
		states[i] = c.state()
		c.mu.Lock()
		masterWorks := c.err == nil
		states[i].NoMinionReplies = masterWorks && c.reachability.failedProbes > 0
		c.mu.Unlock()
	}
	return states
}

// probeMaster checks that the master can reach its minions, by pinging a random sample of them. If no minion replies,
// it records a failed probe. It does nothing if the master has no minions.
func (m *Masters) probeMaster(ctx context.Context, c *masterConnection, timeout time.Duration) {
	c.mu.Lock()
	minions := slices.Collect(maps.Keys(c.fingerprints.ByMinion)) // all minions with an accepted key
	// A failing master is probed only if its own key has changed since the last reply from a minion.
	shouldProbe := c.err == nil || c.reachability.masterKeyChanged
	sampleSize := probeSampleSize
	if c.reachability.failedProbes > 0 {
		sampleSize = maxMachinesPerListTarget
	}
	isLastProbe := c.reachability.failedProbes == maxFailedProbes-1
	c.mu.Unlock()
	if !shouldProbe || len(minions) == 0 {
		return
	}

	rand.Shuffle(len(minions), func(i, j int) { minions[i], minions[j] = minions[j], minions[i] })
	// Most keys may belong to retired machines, so those that were up when last seen go first. Without any of those,
	// only a ping of all minions shows that the master reaches none.
	wereUp := m.history.machinesUpSince(minions, time.Time{})
	if isLastProbe && len(wereUp) == 0 {
		sampleSize = len(minions)
	}
	sample := slices.Concat(wereUp, machinesExcept(minions, wereUp))[:min(sampleSize, len(minions))]

	// One reply is enough, so the first one cancels the ping.
	pingCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := c.ping(pingCtx, timeout, Ping{Minions: sample}, func(machine string) {
		m.history.recordReply(machine) // every master is probed, so the reply must not change the machine's master
		cancel()
	})

	c.mu.Lock()
	defer c.mu.Unlock()
	sentButUnanswered := pingCtx.Err() == nil && err == nil
	if sentButUnanswered {
		c.reachability.failedProbes++
		c.reachability.lastFailedProbe = time.Now()
	}
}

// recordMinionReply records that a minion replied through this master. That proves that the master reaches its minions,
// so earlier failed probes are forgotten.
func (c *masterConnection) recordMinionReply() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reachability = minionReachability{lastReply: time.Now()}
}
