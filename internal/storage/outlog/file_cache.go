package outlog

import (
	"container/list"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
)

// fileCache keeps recently used files of one directory open. It limits the number of idle files, but not the number of
// files in use.
type fileCache struct {
	fs      FS
	dir     string
	maxIdle int

	// mu guards the fields below.
	mu   sync.Mutex
	open map[string]*fileHandle
	idle *list.List // *fileHandle values with refs == 0, oldest first
}

// fileHandle is a reference-counted open file in a fileCache.
type fileHandle struct {
	File
	name     string
	refs     int
	evicted  bool          // removed from the cache; closed when the last user releases it
	idleElem *list.Element // element in fileCache.idle, or nil if the file is not idle
}

// acquire returns an open file, which the caller must pass to c.release when it is done. If create is true, the file is
// created, or truncated if it exists.
func (c *fileCache) acquire(name string, create bool) (*fileHandle, error) {
	if h := c.acquireIfOpen(name, create); h != nil {
		return h, nil
	}

	// Open the file without holding the lock.
	f, err := c.fs.Open(filepath.Join(c.dir, name), create)
	if err != nil {
		return nil, err
	}

	c.mu.Lock()
	h := c.open[name]
	if h == nil {
		h = &fileHandle{File: f, name: name, refs: 1}
		c.open[name] = h
		c.mu.Unlock()
		return h, nil
	}
	c.addRef(h) // another goroutine opened the file first
	c.mu.Unlock()
	_ = f.Close() // nothing was written to f
	return h, nil
}

// acquireIfOpen returns the named file's handle if the file is already open, or else nil. If the create argument is
// true, it evicts any cached handle and returns nil, so that the caller reopens the file.
func (c *fileCache) acquireIfOpen(name string, create bool) *fileHandle {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.open[name]
	if h == nil {
		return nil
	}
	if create {
		c.evict(h)
		return nil
	}
	c.addRef(h)
	return h
}

// release ends one use of h. After the last use, the file stays open as an idle file, unless it was evicted.
func (c *fileCache) release(h *fileHandle) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h.refs--
	if h.refs > 0 {
		return
	}
	if h.evicted {
		_ = h.Close()
		return
	}

	h.idleElem = c.idle.PushBack(h)
	for c.idle.Len() > c.maxIdle {
		oldest := c.idle.Front().Value.(*fileHandle)
		c.evict(oldest)
	}
}

// forget makes the next acquire open the file again.
func (c *fileCache) forget(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.open[name]; h != nil {
		c.evict(h)
	}
}

// remove deletes a file. It is not an error if the file does not exist.
func (c *fileCache) remove(name string) error {
	c.forget(name)
	if err := c.fs.Remove(filepath.Join(c.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (c *fileCache) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.open {
		c.evict(h)
	}
}

func (c *fileCache) addRef(h *fileHandle) {
	h.refs++
	c.removeFromIdleList(h)
}

func (c *fileCache) removeFromIdleList(h *fileHandle) {
	if h.idleElem != nil {
		c.idle.Remove(h.idleElem)
		h.idleElem = nil
	}
}

// evict removes h from the cache. It closes the file if it is idle. Otherwise the last call to release closes it. The
// caller must hold c.mu.
func (c *fileCache) evict(h *fileHandle) {
	delete(c.open, h.name)
	h.evicted = true
	c.removeFromIdleList(h)
	if h.refs == 0 {
		_ = h.Close() // the error doesn't matter, because data that must be durable has already been synced
	}
}
