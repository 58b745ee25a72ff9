package server

import (
	"container/list"
	"net"
	"net/http"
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
	connTracker // its mu also guards conns and idleQueue

	limit int // 0 means no limit
	// conns maps each open connection to its element in idleQueue, or to nil if the connection is busy.
	conns map[net.Conn]*list.Element
	// idleQueue holds the connections that are waiting for a request, longest wait first.
	idleQueue list.List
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
	c.removeConn(conn) // it is added again below, unless it was closed or hijacked
	if c.conns == nil {
		c.conns = map[net.Conn]*list.Element{}
	}
	switch state {
	case http.StateActive:
		c.conns[conn] = nil
	case http.StateNew, http.StateIdle:
		c.conns[conn] = c.idleQueue.PushBack(conn)
		if len(c.conns) > c.limit {
			c.evictOldestIdleConn(conn)
		}
	}
}

// removeConn stops counting conn, and takes it out of the idle queue. c.mu must be held.
func (c *connLimiter) removeConn(conn net.Conn) {
	if element := c.conns[conn]; element != nil {
		c.idleQueue.Remove(element)
	}
	delete(c.conns, conn)
}

// evictOldestIdleConn closes the connection that has been idle longest. This may be the new connection, which then gets
// a 503 response before it is closed. The new connection must be in the idle queue, and c.mu must be held.
func (c *connLimiter) evictOldestIdleConn(newConn net.Conn) {
	oldest, _ := c.idleQueue.Front().Value.(net.Conn)
	if oldest == newConn {
		// A short write to an empty socket buffer does not block.
		_, _ = oldest.Write([]byte(serverFullResponse))
	}
	c.removeConn(oldest)
	oldest.Close()
}
