package cluster

import (
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

// diskProbe detects a hung disk without writing to it. Periodic test writes would make up most of what an idle node
// writes.
type diskProbe struct {
	dir   string
	calls callMonitor
}

// start checks the disk in the background, unless the previous check is still running.
func (p *diskProbe) start() {
	if p.calls.active.Load() > 0 {
		return
	}
	done := p.calls.begin()
	go func() { // a hung disk blocks this goroutine forever
		defer done()
		p.check()
	}()
}

// check makes two calls that block if the storage hangs. Mkdir of the existing directory fails, but blocks while the
// file system is frozen. The read uses O_DIRECT, so it bypasses the caches and reaches the disk. Errors are ignored,
// because writing the next entry will reveal a real failure.
func (p *diskProbe) check() {
	_ = os.Mkdir(p.dir, 0o700)
	f, err := os.OpenFile(filepath.Join(p.dir, logFile), os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil { // for example, an in-memory file system without O_DIRECT
		return
	}
	defer f.Close()
	_, _ = f.ReadAt(alignedPage(), 0)
}

const pageSize = 4096

// alignedPage returns a page-aligned buffer, as O_DIRECT requires.
func alignedPage() []byte {
	buf := make([]byte, 2*pageSize)
	offset := (pageSize - int(uintptr(unsafe.Pointer(&buf[0]))%pageSize)) % pageSize
	return buf[offset : offset+pageSize]
}
