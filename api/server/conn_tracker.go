package server

import (
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// connTracker tracks a server's connections, so that shutdown can wait for them to close. During shutdown, it closes
// connections that have not sent a request yet, because waiting for those could take a long time.
type connTracker struct {
	mu         sync.Mutex        // guards what follows
	newConns   map[net.Conn]bool // connections that have not sent a request yet
	http2Conns map[net.Conn]bool // HTTP/2 connections, which stay open until the server asks them to close
	open       int               // number of open connections of all kinds
	closing    bool              // true once new connections are closed on arrival
	// drained receives a value when all connections except the HTTP/2 ones have closed. It is nil until drain is
	// called.
	drained chan struct{}
}

// onConnState is the http.Server's ConnState hook.
func (t *connTracker) onConnState(conn net.Conn, state http.ConnState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.newConns, conn) // any change of state means that conn is no longer new
	switch state {
	case http.StateNew:
		t.open++
		if t.closing {
			conn.Close()
			return
		}
		if t.newConns == nil {
			t.newConns = map[net.Conn]bool{}
			t.http2Conns = map[net.Conn]bool{}
		}
		t.newConns[conn] = true
	case http.StateActive:
		if c, ok := conn.(*sniffedConn); ok && c.ConnectionState().NegotiatedProtocol == "h2" {
			t.http2Conns[conn] = true
		}
	case http.StateClosed, http.StateHijacked:
		t.open--
		delete(t.http2Conns, conn)
	}
	t.signalIfDrainedLocked()
}

// signalIfDrainedLocked wakes up drain if all connections except the HTTP/2 ones have closed. t.mu must be held.
func (t *connTracker) signalIfDrainedLocked() {
	if t.drained != nil && t.open <= len(t.http2Conns) {
		sleep.NotifyNonBlocking(t.drained)
	}
}

// drain waits up to timeout for all connections to close, and reports whether they did. If a connection has sent no
// request by the end of gracePeriod, drain closes it.
//
// drain calls closeHTTP2 at most once, to begin a graceful shutdown of the HTTP/2 connections.
func (t *connTracker) drain(gracePeriod, timeout time.Duration, closeHTTP2 func()) bool {
	t.mu.Lock()
	t.drained = make(chan struct{}, 1)
	t.signalIfDrainedLocked()
	t.mu.Unlock()

	graceTimer := time.AfterFunc(gracePeriod, t.closeNewConns)
	defer graceTimer.Stop()
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()

	closingHTTP2 := false
	for {
		select {
		case <-t.drained:
		case <-deadline.C:
			return false
		}
		if t.allClosed() {
			return true
		}
		// Only HTTP/2 connections remain, and they stay open until they are asked to close.
		if !closingHTTP2 {
			closeHTTP2()
			closingHTTP2 = true
		}
	}
}

func (t *connTracker) allClosed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open == 0
}

// closeNewConns closes the connections that have not sent a request yet, and any that arrive later.
func (t *connTracker) closeNewConns() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closing = true
	for conn := range t.newConns {
		conn.Close()
	}
}
