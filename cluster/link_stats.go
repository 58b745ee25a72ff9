package cluster

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// rttSmoothingDivisor smooths the average round-trip time: a new sample has a weight of one divided by this number.
	rttSmoothingDivisor = 8
	// electionHistoryWindow is how long an election counts in LinkStats.
	electionHistoryWindow = 10 * time.Minute
	maxElectionHistory    = 100
)

// rttTracker keeps a moving average of the heartbeat round-trip time to each follower. It is empty on a node that has
// never been the leader.
type rttTracker struct {
	mu     sync.Mutex // guards byPeer
	byPeer map[string]time.Duration
}

func (r *rttTracker) record(id string, rtt time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byPeer == nil {
		r.byPeer = map[string]time.Duration{}
	}
	if old, known := r.byPeer[id]; known {
		rtt = old + (rtt-old)/rttSmoothingDivisor
	}
	r.byPeer[id] = rtt
}

// electionHistory records the times of recent leader elections.
type electionHistory struct {
	mu    sync.Mutex // guards the fields below
	term  uint64
	times []time.Time
}

func (h *electionHistory) record(term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term != h.term {
		h.term = term
		h.times = append(h.times, time.Now())
		h.times = h.times[max(len(h.times)-maxElectionHistory, 0):]
	}
}

// LinkStats describes the network latency between nodes and the stability of leadership.
type LinkStats struct {
	// Slow is the node's Timings.Slow.
	Slow int
	// Trips holds the average round-trip time to other nodes, by ID. It is measured only while this node is the leader.
	Trips map[string]time.Duration
	// Elections is the number of leaders elected in the last ten minutes, up to 100.
	Elections int
}

// LinkStats returns the round-trip times and recent elections that this node has observed.
func (n *Node) LinkStats() LinkStats {
	stats := LinkStats{Slow: n.cfg.Timings.Slow}
	n.transport.roundTrips.mu.Lock()
	stats.Trips = maps.Clone(n.transport.roundTrips.byPeer)
	n.transport.roundTrips.mu.Unlock()
	n.elections.mu.Lock()
	defer n.elections.mu.Unlock()
	n.elections.times = slices.DeleteFunc(n.elections.times, func(at time.Time) bool {
		return time.Since(at) > electionHistoryWindow
	})
	stats.Elections = len(n.elections.times)
	return stats
}
