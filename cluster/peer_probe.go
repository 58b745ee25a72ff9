package cluster

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// Heartbeats show only that the leader can reach a follower with small packets. To replace a lost node, a voter
// must also reach the others, and keep up with the log. So each node regularly asks each other voter for its last log
// index. That writes nothing to the log.
//
// An open connection can outlast a fault that would stop an election, such as a new firewall rule. So a node also opens
// new ones. Their TLS handshakes need full-size packets, which some links drop.

const (
	// probeInterval is the time between two probes of a voter.
	probeInterval = 2 * time.Second
	// firstProbeInterval replaces it while the node doesn't count as up to date, so that the change is noticed soon.
	firstProbeInterval = 200 * time.Millisecond
	// maxStaleness is how old a node's log or its last answer from a voter may be, before that counts as a fault.
	maxStaleness = 10 * time.Second
	// connectInterval is the time between two new connections to a voter. None for twice as long is a fault.
	connectInterval = 10 * time.Second
	// A stall is a time without an answer that is longer than minStall. Two within flapWindow are a fault.
	minStall   = 2500 * time.Millisecond
	flapWindow = 30 * time.Second
	// writesPerElection is how many writes an election waits for. The candidate and the voter need three each, and the
	// rest is left for the network.
	writesPerElection = 8
)

// voterStatus is what the probes have shown about one voter.
type voterStatus struct {
	inFlight     bool
	failingSince time.Time     // zero if the voter answered the last probe
	connectedAt  time.Time     // when a new connection last worked, or else the time of the first probe
	writeTime    time.Duration // as reported by the voter; 0 if it didn't answer
	stalls       [2]time.Time  // when the last two stalls ended, oldest first
}

// peerProbes holds the results of this node's probes.
type peerProbes struct {
	mu     sync.Mutex              // guards the fields below
	voters map[string]*voterStatus // by ID
	// lastLeader is the ID of the latest known leader. Raft forgets it whenever heartbeats pause.
	lastLeader string
	// awaitedIndex was the leader's last index at awaitedAt. That is zero once this node has applied the entry.
	awaitedIndex uint64
	awaitedAt    time.Time
	// currentAt is the latest time at which the leader had no entry that this node still lacks.
	currentAt time.Time
}

// probeVotersLoop probes the other voters until ctx ends. One that doesn't answer delays none of the others.
func (n *Node) probeVotersLoop(ctx context.Context) {
	var group sync.WaitGroup
	defer group.Wait()
	p := &n.probes
	for {
		leaderChanged := n.leaderChange.changed()
		voters := n.otherVoters()
		slowestWrite := n.store.medianWriteTime()
		leader, leaderErr := n.knownLeader()
		p.mu.Lock()
		p.lastLeader = cmp.Or(leader.ID, p.lastLeader)
		for _, m := range voters {
			status := cmp.Or(p.voters[m.ID], &voterStatus{connectedAt: time.Now()})
			p.voters[m.ID] = status
			slowestWrite = max(slowestWrite, status.writeTime)
			if !status.inFlight {
				status.inFlight = true
				needsConnection := time.Since(status.connectedAt) >= connectInterval
				group.Go(func() { n.probeVoter(ctx, m, needsConnection) })
			}
		}
		p.mu.Unlock()
		n.adjustRaftConfig(slowestWrite)

		interval := probeInterval
		if leaderErr == nil && n.isBehind() {
			interval = firstProbeInterval
		}
		select {
		case <-time.After(interval):
		case <-leaderChanged:
		case <-ctx.Done():
			return
		}
	}
}

