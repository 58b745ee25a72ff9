package cluster

import (
	"net"
	"time"
)

// Raft sets one deadline for a whole exchange, which a slow link can't meet, and reads a snapshot without any. The
// types in this file replace both with one rule: a transfer may take as long as it needs, but it must not fall silent.

const (
	// minBytesPerSecond is the speed of the slowest usable link. Bytes that a connection has accepted may still be in a
	// buffer, so the other side gets the time that they need at this speed.
	minBytesPerSecond = 32 << 10
	// maxWriteBytes is how much one write may send, so that its deadline doesn't depend on the size of the message.
	maxWriteBytes = 64 << 10
)

// silenceLimitedReader reads from a connection, and fails if no byte arrives within the timeout.
type silenceLimitedReader struct {
	conn    net.Conn
	timeout time.Duration
}

func (r silenceLimitedReader) Read(p []byte) (int, error) {
	if err := r.conn.SetReadDeadline(time.Now().Add(r.timeout)); err != nil {
		return 0, err
	}
	return r.conn.Read(p)
}

// raftClientConn is a connection on which Raft sends requests, one at a time.
type raftClientConn struct {
	net.Conn
	timeout    time.Duration
	unanswered int // bytes written since the last response
}

// SetDeadline ignores Raft's deadline, because Read and Write set their own.
func (*raftClientConn) SetDeadline(time.Time) error { return nil }

func (c *raftClientConn) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		// A write blocks until earlier bytes have left the buffer.
		_ = c.SetWriteDeadline(time.Now().Add(c.timeoutAfter(min(c.unanswered, maxAppendBytes)))) // Write fails too
		var n int
		n, err = c.Conn.Write(p[written:min(written+maxWriteBytes, len(p))])
		written += n
		c.unanswered += n
	}
	return written, err
}

func (c *raftClientConn) Read(p []byte) (int, error) {
	n, err := silenceLimitedReader{c.Conn, c.timeoutAfter(c.unanswered)}.Read(p)
	c.unanswered = 0
	return n, err
}

func (c *raftClientConn) timeoutAfter(bytes int) time.Duration {
	return c.timeout + time.Duration(bytes/minBytesPerSecond)*time.Second
}

// raftServerConn is a connection on which Raft receives requests. It may be silent only between them.
type raftServerConn struct {
	net.Conn
	timeout   time.Duration
	inRequest bool
}

func (c *raftServerConn) Read(p []byte) (n int, err error) {
	if c.inRequest {
		n, err = silenceLimitedReader{c.Conn, c.timeout}.Read(p)
	} else if err = c.SetReadDeadline(time.Time{}); err == nil {
		n, err = c.Conn.Read(p)
	}
	c.inRequest = true
	if err != nil {
		c.Close() // Raft would wait once more, to discard the rest of a snapshot
	}
	return n, err
}

func (c *raftServerConn) Write(p []byte) (int, error) {
	c.inRequest = false
	return c.Conn.Write(p)
}
