package gossip

import (
	"errors"
	"io"
	"log"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// maxStreams limits the number of TCP connections that are served concurrently.
	maxStreams = 16
	// maxStreamBytes limits the bytes read from one gossip connection. Without it, memberlist would read up to 20 MiB
	// before authenticating the sender. The limit is enough for a hundred members.
	maxStreamBytes = 128 << 10
)

var errStreamTooLong = errors.New("gossip stream exceeds the size limit")

// connLimitingTransport wraps memberlist's transport to limit the connections and bytes that unauthenticated peers can
// use.
type connLimitingTransport struct {
	*memberlist.NetTransport
	// onProbe is called when a peer accepts or refuses the TCP connection of a health probe. memberlist opens such a
	// connection when its UDP ping gets no answer.
	onProbe func(id string, refused bool)

	streams   chan net.Conn // passes accepted connections to memberlist
	slots     chan struct{} // semaphore that enforces maxStreams
	done      chan struct{} // closed by Shutdown
	closeOnce sync.Once
	group     sync.WaitGroup
}

// newConnLimitingTransport opens the port and accepts connections until Shutdown is called.
func newConnLimitingTransport(
	host string, port int, logger *log.Logger, onProbe func(id string, refused bool),
) (*connLimitingTransport, error) {
	inner, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{host}, BindPort: port, Logger: logger,
	})
	if err != nil {
		return nil, err
	}
	t := &connLimitingTransport{
		NetTransport: inner,
		onProbe:      onProbe,
		streams:      make(chan net.Conn),
		slots:        make(chan struct{}, maxStreams),
		done:         make(chan struct{}),
	}
	t.group.Go(t.acceptLoop)
	return t, nil
}

// acceptLoop passes incoming connections to memberlist, and closes those that exceed maxStreams.
func (t *connLimitingTransport) acceptLoop() {
	for {
		var conn net.Conn
		select {
		case conn = <-t.NetTransport.StreamCh():
		case <-t.done:
			return
		}

		// Take a slot for the connection, or close it if none is free.
		select {
		case t.slots <- struct{}{}:
		default:
			_ = conn.Close()
			continue
		}
		releaseSlot := sync.OnceFunc(func() { <-t.slots })
		limited := &readLimitedConn{Conn: conn, remaining: maxStreamBytes, release: releaseSlot}

		select {
		case t.streams <- limited:
		case <-t.done:
			_ = limited.Close()
			return
		}
	}
}

// DialAddressTimeout connects to a peer over TCP. If the connection is one of memberlist's health probes, it also tells
// t.onProbe whether the peer refused it.
func (t *connLimitingTransport) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := t.NetTransport.DialAddressTimeout(addr, timeout)

	// Only the timeout identifies a probe: a probe passes its remaining time, and all other dials pass streamTimeout.
	// Those other dials prove nothing, because a firewall may refuse TCP although the peer answers pings.
	isProbe := timeout != streamTimeout
	if !isProbe {
		return conn, err
	}
	refused := errors.Is(err, syscall.ECONNREFUSED)
	if err == nil || refused {
		t.onProbe(addr.Name, refused)
	}
	return conn, err
}

// StreamCh returns the channel of accepted connections.
func (t *connLimitingTransport) StreamCh() <-chan net.Conn { return t.streams }

// Shutdown closes the port.
func (t *connLimitingTransport) Shutdown() error {
	// Shut down the inner transport first. It waits for its accepting goroutine, which may be blocked until acceptLoop
	// receives a connection.
	err := t.NetTransport.Shutdown()
	t.closeOnce.Do(func() { close(t.done) })
	t.group.Wait()
	return err
}

// readLimitedConn is an accepted connection from which only a limited number of bytes can be read.
type readLimitedConn struct {
	net.Conn
	remaining int    // bytes that may still be read
	release   func() // frees the connection's slot
}

// Read reads from the connection, and fails once the limit is reached.
func (c *readLimitedConn) Read(p []byte) (int, error) {
	if c.remaining == 0 {
		return 0, errors.Join(errStreamTooLong, io.ErrUnexpectedEOF)
	}
	n, err := c.Conn.Read(p[:min(len(p), c.remaining)])
	c.remaining -= n
	return n, err
}

// Close closes the connection and frees its slot for another one.
func (c *readLimitedConn) Close() error {
	c.release()
	return c.Conn.Close()
}
