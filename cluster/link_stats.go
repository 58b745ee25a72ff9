package cluster

import (
	"slices"
	"sync"
	"time"
)

const (
	// Medians are taken from this many measurements. Round trips need more, because a link with 1 % loss delays three
	// of five probes now and then.
	writeSamples     = 5
	roundTripSamples = 11
	// electionHistoryWindow is how far back LinkStats counts leader elections.
	electionHistoryWindow = 10 * time.Minute
	maxElectionHistory    = 100
)

// samples holds the last few measurements of a duration, oldest first. Their median ignores a lost packet or a pause.
type samples []time.Duration

func (s samples) with(latest time.Duration, limit int) samples {
	return append(s[max(len(s)+1-limit, 0):], latest)
}

func (s samples) median() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(s))[(len(s)-1)/2]
}

// rttTracker measures the round-trip time to each other node.
type rttTracker struct {
	mu     sync.Mutex // guards byPeer
	byPeer map[string]samples
}

func (r *rttTracker) record(id string, rtt time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byPeer[id] = r.byPeer[id].with(rtt, roundTripSamples)
}

func (r *rttTracker) median(id string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byPeer[id].median()
}

// electionHistory records the times of recent leader elections.
type electionHistory struct {
	mu        sync.Mutex  // guards the fields below
	term      uint64      // Raft term of the latest election
	times     []time.Time // oldest first
	changedAt time.Time   // of the latest election, apart from the first that this process has seen
}

// record adds an election that took place just now. It ignores repeated calls for the same term.
func (h *electionHistory) record(term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term == h.term {
		return
	}
	if h.term != 0 {
		h.changedAt = time.Now()
	}
	h.term = term
	h.times = append(h.times, time.Now())
	if len(h.times) > maxElectionHistory {
		h.times = h.times[1:]
	}
}

func (h *electionHistory) hasLeaderChangedWithin(period time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.changedAt) < period
}

// countRecent returns the number of elections within electionHistoryWindow, and forgets the older ones.
func (h *electionHistory) countRecent() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.times = slices.DeleteFunc(h.times, func(at time.Time) bool { return time.Since(at) > electionHistoryWindow })
	return len(h.times)
}

// LinkStats describes the network latency between nodes and the stability of leadership.
type LinkStats struct {
	// TimeoutMultiplier is the factor by which this node's timeouts are extended for a slow network
	// (Timings.Multiplier).
	TimeoutMultiplier int
	// RoundTrips holds the median of the last few round trips to each other voter, by ID.
	RoundTrips map[string]time.Duration
	// Elections is the number of leaders elected in the last ten minutes, up to 100.
	Elections int
	// Behind is true unless this node has lately confirmed that it keeps up with the leader's log.
	Behind bool
	// UnreachedVoters lists the IDs of the voters that don't answer this node reliably, or don't accept its
	// connections.
	UnreachedVoters []string
	// WriteTime is the median duration of this node's last few writes of log entries or votes.
	WriteTime time.Duration
}

// LinkStats returns the round-trip times and recent elections that this node has observed.
func (n *Node) LinkStats() LinkStats {
	var unreached []string
	trips := map[string]time.Duration{}
	for _, m := range n.otherVoters() {
		if trip := n.transport.roundTrips.median(m.ID); trip > 0 {
			trips[m.ID] = trip
		}
		if _, isUnreached := n.probes.status(m.ID); isUnreached {
			unreached = append(unreached, m.ID)
		}
	}
	return LinkStats{
		Behind:            n.isBehind(),
		UnreachedVoters:   unreached,
		WriteTime:         n.store.medianWriteTime(),
		TimeoutMultiplier: n.cfg.Timings.Multiplier,
		RoundTrips:        trips,
		Elections:         n.elections.countRecent(),
	}
}
