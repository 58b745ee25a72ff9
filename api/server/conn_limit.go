package server

import (
	"net"
	"net/http"
	"slices"
	"syscall"
)

// Limits on the connections of one network listener. They must leave file descriptors for the rest of the node,
// including the admin socket.
const (
	// maxConnLimit caps the number of connections per network listener, even if the process may open many more files.
	maxConnLimit = 4096
	// minConnLimit is the lowest limit on the connections of one network listener.
	minConnLimit = 16
	// fileLimitDivisor determines how many connections each network listener may have: the process's open-file limit
	// divided by this number.
	fileLimitDivisor = 4
)

// connLimit returns the maximum number of connections for one network listener.
func connLimit() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return maxConnLimit
	}
	limit := max(files.Cur/fileLimitDivisor, minConnLimit)
	return int(min(limit, maxConnLimit))
}

// serverFullResponse is sent to a new connection when the limit is reached and all other connections are busy.
const serverFullResponse = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\n" +
	"Content-Type: text/plain\r\n\r\n" +
	"this node has too many connections: try another node, or try again later\n"

// connLimiter is a connTracker that also limits the number of connections. At the limit, it makes room for a new
// connection by closing an idle one. If all others are busy, the new connection gets a 503 response.
type connLimiter struct {
	connTracker
	limit  int // 0 means no limit
	states map[net.Conn]http.ConnState
	// idleQueue holds the connections that are waiting for a request, longest wait first. It may also hold connections
	// that are no longer waiting.
	idleQueue []net.Conn
}

// onConnState is the http.Server's ConnState hook. It records the connection's new state, and closes an idle connection
// if there are too many.
func (c *connLimiter) onConnState(conn net.Conn, state http.ConnState) {
	c.connTracker.onConnState(conn, state)
	if c.limit == 0 {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if state == http.StateClosed || state == http.StateHijacked {
		delete(c.states, conn)
		return
	}
	if c.states == nil {
		c.states = map[net.Conn]http.ConnState{}
	}
	c.states[conn] = state
	if !c.isIdle(conn) {
		return
	}

	c.idleQueue = append(c.idleQueue, conn)
	maxQueueLen := 4 * c.limit
	if len(c.idleQueue) > maxQueueLen {
		// Drop the connections that have become busy or were closed.
		c.idleQueue = slices.DeleteFunc(c.idleQueue, func(old net.Conn) bool { return !c.isIdle(old) })
	}

	if len(c.states) > c.limit {
		c.evictOldestIdleConn(conn)
	}
}

// isIdle reports whether conn is open and waiting for a request. c.mu must be held.
func (c *connLimiter) isIdle(conn net.Conn) bool {
	state, open := c.states[conn]
	return open && (state == http.StateNew || state == http.StateIdle)
}

// evictOldestIdleConn closes the connection that has been idle longest. This may be the new connection, which then gets
// a 503 response before it is closed. c.mu must be held.
func (c *connLimiter) evictOldestIdleConn(newConn net.Conn) {
	for len(c.idleQueue) > 0 {
		oldest := c.idleQueue[0]
		c.idleQueue = c.idleQueue[1:]
		if !c.isIdle(oldest) {
			continue
		}
		if oldest == newConn {
			// A short write to an empty socket buffer does not block.
			_, _ = oldest.Write([]byte(serverFullResponse))
		}
		delete(c.states, oldest)
		oldest.Close()
		return
	}
}