// adjustRaftConfig lets elections last until the slowest voter has stored its vote, and scales the snapshot threshold.
// It also applies the timeouts for a shortage of CPU. Only one goroutine may call it.
func (n *Node) adjustRaftConfig(slowestWrite time.Duration) {
	conf := n.raft.ReloadableConfig()
	_, isShort := n.shortage.status()
	wasPatient := conf.HeartbeatTimeout > n.cfg.Timings.Heartbeat
	conf.HeartbeatTimeout = n.cfg.Timings.Heartbeat
	conf.ElectionTimeout = n.cfg.Timings.Election
	switch {
	case n.raft.State() == raft.Leader: // there, the timeout limits only a transfer, which takes longer under load
		conf.ElectionTimeout *= transferTimeoutFactor
	case isShort && (wasPatient || n.elections.hasLeaderChangedWithin(cpuShortageMemory)):
		conf.HeartbeatTimeout *= busyTimeoutFactor
		conf.ElectionTimeout *= busyTimeoutFactor
	}
	conf.ElectionTimeout = max(conf.ElectionTimeout, writesPerElection*slowestWrite)
	conf.SnapshotThreshold = n.snapshotThreshold()
	lease := n.cfg.Timings.Lease
	if isShort { // a leader without a majority must still step down before its watchdog ends it
		stallLimit := n.cfg.Timings.WatchdogTick * time.Duration(n.cfg.Timings.StallTicks)
		lease = max(lease, min(2*busyTimeoutFactor*lease, stallLimit/2))
	}
	n.reloadRaftConfig(conf, lease)
}

func (n *Node) probeVoter(ctx context.Context, m Member, needsConnection bool) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.RPC)
	defer cancel()
	sentAt := time.Now()
	lastIndex, writeTime, err := n.fetchLogStatus(ctx, m)
	roundTrip := time.Since(sentAt)
	hasConnected := needsConnection && err == nil && n.canConnect(ctx, m)
	leader, _ := n.knownLeader()

	p := &n.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	status := p.voters[m.ID]
	status.inFlight = false
	status.writeTime = writeTime
	if err != nil {
		status.failingSince = cmp.Or(status.failingSince, sentAt)
		return
	}
	if time.Since(cmp.Or(status.failingSince, sentAt)) > minStall {
		status.stalls = [2]time.Time{status.stalls[1], time.Now()}
	}
	status.failingSince = time.Time{}
	if hasConnected {
		status.connectedAt = sentAt
	}
	n.transport.roundTrips.record(m.ID, roundTrip)

	p.checkAwaited(n.raft.AppliedIndex())
	// A lower index means that a new leader has dropped the awaited entry.
	if m.ID == leader.ID && (p.awaitedAt.IsZero() || lastIndex < p.awaitedIndex) {
		p.awaitedIndex = lastIndex
		p.awaitedAt = sentAt
	}
}

func (n *Node) canConnect(ctx context.Context, m Member) bool {
	conn, err := n.port.connect(ctx, connKindLink, m.ID, m.Addr)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// checkAwaited advances currentAt if the awaited entry has been applied. p.mu must be held.
func (p *peerProbes) checkAwaited(applied uint64) {
	if !p.awaitedAt.IsZero() && applied >= p.awaitedIndex {
		p.currentAt = p.awaitedAt
		p.awaitedAt = time.Time{}
	}
}

// isBehind reports whether this node can't confirm that it has what the leader had maxStaleness ago.
func (n *Node) isBehind() bool {
	p := &n.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	p.checkAwaited(n.raft.AppliedIndex())
	if n.leading.Load() != nil {
		p.currentAt = time.Now()
	}
	return time.Since(p.currentAt) > maxStaleness
}

// HasStableLink returns false if another voter fails to answer this node's probes, or has recently stalled.
func (n *Node) HasStableLink(id string) bool {
	n.probes.mu.Lock()
	defer n.probes.mu.Unlock()
	status := n.probes.voters[id]
	return status == nil || (status.failingSince.IsZero() && time.Since(status.stalls[1]) > flapWindow)
}

// status returns for how long a voter has not answered this node's probes, and whether it counts as out of reach.
func (p *peerProbes) status(id string) (unansweredFor time.Duration, isUnreached bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	status, isKnown := p.voters[id]
	if !isKnown {
		return 0, false
	}
	if !status.failingSince.IsZero() {
		unansweredFor = time.Since(status.failingSince)
	}
	isFlapping := time.Since(status.stalls[0]) < flapWindow
	refusesConnections := time.Since(status.connectedAt) > 2*connectInterval
	return unansweredFor, isFlapping || refusesConnections || unansweredFor > maxStaleness
}
