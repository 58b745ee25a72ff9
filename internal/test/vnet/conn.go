package vnet

import (
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a simulated TCP connection. It shares two pipes with the other end, one for each direction.
type conn struct {
	network       *Network
	in, out       *pipe
	local, remote Addr
	closeOnce     sync.Once
}

func newConnPair(n *Network, link directedLink, local, remote Addr) (client, server *conn) {
	forward := newPipe(n, link)
	backward := newPipe(n, directedLink{link.to, link.from})
	client = &conn{network: n, in: backward, out: forward, local: local, remote: remote}
	server = &conn{network: n, in: forward, out: backward, local: remote, remote: local}
	return client, server
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p)
	return n, c.wrapError("read", err)
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	arrivesAt, lost := c.network.arrivalTime(c.out.path)
	if lost { // the network simulates packet loss by resetting the connection
		c.reset()
		return 0, c.wrapError("write", syscall.ECONNRESET)
	}
	n, err := c.out.write(p, arrivesAt)
	return n, c.wrapError("write", err)
}

func (c *conn) wrapError(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: "vnet", Source: c.local, Addr: c.remote, Err: err}
}

// Close implements net.Conn. The peer can still read the data that was already sent, and then gets io.EOF.
func (c *conn) Close() error {
	err := c.wrapError("close", net.ErrClosed) // the result of every call but the first
	c.closeOnce.Do(func() {
		err = nil
		arrivesAt, _ := c.network.arrivalTime(c.out.path)
		c.out.updateAndNotify(func(p *pipe) {
			p.eof = true
			p.eofAt = arrivesAt
			p.writerClosed = true
		})
		c.in.updateAndNotify(func(p *pipe) { p.readerClosed = true })
		c.network.removeConn(c)
	})
	return err
}

// reset breaks the connection. This end fails immediately, and the peer fails when the reset arrives there.
func (c *conn) reset() {
	arrivesAt, _ := c.network.arrivalTime(c.out.path)
	c.out.updateAndNotify(func(p *pipe) {
		if p.resetErr == nil {
			p.resetErr = syscall.ECONNRESET
			p.resetAt = arrivesAt
		}
		p.writerReset = true
	})
	c.in.updateAndNotify(func(p *pipe) { p.readerReset = true })
	c.network.removeConn(c)
}

func (n *Network) removeConn(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}

// LocalAddr implements net.Conn.
func (c *conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *conn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	return c.setDeadline(c.in, func(p *pipe) (closed bool) {
		p.readDeadline = t
		return p.readerClosed
	})
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadline(c.out, func(p *pipe) (closed bool) {
		p.writeDeadline = t
		return p.writerClosed
	})
}

// setDeadline locks the pipe and calls the given function to change a deadline. It returns an error if that function
// reports that the connection is closed.
func (c *conn) setDeadline(p *pipe, set func(*pipe) (closed bool)) error {
	closed := false
	p.updateAndNotify(func(p *pipe) { closed = set(p) })
	if closed {
		return c.wrapError("set", net.ErrClosed)
	}
	return nil
}
