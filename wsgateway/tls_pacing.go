package wsgateway

import (
	"crypto/tls"
	"errors"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The key exchange of a TLS handshake is the most expensive thing that a gateway does. Thousands of them at once would
// keep Raft's goroutines from the CPU, so only a few compute at a time.

// maxHandshakeWait is how long a handshake may wait for its turn. Its wrapper gives up soon afterwards, and older
// wrappers then leave the connection open.
const maxHandshakeWait = 5 * time.Second

// usualHandshakeWait is about when a wrapper begins to dial a second node.
const usualHandshakeWait = 250 * time.Millisecond

var errHandshakeAbandoned = errors.New("the handshake's turn came too late")

// paceHandshakes returns a copy of config for connections of the type *pacedConn. It calls onQueued for each
// handshake that waits longer than usualHandshakeWait.
func paceHandshakes(config *tls.Config, onQueued func()) *tls.Config {
	slots := make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))
	paced := config.Clone()
	paced.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		conn := hello.Conn.(*pacedConn)
		defer time.AfterFunc(usualHandshakeWait, onQueued).Stop()
		select {
		case slots <- struct{}{}:
			conn.slots.Store(&slots)
		case <-time.After(maxHandshakeWait):
			return nil, errHandshakeAbandoned
		}
		if hasPeerClosed(conn.Conn) {
			return nil, errHandshakeAbandoned
		}
		runtime.Gosched() // otherwise each handshake would pass the CPU straight to the next
		if config.GetConfigForClient != nil {
			return config.GetConfigForClient(hello)
		}
		return config, nil
	}
	return paced
}

// pacedConn is a connection that holds a slot from when the client's hello has arrived until the server answers it or
// gives up. So it holds none while it waits for the network.
type pacedConn struct {
	firstByteReplayConn
	slots atomic.Pointer[chan struct{}] // nil unless it holds one
}

func (c *pacedConn) Write(p []byte) (int, error) {
	c.releaseSlot()
	return c.Conn.Write(p)
}

func (c *pacedConn) releaseSlot() {
	if slots := c.slots.Swap(nil); slots != nil {
		<-*slots
	}
}

// hasPeerClosed reports, without blocking, whether the peer is known to have closed the connection.
func hasPeerClosed(conn net.Conn) (isClosed bool) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails only if this side has closed
		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		isClosed = (n == 0 && err == nil) || errors.Is(err, unix.ECONNRESET)
	})
	return isClosed
}
