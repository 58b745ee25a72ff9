package vnet

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferSize is how many bytes one direction of a connection holds before writes block.
const bufferSize = 256 << 10

// conn is one end of a connection.
type conn struct {
	network       *Network
	in, out       *pipe
	local, remote Addr
	closeOnce     sync.Once
}

func newConnPair(n *Network, p directedLink, local, remote Addr) (client, server *conn) {
	forward := newPipe(n, p)
	backward := newPipe(n, directedLink{p.to, p.from})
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
	if lost {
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
	err := c.wrapError("close", net.ErrClosed)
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
	return c.setDeadline(c.in, func(p *pipe) bool { p.readDeadline = t; return p.readerClosed })
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error {
	return c.setDeadline(c.out, func(p *pipe) bool { p.writeDeadline = t; return p.writerClosed })
}

func (c *conn) setDeadline(p *pipe, set func(*pipe) (closed bool)) error {
	closed := false
	p.updateAndNotify(func(p *pipe) { closed = set(p) })
	if closed {
		return c.wrapError("set", net.ErrClosed)
	}
	return nil
}

// pipe is one direction of a connection.
type pipe struct {
	network *Network
	path    directedLink

	mu                          sync.Mutex // guards the fields below
	chunks                      []inFlightChunk
	size                        int
	eof                         bool // no more data follows the chunks
	eofAt                       time.Time
	resetErr                    error // the error that the reader gets from resetAt on
	resetAt                     time.Time
	writerClosed, readerClosed  bool // that end was closed locally
	writerReset, readerReset    bool // that end was reset locally
	readDeadline, writeDeadline time.Time
	changed                     chan struct{}
}

type inFlightChunk struct {
	data      []byte
	arrivesAt time.Time
}

func newPipe(n *Network, p directedLink) *pipe {
	return &pipe{network: n, path: p, changed: make(chan struct{})}
}

// updateAndNotify calls f with the pipe locked, and then wakes all goroutines that are blocked on the pipe.
func (p *pipe) updateAndNotify(f func(*pipe)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f(p)
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *pipe) notifyLocked() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// read blocks until data arrives, the connection ends or the read deadline passes.
func (p *pipe) read(buf []byte) (int, error) {
	for {
		pathOpen, pathChanged := p.network.isLinkOpen(p.path)
		p.mu.Lock()
		n, nextArrival, err := p.tryRead(buf, pathOpen)
		pipeChanged := p.changed
		deadline := p.readDeadline
		p.mu.Unlock()
		if n > 0 || err != nil || len(buf) == 0 {
			return n, err
		}
		if err := waitForChange(deadline, nextArrival, pathChanged, pipeChanged); err != nil {
			return 0, err
		}
	}
}

// tryRead copies the data that has already arrived into buf, without blocking. If there is none, it returns the time of
// the next event (data, EOF or reset) as nextArrival, or the zero time if that is unknown. The caller must hold p.mu.
func (p *pipe) tryRead(buf []byte, pathOpen bool) (n int, nextArrival time.Time, err error) {
	now := time.Now()
	switch {
	case p.readerClosed:
		return 0, nextArrival, net.ErrClosed
	case p.readerReset:
		return 0, nextArrival, syscall.ECONNRESET
	case !p.readDeadline.IsZero() && !now.Before(p.readDeadline):
		return 0, nextArrival, os.ErrDeadlineExceeded
	case !pathOpen:
		return 0, nextArrival, nil
	case p.resetErr != nil && !now.Before(p.resetAt):
		return 0, nextArrival, p.resetErr
	case len(p.chunks) > 0 && !now.Before(p.chunks[0].arrivesAt):
		return p.consumeLocked(buf, now), nextArrival, nil
	case len(p.chunks) == 0 && p.eof && !now.Before(p.eofAt):
		return 0, nextArrival, io.EOF
	}
	for _, at := range []time.Time{p.resetAt, p.eofAt, p.firstChunkArrival()} {
		if at.After(now) && (nextArrival.IsZero() || at.Before(nextArrival)) {
			nextArrival = at
		}
	}
	return 0, nextArrival, nil
}

func (p *pipe) firstChunkArrival() time.Time {
	if len(p.chunks) == 0 {
		return time.Time{}
	}
	return p.chunks[0].arrivesAt
}

func (p *pipe) consumeLocked(buf []byte, now time.Time) int {
	n := 0
	for len(p.chunks) > 0 && n < len(buf) && !now.Before(p.chunks[0].arrivesAt) {
		copied := copy(buf[n:], p.chunks[0].data)
		n += copied
		p.chunks[0].data = p.chunks[0].data[copied:]
		if len(p.chunks[0].data) == 0 {
			p.chunks = p.chunks[1:]
		}
	}
	p.size -= n
	p.notifyLocked()
	return n
}

// write queues data to arrive at the given time. It blocks while the buffer is full.
func (p *pipe) write(data []byte, arrivesAt time.Time) (int, error) {
	written := 0
	for {
		reverseOpen, pathChanged := p.network.isLinkOpen(directedLink{p.path.to, p.path.from})
		p.mu.Lock()
		n, err := p.tryWrite(data[written:], arrivesAt, reverseOpen)
		pipeChanged := p.changed
		deadline := p.writeDeadline
		p.mu.Unlock()
		written += n
		if err != nil || written == len(data) {
			return written, err
		}
		if err := waitForChange(deadline, time.Time{}, pathChanged, pipeChanged); err != nil {
			return written, err
		}
	}
}

// tryWrite queues as much data as fits in the buffer, without blocking. It reports a closed reader only if
// returnPathOpen is true, that is, if traffic from the reader can reach the writer. The caller must hold p.mu.
func (p *pipe) tryWrite(data []byte, arrivesAt time.Time, returnPathOpen bool) (int, error) {
	switch {
	case p.writerClosed:
		return 0, net.ErrClosed
	case p.writerReset:
		return 0, syscall.ECONNRESET
	case returnPathOpen && (p.readerClosed || p.readerReset):
		return 0, syscall.EPIPE
	case !p.writeDeadline.IsZero() && !time.Now().Before(p.writeDeadline):
		return 0, os.ErrDeadlineExceeded
	}
	n := min(len(data), bufferSize-p.size)
	if n == 0 {
		return 0, nil
	}
	if last := len(p.chunks) - 1; last >= 0 && arrivesAt.Before(p.chunks[last].arrivesAt) {
		arrivesAt = p.chunks[last].arrivesAt
	}
	p.chunks = append(p.chunks, inFlightChunk{data: append([]byte(nil), data[:n]...), arrivesAt: arrivesAt})
	p.size += n
	p.notifyLocked()
	return n, nil
}

// waitForChange blocks until one of the channels is closed or nextArrival is reached. It returns os.ErrDeadlineExceeded
// if the deadline passes first. Zero times are ignored.
func waitForChange(deadline, nextArrival time.Time, pathChanged, pipeChanged <-chan struct{}) error {
	wakeAt := nextArrival
	if !deadline.IsZero() && (wakeAt.IsZero() || deadline.Before(wakeAt)) {
		wakeAt = deadline
	}
	var timeout <-chan time.Time
	if !wakeAt.IsZero() {
		timer := time.NewTimer(time.Until(wakeAt))
		defer timer.Stop()
		timeout = timer.C
	}
	select {
	case <-pathChanged:
	case <-pipeChanged:
	case <-timeout:
		if !deadline.IsZero() && !time.Now().Before(deadline) {
			return os.ErrDeadlineExceeded
		}
	}
	return nil
}
