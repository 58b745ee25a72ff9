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

// heldPorts keep the API's socket and ports open while the node begins again: who connects meanwhile waits for its answer, and is not turned
// away. A nil one holds nothing.
type heldPorts struct {
	mu       sync.Mutex // guards the following
	ports    map[string]*heldPort
	released bool
}

// heldPort is a listener that outlives the one which was opened.
type heldPort struct {
	file *os.File
	path string // of a unix socket
	used bool   // the node that was made last listens there
}

// listen gives the listener at an address, which open opens where none is held. Wanted says that the node that is being made is to have it.
func (h *heldPorts) listen(addr string, wanted bool, open func() (net.Listener, error)) (net.Listener, error) {
	if h == nil {
		return open()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.ports[addr]; p != nil {
		p.used = p.used || wanted
		return net.FileListener(p.file)
	}
	ln, err := open()
	if err != nil || h.released {
		return ln, err
	}
	p := &heldPort{used: wanted}
	switch l := ln.(type) {
	case *net.TCPListener:
		p.file, err = duplicateSocket(l)
	case *net.UnixListener:
		l.SetUnlinkOnClose(false)
		p.path = l.Addr().String()
		p.file, err = duplicateSocket(l)
	default:
		return ln, nil
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("hold %s: %w", addr, err), ln.Close())
	}
	if h.ports == nil {
		h.ports = map[string]*heldPort{}
	}
	h.ports[addr] = p
	return ln, nil
}

// duplicateSocket returns a second descriptor for a listener's socket.
//
// The listeners' own File method is unsafe here: with such a file, net.FileListener briefly puts the shared socket into
// blocking mode. A listener that accepts at that moment can't be closed until a client connects.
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

// renew closes what the node that was just made did not ask for, and begins anew to note what the next one does.
func (h *heldPorts) renew() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for addr, p := range h.ports {
		if !p.used {
			p.close()
			delete(h.ports, addr)
		}
		p.used = false
	}
}

// drop closes ports that are held and not among these.
func (h *heldPorts) drop(but []string) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for addr, p := range h.ports {
		if p.path == "" && !slices.Contains(but, addr) {
			p.close()
			delete(h.ports, addr)
		}
	}
}

// release holds nothing any more: the process is about to end, and who connects now is to learn that at once.
func (h *heldPorts) release() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.released = true
	for _, p := range h.ports {
		p.close()
	}
	h.ports = nil
}

func (p *heldPort) close() {
	if p.path != "" {
		os.Remove(p.path)
	}
	p.file.Close()
}
