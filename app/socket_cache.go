package app

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// listenSocketCache keeps the API's listening sockets open while the node restarts within the process. Clients that
// connect in the meantime wait instead of being refused. A nil *listenSocketCache keeps nothing open, and
// supports only listen, addresses and closeTCPExcept.
type listenSocketCache struct {
	mu       sync.Mutex                     // guards the fields below
	sockets  map[string]*cachedListenSocket // by address
	released bool                           // releaseAll has been called
}

// cachedListenSocket is a duplicate descriptor of a listening socket. It keeps the socket open after the listener is
// closed.
type cachedListenSocket struct {
	file       *os.File
	socketPath string // set only for a unix socket
	inUse      bool   // the most recently created node listens on this socket
}

// listen returns a listener for addr. It reuses the cached socket if there is one. Otherwise it calls open, and caches
// the new socket. If markInUse is true, the next call of closeUnused leaves the socket open.
func (c *listenSocketCache) listen(
	addr string, markInUse bool, open func() (net.Listener, error),
) (net.Listener, error) {
	if c == nil {
		return open()
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	if cached := c.sockets[addr]; cached != nil {
		if markInUse {
			cached.inUse = true
		}
		return net.FileListener(cached.file)
	}

	ln, err := open()
	if err != nil || c.released {
		return ln, err
	}

	// Keep a second descriptor, which holds the socket open after the caller closes ln.
	cached := &cachedListenSocket{inUse: markInUse}
	switch l := ln.(type) {
	case *net.TCPListener:
		cached.file, err = duplicateSocket(l)
	case *net.UnixListener:
		l.SetUnlinkOnClose(false) // the path must outlive ln; cached.close removes it
		cached.socketPath = l.Addr().String()
		cached.file, err = duplicateSocket(l)
	default:
		return ln, nil
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("hold %s: %w", addr, err), ln.Close())
	}
	if c.sockets == nil {
		c.sockets = map[string]*cachedListenSocket{}
	}
	c.sockets[addr] = cached
	return ln, nil
}

// addresses returns the addresses of the cached sockets.
func (c *listenSocketCache) addresses() []string {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.sockets))
}

// closeUnused closes the cached sockets that the node no longer listens on. Call it after each start of the node.
func (c *listenSocketCache) closeUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, cached := range c.sockets {
		if !cached.inUse {
			cached.close()
			delete(c.sockets, addr)
		}
		cached.inUse = false // the next node must mark the socket again
	}
}

// closeTCPExcept closes the cached TCP sockets, except those whose address is in keptAddrs.
func (c *listenSocketCache) closeTCPExcept(keptAddrs []string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, cached := range c.sockets {
		if cached.socketPath == "" && !slices.Contains(keptAddrs, addr) {
			cached.close()
			delete(c.sockets, addr)
		}
	}
}

// releaseAll closes all cached sockets, and stops caching new ones. Call it when the process is about to exit, so that
// new connections fail immediately.
func (c *listenSocketCache) releaseAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = true
	for _, cached := range c.sockets {
		cached.close()
	}
	c.sockets = nil
}

func (cached *cachedListenSocket) close() {
	if cached.socketPath != "" {
		os.Remove(cached.socketPath)
	}
	cached.file.Close()
}

// duplicateSocket returns a second descriptor for a listener's socket.
func duplicateSocket(ln syscall.Conn) (*os.File, error) {
	// Don't use the listener's File method. Passing its result to net.FileListener briefly puts the socket into
	// blocking mode. If an Accept began at that moment, Close would hang until a client connects.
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
