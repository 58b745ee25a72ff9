package server

import (
	"net"
	"net/http"
	"slices"
	"syscall"
)

// Connections of one network listener. They must leave room for other files of the node, root's socket among them.
const (
	mostConns  = 4096
	leastConns = 16
	connShare  = 4 // of the files that the process may open
)

// connLimit is how many connections one listener of the network may have.
func connLimit() int {
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) != nil {
		return mostConns
	}
	return int(min(max(files.Cur/connShare, leastConns), mostConns))
}

// fullAnswer is for a connection that finds no place.
const fullAnswer = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\nContent-Type: text/plain\r\n\r\n" +
	"this node has too many connections: try another node, or try again later\n"

// conns bounds the connections of a server, and knows those that have not sent a request yet.
type conns struct {
	silent
	most  int // 0 = no limit
	state map[net.Conn]http.ConnState
	queue []net.Conn // those that wait for a request, in the order in which they began to; also some that do no more
}

// note is the server's ConnState hook. Where there are too many, the connection that has been waiting for a request the longest gives way;
// where all are busy, the new one is told so.
func (c *conns) note(conn net.Conn, state http.ConnState) {
	c.silent.note(conn, state)
	if c.most == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if state == http.StateClosed || state == http.StateHijacked {
		delete(c.state, conn)
		return
	}
	if c.state == nil {
		c.state = map[net.Conn]http.ConnState{}
	}
	if c.state[conn] = state; !c.waits(conn) {
		return
	}
	if c.queue = append(c.queue, conn); len(c.queue) > 4*c.most {
		c.queue = slices.DeleteFunc(c.queue, func(old net.Conn) bool { return !c.waits(old) })
	}
	if len(c.state) > c.most {
		c.makeRoom(conn)
	}
}

func (c *conns) waits(conn net.Conn) bool {
	state, open := c.state[conn]
	return open && (state == http.StateNew || state == http.StateIdle)
}

// makeRoom closes one connection, at last the newest. c.mu must be held.
func (c *conns) makeRoom(newest net.Conn) {
	for len(c.queue) > 0 {
		old := c.queue[0]
		if c.queue = c.queue[1:]; !c.waits(old) {
			continue
		}
		if old == newest {
			_, _ = old.Write([]byte(fullAnswer)) // some bytes into an empty buffer: that does not wait
		}
		delete(c.state, old)
		old.Close()
		return
	}
}
