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
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Network connects hosts. Its methods are safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards the fields below
	random    *rand.Rand
	listeners map[string]*listener
	cut       map[directedLink]bool
	delay     map[directedLink]time.Duration
	paused    map[string]bool
	loss      float64
	conns     map[*conn]bool // both ends of each connection
	nextPort  int
	changed   chan struct{} // closed and replaced when a path or host changes
}

// directedLink is the network path from one host to another, in that direction only.
type directedLink struct{ from, to string }

// New returns an empty network. The seed makes the random connection resets that SetLoss enables reproducible.
func New(seed uint64) *Network {
	return &Network{
		random:    rand.New(rand.NewPCG(seed, 0)),
		listeners: map[string]*listener{},
		cut:       map[directedLink]bool{},
		delay:     map[directedLink]time.Duration{},
		paused:    map[string]bool{},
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
func (n *Network) CutBoth(a, b string) { n.Cut(a, b); n.Cut(b, a) }

// Heal restores the path from one host to another, and delivers the traffic that was held.
func (n *Network) Heal(from, to string) {
	n.updateAndNotify(func() { delete(n.cut, directedLink{from, to}) })
}

// HealAll restores all cut paths. Paused hosts stay paused.
func (n *Network) HealAll() { n.updateAndNotify(func() { clear(n.cut) }) }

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

// SetLoss makes every write between different hosts reset its connection with probability p.
func (n *Network) SetLoss(p float64) { n.updateAndNotify(func() { n.loss = p }) }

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

// isLinkOpen reports whether data can currently pass over p. The returned channel is closed when that may have changed.
func (n *Network) isLinkOpen(p directedLink) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return !n.cut[p] && !n.paused[p.from] && !n.paused[p.to], n.changed
}

// arrivalTime returns when data would arrive if it were sent over p now. If lost is true, the data is lost, and the
// caller must reset the connection.
func (n *Network) arrivalTime(p directedLink) (at time.Time, lost bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	lost = n.loss > 0 && p.from != p.to && n.random.Float64() < n.loss
	return time.Now().Add(n.delay[p]), lost
}

// Host is a machine on the network.
type Host struct {
	network *Network
	name    string
}

// Host returns the host with the given name. Hosts don't have to be created first.
func (n *Network) Host(name string) *Host { return &Host{network: n, name: name} }

// Addr is an address of the form "host:port". It implements net.Addr.
type Addr string

// Network implements net.Addr.
func (Addr) Network() string { return "vnet" }

func (a Addr) String() string { return string(a) }

// Listen listens on a port of the host. If port is 0, it picks one.
func (h *Host) Listen(port int) (net.Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == 0 {
		n.nextPort++
		port = n.nextPort
	}
	addr := net.JoinHostPort(h.name, strconv.Itoa(port))
	if n.listeners[addr] != nil {
		return nil, &net.OpError{Op: "listen", Net: "vnet", Addr: Addr(addr), Err: syscall.EADDRINUSE}
	}
	l := &listener{
		network: n, host: h.name, addr: Addr(addr), backlog: make(chan *conn, 128), closed: make(chan struct{}),
	}
	n.listeners[addr] = l
	return l, nil
}

// Dial connects to addr. While the path is cut in either direction, it blocks until the path is healed or ctx is done.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := h.dial(ctx, addr)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "vnet", Addr: Addr(addr), Err: err}
	}
	return c, nil
}

func (h *Host) dial(ctx context.Context, addr string) (net.Conn, error) {
	n := h.network
	remoteHost, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if err := h.handshake(ctx, remoteHost); err != nil {
		return nil, err
	}
	n.mu.Lock()
	l := n.listeners[addr]
	n.nextPort++
	local := Addr(net.JoinHostPort(h.name, strconv.Itoa(n.nextPort)))
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	client, server := newConnPair(n, directedLink{h.name, remoteHost}, local, l.addr)
	select {
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	case l.backlog <- server:
	default:
		return nil, errors.New("backlog is full")
	}
	n.mu.Lock()
	n.conns[client], n.conns[server] = true, true
	n.mu.Unlock()
	return client, nil
}

// handshake blocks until both paths between h and the other host are open, and then for one round trip. It succeeds
// even if the other host is paused, because a stopped process's kernel still responds.
func (h *Host) handshake(ctx context.Context, to string) error {
	n := h.network
	for {
		n.mu.Lock()
		forward := directedLink{h.name, to}
		backward := directedLink{to, h.name}
		reachable := !n.cut[forward] && !n.cut[backward] && !n.paused[h.name]
		roundTrip := n.delay[forward] + n.delay[backward]
		changed := n.changed
		n.mu.Unlock()
		if reachable && roundTrip == 0 {
			return ctx.Err()
		}
		var elapsed <-chan time.Time
		if reachable {
			timer := time.NewTimer(roundTrip)
			defer timer.Stop()
			elapsed = timer.C
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-elapsed:
			return nil
		case <-changed:
		}
	}
}

type listener struct {
	network   *Network
	host      string
	addr      Addr
	backlog   chan *conn
	closeOnce sync.Once
	closed    chan struct{}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		running, changed := l.network.isLinkOpen(directedLink{l.host, l.host})
		backlog := l.backlog
		if !running {
			backlog = nil
		}
		select {
		case <-l.closed:
			return nil, &net.OpError{Op: "accept", Net: "vnet", Addr: l.addr, Err: net.ErrClosed}
		case c := <-backlog:
			return c, nil
		case <-changed:
		}
	}
}

// Close implements net.Listener. Connections in the backlog are reset.
func (l *listener) Close() error {
	err := error(&net.OpError{Op: "close", Net: "vnet", Addr: l.addr, Err: net.ErrClosed})
	l.closeOnce.Do(func() {
		close(l.closed)
		l.network.mu.Lock()
		delete(l.network.listeners, string(l.addr))
		l.network.mu.Unlock()
		for {
			select {
			case c := <-l.backlog:
				c.reset()
				continue
			default:
			}
			break
		}
		err = nil
	})
	return err
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) String() string { return fmt.Sprintf("listener on %s", l.addr) }
