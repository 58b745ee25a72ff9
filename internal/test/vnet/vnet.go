// Package vnet is an in-memory network for tests. It is meant mainly for testing/synctest bubbles, where real sockets
// would stop the fake clock from advancing. A [Network] injects faults, and each [Host] on it can listen and dial.
//
// Hosts have names, and addresses are "host:port". Connections behave like TCP: they are buffered, have deadlines and
// work under TLS. Data sent over a cut path is held and arrives when the path is healed, as with retransmission. The
// same applies to the close of a connection. Dialing over a cut path blocks. A paused host accepts connections into its
// backlog, as the kernel does for a stopped process, but it neither sends nor receives data.
//
// Packet loss is modeled as a connection reset, because TCP otherwise turns lost packets into mere delay. Which write
// causes a reset depends on the network's seed and the order of writes. The package starts no goroutines.
package vnet

import (
	"math/rand/v2"
	"sync"
	"time"
)

// Network is a simulated network between hosts, in which a test can inject faults. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the fields below
	random    *rand.Rand
	listeners map[string]*listener // by address
	cut       map[directedLink]bool
	delay     map[directedLink]time.Duration
	paused    map[string]bool // by host name
	loss      float64         // the probability that a write resets its connection
	// bytesPerSecond limits each connection, unless it is 0. Each write is late by stall with probability stallChance.
	bytesPerSecond int
	stallChance    float64
	stall          time.Duration
	refused        map[directedLink]bool // paths on which no new connection can be opened
	conns          map[*conn]bool        // both ends of each connection
	nextPort       int
	changed        chan struct{} // closed and replaced when a path or host changes
}

// directedLink is the network path from one host to another, in that direction only.
type directedLink struct{ from, to string }

// New returns an empty network. The seed determines which writes are lost after a call to SetLoss.
func New(seed uint64) *Network {
	return &Network{
		random:    rand.New(rand.NewPCG(seed, 0)),
		listeners: map[string]*listener{},
		cut:       map[directedLink]bool{},
		delay:     map[directedLink]time.Duration{},
		paused:    map[string]bool{},
		refused:   map[directedLink]bool{},
		conns:     map[*conn]bool{},
		nextPort:  40000,
		changed:   make(chan struct{}),
	}
}

// updateAndNotify calls f with the network locked, and then wakes all goroutines that are waiting for a change.
func (n *Network) updateAndNotify(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
	close(n.changed)
	n.changed = make(chan struct{})
}

// Cut blocks traffic from one host to another. The data is not lost, but delivered after Heal. The opposite direction
// is not affected.
func (n *Network) Cut(from, to string) {
	n.updateAndNotify(func() { n.cut[directedLink{from, to}] = true })
}

// CutBoth blocks traffic between two hosts in both directions, like two calls to Cut.
func (n *Network) CutBoth(a, b string) {
	n.Cut(a, b)
	n.Cut(b, a)
}

// Heal restores the path from one host to another, and delivers the traffic that was held.
func (n *Network) Heal(from, to string) {
	n.updateAndNotify(func() { delete(n.cut, directedLink{from, to}) })
}

// HealAll restores all cut paths, and ends RefuseDials. Paused hosts stay paused.
func (n *Network) HealAll() {
	n.updateAndNotify(func() {
		clear(n.refused)
		clear(n.cut)
	})
}

// Isolate cuts the paths between host and each of the others, in both directions.
func (n *Network) Isolate(host string, others ...string) {
	for _, other := range others {
		if other != host {
			n.CutBoth(host, other)
		}
	}
}

// SetDelay delays the traffic from one host to another by d. Data already in flight keeps its arrival time, and data is
// never reordered.
func (n *Network) SetDelay(from, to string, d time.Duration) {
	n.updateAndNotify(func() { n.delay[directedLink{from, to}] = d })
}

// SetLoss simulates packet loss. Each write between different hosts then resets its connection with probability p.
func (n *Network) SetLoss(p float64) { n.updateAndNotify(func() { n.loss = p }) }

// SetBandwidth limits each direction of each connection. 0 removes the limit.
func (n *Network) SetBandwidth(bytesPerSecond int) {
	n.updateAndNotify(func() { n.bytesPerSecond = bytesPerSecond })
}

// SetRetransmissions delays each write by stall with probability p, and with it the later data of its connection.
func (n *Network) SetRetransmissions(p float64, stall time.Duration) {
	n.updateAndNotify(func() {
		n.stallChance = p
		n.stall = stall
	})
}

// RefuseDials makes new connections from one host to another fail, as a firewall does. The other host can still dial.
func (n *Network) RefuseDials(from, to string) {
	n.updateAndNotify(func() { n.refused[directedLink{from, to}] = true })
}

// timeToSend returns how long the bandwidth limit lets a connection take for that many bytes.
func (n *Network) timeToSend(bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.bytesPerSecond == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(n.bytesPerSecond)
}

// Pause makes host look like a process that was stopped with SIGSTOP.
func (n *Network) Pause(host string) { n.updateAndNotify(func() { n.paused[host] = true }) }

// Resume undoes Pause.
func (n *Network) Resume(host string) { n.updateAndNotify(func() { delete(n.paused, host) }) }

// Reset breaks all connections between two hosts. Both ends of each connection get an error.
func (n *Network) Reset(a, b string) {
	n.mu.Lock()
	var conns []*conn
	for c := range n.conns {
		if c.out.path == (directedLink{a, b}) || c.out.path == (directedLink{b, a}) {
			conns = append(conns, c)
		}
	}
	n.mu.Unlock()
	for _, c := range conns {
		c.reset()
	}
}

// Crash closes all listeners of host and resets its connections, as if its process had died.
func (n *Network) Crash(host string) {
	n.mu.Lock()
	var conns []*conn
	var listeners []*listener
	for c := range n.conns {
		if c.out.path.from == host {
			conns = append(conns, c)
		}
	}
	for _, l := range n.listeners {
		if l.host == host {
			listeners = append(listeners, l)
		}
	}
	n.mu.Unlock()
	for _, l := range listeners {
		l.Close()
	}
	for _, c := range conns {
		c.reset()
	}
}

// isLinkOpen reports whether data can currently pass over the path p. It also returns a channel that is closed when the
// answer may have changed.
func (n *Network) isLinkOpen(p directedLink) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cut[p] && !n.paused[p.from] && !n.paused[p.to], n.changed
}

// arrivalTime returns when data would arrive if it were sent over the path p now. It also decides at random whether the
// data is lost. If so, the caller must reset the connection.
func (n *Network) arrivalTime(p directedLink) (at time.Time, lost bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	lost = n.loss > 0 && p.from != p.to && n.random.Float64() < n.loss
	at = time.Now().Add(n.delay[p])
	if n.stallChance > 0 && n.random.Float64() < n.stallChance {
		at = at.Add(n.stall)
	}
	return at, lost
}
