package app

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// listenSocketCache keeps the API's listening sockets open while the node restarts within the process. Clients that
// connect in the meantime wait instead of being refused. A nil *listenSocketCache keeps nothing open.
type listenSocketCache struct {
	mu       sync.Mutex // guards the fields below
	ports    map[string]*cachedListenSocket
	released bool
}

// cachedListenSocket is a duplicate descriptor of a listening socket. It keeps the socket open after the listener is
// closed.
type cachedListenSocket struct {
	file       *os.File
	socketPath string // set only for a unix socket
	inUse      bool   // the most recently created node listens on this socket
}

// listen returns a listener for addr, reusing a kept socket if there is one. Otherwise it calls open, and keeps the new
// socket for later reuse. Set markInUse to protect the socket from the next call of closeUnused.
func (h *listenSocketCache) listen(
	addr string, markInUse bool, open func() (net.Listener, error),
) (net.Listener, error) {
	if h == nil {
		return open()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if port := h.ports[addr]; port != nil {
		if markInUse {
			port.inUse = true
		}
		return net.FileListener(port.file)
	}
	ln, err := open()
	if err != nil || h.released {
		return ln, err
	}
	port := &cachedListenSocket{inUse: markInUse}
	switch l := ln.(type) {
	case *net.TCPListener:
		port.file, err = duplicateSocket(l)
	case *net.UnixListener:
		l.SetUnlinkOnClose(false)
		port.socketPath = l.Addr().String()
		port.file, err = duplicateSocket(l)
	default:
		return ln, nil
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("hold %s: %w", addr, err), ln.Close())
	}
	if h.ports == nil {
		h.ports = map[string]*cachedListenSocket{}
	}
	h.ports[addr] = port
	return ln, nil
}

// closeUnused closes the sockets that the node has not reused since its restart. It then clears the inUse flag of the
// remaining sockets, to prepare for the next restart.
func (h *listenSocketCache) closeUnused() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for addr, p := range h.ports {
		if !p.inUse {
			p.close()
			delete(h.ports, addr)
		}
		p.inUse = false
	}
}

// closeTCPExcept closes the TCP sockets that are being kept open, except those whose address is in keptAddrs.
func (h *listenSocketCache) closeTCPExcept(keptAddrs []string) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for addr, p := range h.ports {
		if p.socketPath == "" && !slices.Contains(keptAddrs, addr) {
			p.close()
			delete(h.ports, addr)
		}
	}
}

// releaseAll closes all sockets and stops keeping new ones open. Call it when the process is about to exit, so that new
// connections fail immediately.
func (h *listenSocketCache) releaseAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = true
	for _, p := range h.ports {
		p.close()
	}
	h.ports = nil
}

func (p *cachedListenSocket) close() {
	if p.socketPath != "" {
		os.Remove(p.socketPath)
	}
	p.file.Close()
}

// duplicateSocket returns a second descriptor for a listener's socket.
//
// The listener's File method is unsafe for this purpose. With a file from that method, net.FileListener briefly makes
// the socket blocking. An Accept at that moment would make Close hang until a client connects.
func duplicateSocket(ln syscall.Conn) (*os.File, error) {
	raw, err := ln.SyscallConn()
	if err != nil {
		return nil, err
	}
	var duplicate int
	var dupErr error
	err = raw.Control(func(fd uintptr) {
		duplicate, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
	})
	if err := errors.Join(err, dupErr); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(duplicate), "listener"), nil
}
