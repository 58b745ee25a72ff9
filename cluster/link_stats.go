package cluster

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// rttSmoothingDivisor smooths the average round-trip time. Each new sample has a weight of 1/rttSmoothingDivisor.
	rttSmoothingDivisor = 8
	// electionHistoryWindow is how far back LinkStats counts leader elections.
	electionHistoryWindow = 10 * time.Minute
	maxElectionHistory    = 100
)

// rttTracker keeps a moving average of the round-trip time to each other node.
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

func (r *rttTracker) average(id string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byPeer[id]
}

// averages returns the average round-trip time to each follower, by node ID.
func (r *rttTracker) averages() map[string]time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.byPeer)
}

// electionHistory records the times of recent leader elections.
type electionHistory struct {
	mu    sync.Mutex  // guards the fields below
	term  uint64      // Raft term of the latest election
	times []time.Time // oldest first
}

// record adds an election that took place just now. It ignores repeated calls for the same term.
func (h *electionHistory) record(term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term == h.term {
		return
	}
	h.term = term
	h.times = append(h.times, time.Now())
	if len(h.times) > maxElectionHistory {
		h.times = h.times[1:]
	}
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
	// Slow is the factor by which this node's timeouts are extended for a slow network (Timings.Slow).
	Slow int
	// Trips holds the average round-trip time to other nodes, by ID.
	Trips map[string]time.Duration
	// Elections is the number of leaders elected in the last ten minutes, up to 100.
	Elections int
	// Behind is true unless this node has lately confirmed that it keeps up with the leader's log.
	Behind bool
	// Unreached lists the IDs of the voters that have stopped answering this node's requests.
	Unreached []string
	// WriteTime is the median duration of this node's last few writes to the log.
	WriteTime time.Duration
}

// LinkStats returns the round-trip times and recent elections that this node has observed.
func (n *Node) LinkStats() LinkStats {
	var unreached []string
	for _, m := range n.otherVoters() {
		if n.probes.unansweredFor(m.ID) > maxStaleness {
			unreached = append(unreached, m.ID)
		}
	}
	return LinkStats{
		Behind:    n.isBehind(),
		Unreached: unreached,
		WriteTime: n.store.medianWriteTime(),
		Slow:      n.cfg.Timings.Slow,
		Trips:     n.transport.roundTrips.averages(),
		Elections: n.elections.countRecent(),
	}
}
