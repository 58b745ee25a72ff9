package cluster

import (
	"context"
	"sync"
	"time"
)

// Heartbeats show only that the leader can reach a follower with small packets. To replace a lost node, a voter
// must also reach the others, and keep up with the log. So each node regularly asks each other voter for its last log
// index. That writes nothing to the log.

const (
	// probeInterval is the time between two probes of a voter.
	probeInterval = 2 * time.Second
	// firstProbeInterval replaces it while the node doesn't count as up to date, so that the change is noticed soon.
	firstProbeInterval = 200 * time.Millisecond
	// maxStaleness is how old a node's log or its last answer from a voter may be, before that counts as a fault.
	maxStaleness = 10 * time.Second
)

// peerProbes holds the results of this node's probes.
type peerProbes struct {
	mu sync.Mutex // guards the fields below
	// failingSince says since when each voter has not answered, by ID. It omits those that answered the last probe.
	failingSince map[string]time.Time
	inFlight     map[string]bool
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
		p.mu.Lock()
		for _, m := range voters {
			if !p.inFlight[m.ID] {
				p.inFlight[m.ID] = true
				group.Go(func() { n.probeVoter(ctx, m) })
			}
		}
		p.mu.Unlock()

		interval := probeInterval
		if _, err := n.knownLeader(); err == nil && n.isBehind() {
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

func (n *Node) probeVoter(ctx context.Context, m Member) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timings.RPC)
	defer cancel()
	sentAt := time.Now()
	lastIndex, err := n.fetchLastIndex(ctx, m)
	leader, _ := n.knownLeader()

	p := &n.probes
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.inFlight, m.ID)
	if err != nil {
		if p.failingSince[m.ID].IsZero() {
			p.failingSince[m.ID] = sentAt
		}
		return
	}
	delete(p.failingSince, m.ID)
	n.transport.roundTrips.record(m.ID, time.Since(sentAt))

	p.checkAwaited(n.raft.AppliedIndex())
	// A lower index means that a new leader has dropped the awaited entry.
	if m.ID == leader.ID && (p.awaitedAt.IsZero() || lastIndex < p.awaitedIndex) {
		p.awaitedIndex = lastIndex
		p.awaitedAt = sentAt
	}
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

// unansweredFor returns for how long a voter has not answered this node's probes, or 0.
func (p *peerProbes) unansweredFor(id string) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if since, isFailing := p.failingSince[id]; isFailing {
		return time.Since(since)
	}
	return 0
}
