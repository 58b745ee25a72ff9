package cluster

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// tripWeight is what a new round trip counts against those before it.
	tripWeight = 8
	// changesWithin is for how long a change of leaders is remembered.
	changesWithin = 10 * time.Minute
	maxChanges    = 100
)

// roundTrips is how long nodes take to answer this one's heartbeats, evened out. Who has never led knows nothing.
type roundTrips struct {
	mu sync.Mutex // guards to
	to map[string]time.Duration
}

func (r *roundTrips) note(id string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.to == nil {
		r.to = map[string]time.Duration{}
	}
	if old, known := r.to[id]; known {
		took = old + (took-old)/tripWeight
	}
	r.to[id] = took
}

// leaderships remembers when leaders were elected.
type leaderships struct {
	mu   sync.Mutex // guards what follows
	term uint64
	at   []time.Time
}

func (l *leaderships) note(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term != l.term {
		l.term = term
		l.at = append(l.at, time.Now())
		l.at = l.at[max(len(l.at)-maxChanges, 0):]
	}
}

// LinkStats is how well the nodes keep up with each other.
type LinkStats struct {
	Slow      int                      // see Timings
	Trips     map[string]time.Duration // to the others, by id, as far as this node has led
	Elections int                      // leaders of the last ten minutes, a hundred at most
}

// Pace says how this node has found the links.
func (n *Node) Pace() LinkStats {
	out := LinkStats{Slow: n.cfg.Timings.Slow}
	n.trans.trips.mu.Lock()
	out.Trips = maps.Clone(n.trans.trips.to)
	n.trans.trips.mu.Unlock()
	n.elections.mu.Lock()
	defer n.elections.mu.Unlock()
	n.elections.at = slices.DeleteFunc(n.elections.at, func(at time.Time) bool { return time.Since(at) > changesWithin })
	out.Elections = len(n.elections.at)
	return out
}
