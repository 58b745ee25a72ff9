package cluster

import (
	"os"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"
)

// diskProbe detects a hung disk. It does not write to the disk, because periodic test writes would make up most of an
// idle node's writes.
type diskProbe struct {
	dir   string
	calls stuckCallMonitor // tells the watchdog whether a check is stuck
}

// start checks the disk in the background, unless the previous check is still running.
func (p *diskProbe) start() {
	if p.calls.active.Load() > 0 {
		return
	}
	done := p.calls.trackCall()
	go func() { // a hung disk blocks this goroutine forever
		defer done()
		p.check()
	}()
}

// check probes the disk. If the storage hangs, the call hangs too. Errors are ignored, because a real failure will show
// up when the next log entry is written.
func (p *diskProbe) check() {
	// Creating the existing directory normally fails at once, but blocks while the file system is frozen.
	_ = os.Mkdir(p.dir, 0o700)

	// A read with O_DIRECT bypasses the caches and reaches the disk.
	f, err := os.OpenFile(filepath.Join(p.dir, raftLogFileName), os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil { // for example, an in-memory file system without O_DIRECT
		return
	}
	defer f.Close()
	_, _ = f.ReadAt(newPageAlignedBuffer(), 0)
}

const pageSize = 4096

// newPageAlignedBuffer returns a page-aligned buffer, as O_DIRECT requires.
func newPageAlignedBuffer() []byte {
	buf := make([]byte, 2*pageSize)
	bytesPastBoundary := int(uintptr(unsafe.Pointer(&buf[0])) % pageSize)
	offset := (pageSize - bytesPastBoundary) % pageSize
	return buf[offset : offset+pageSize]
}
