// Package crashfs is an in-memory implementation of outlog.FS for tests. It can simulate a power loss and inject
// errors. It starts no goroutines and uses no clock, so it works with testing/synctest.
package crashfs

import (
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// File is identical to outlog.File. It is repeated because outlog's own tests import this package.
type File = interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error
}

// FS is the file system. Create one with New.
type FS struct {
	// mu guards the fields below and all files.
	mu             sync.Mutex
	rand           *rand.Rand
	names          map[string]*inode   // directory entries as the running process sees them
	durable        map[string]*inode   // directory entries as of the last sync
	pendingChanges []unsyncedDirChange // directory changes that are not synced yet
	crashCount     int                 // files opened before the latest crash are invalid
	writeFaults    faultInjector
	syncFaults     faultInjector
}

// faultInjector makes operations fail with err, after a number of them have succeeded.
type faultInjector struct {
	err       error
	remaining int // number of operations that succeed before the failures start
}

// errForNextOperation counts one operation and returns the error to inject into it, or nil.
func (f *faultInjector) errForNextOperation() error {
	if f.err == nil {
		return nil
	}
	if f.remaining > 0 {
		f.remaining--
		return nil
	}
	return f.err
}

// inode is the contents of one file.
type inode struct {
	data    []byte      // contents as the running process sees them
	durable []byte      // contents as of the last sync
	pending []fileWrite // writes that are not synced yet
}

// fileWrite is one change to a file: either data written at an offset, or a truncation at that offset.
type fileWrite struct {
	off      int64
	data     []byte
	truncate bool
}

// unsyncedDirChange records that a file was created or removed after its directory was last synced.
type unsyncedDirChange struct {
	name string
	node *inode // nil if the name was removed
}

// New returns an empty FS. The seed determines what each Crash loses.
func New(seed uint64) *FS {
	return &FS{
		rand:    rand.New(rand.NewPCG(seed, 0)),
		names:   make(map[string]*inode),
		durable: make(map[string]*inode),
	}
}

// FailWrites makes writes fail with err after n more have succeeded. Truncations and file creations count as writes. A
// failed write may be partly applied. A nil err stops the failures.
func (c *FS) FailWrites(err error, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeFaults = faultInjector{err, n}
}

// FailSyncs makes syncs fail with err after n more have succeeded. A nil err stops the failures.
func (c *FS) FailSyncs(err error, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.syncFaults = faultInjector{err, n}
}

// Crash simulates a power loss. Each unsynced write, truncation or directory change is randomly kept or lost, and a
// write may also be cut short. Files that were open become invalid.
func (c *FS) Crash() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.crashCount++
	nodes := c.inodesThatMaySurviveCrash()

	// Decide which file creations and removals survive.
	lost := make(map[string]bool)
	for _, change := range c.pendingChanges {
		// Changes to one name survive in order. Once a change is lost, all later changes to that name are lost too.
		if lost[change.name] || c.rand.IntN(2) == 0 {
			lost[change.name] = true
			continue
		}
		c.makeDirChangeDurable(change)
	}
	c.pendingChanges = nil

	// Decide which writes survive.
	for _, node := range nodes {
		c.applyPendingWritesRandomly(node)
	}
	c.names = maps.Clone(c.durable)
}

func (c *FS) makeDirChangeDurable(change unsyncedDirChange) {
	if change.node == nil {
		delete(c.durable, change.name)
		return
	}
	c.durable[change.name] = change.node
}

// inodesThatMaySurviveCrash returns all files that may survive a crash. The order is deterministic, so that the outcome
// depends only on the seed.
func (c *FS) inodesThatMaySurviveCrash() []*inode {
	var nodes []*inode
	for _, name := range slices.Sorted(maps.Keys(c.durable)) {
		nodes = append(nodes, c.durable[name])
	}
	for _, change := range c.pendingChanges {
		if change.node != nil && !slices.Contains(nodes, change.node) {
			nodes = append(nodes, change.node)
		}
	}
	return nodes
}

// applyPendingWritesRandomly simulates the effect of a power loss on one file. Each unsynced write is randomly kept,
// lost or cut short.
func (c *FS) applyPendingWritesRandomly(node *inode) {
	const (
		keep = iota
		lose
		shorten
		numOutcomes
	)
	keepAll := c.rand.IntN(3) == 0 // one file in three keeps all its writes
	for _, w := range node.pending {
		outcome := c.rand.IntN(numOutcomes)
		if keepAll {
			outcome = keep
		}
		if outcome == lose {
			continue
		}
		if outcome == shorten && !w.truncate && len(w.data) > 0 {
			w.data = w.data[:c.rand.IntN(len(w.data))]
		}
		node.durable = w.apply(node.durable)
	}
	node.pending = nil
	node.data = slices.Clone(node.durable)
}

// apply makes the change to the file contents b, and returns the new contents.
func (w fileWrite) apply(b []byte) []byte {
	end := w.off + int64(len(w.data))
	if grow := end - int64(len(b)); grow > 0 {
		b = append(b, make([]byte, grow)...)
	}
	if w.truncate {
		return b[:w.off]
	}
	copy(b[w.off:], w.data)
	return b
}

// Corrupt damages the byte at offset off of a file by XORing it with mask. The damage survives a Crash if the byte was
// synced. It returns false if there is no such byte.
func (c *FS) Corrupt(name string, off int64, mask byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	node := c.names[filepath.Clean(name)]
	if node == nil || off >= int64(len(node.data)) {
		return false
	}
	node.data[off] ^= mask
	if off < int64(len(node.durable)) {
		node.durable[off] ^= mask
	}
	return true
}

// Open implements outlog.FS.
func (c *FS) Open(name string, create bool) (File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name = filepath.Clean(name)
	node := c.names[name]
	if node == nil && !create {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
	}
	if create {
		if err := c.writeFaults.errForNextOperation(); err != nil {
			return nil, &fs.PathError{Op: "create", Path: name, Err: err}
		}
	}

	if node == nil {
		node = &inode{}
		c.names[name] = node
		c.pendingChanges = append(c.pendingChanges, unsyncedDirChange{name, node})
	}
	f := &openFile{fs: c, node: node, crashCountAtOpen: c.crashCount}
	if create && len(node.data) > 0 {
		f.applyUnsyncedWrite(fileWrite{truncate: true})
	}
	return f, nil
}

// Remove implements outlog.FS.
func (c *FS) Remove(name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	name = filepath.Clean(name)
	if c.names[name] == nil {
		return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrNotExist}
	}
	delete(c.names, name)
	c.pendingChanges = append(c.pendingChanges, unsyncedDirChange{name: name, node: nil})
	return nil
}

// Names implements outlog.FS.
func (c *FS) Names(dir string) ([]string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var names []string
	for name := range c.names {
		if filepath.Dir(name) == filepath.Clean(dir) {
			names = append(names, filepath.Base(name))
		}
	}
	slices.Sort(names)
	return names, nil
}

// MkdirAll implements outlog.FS. It does nothing, because directories in a FS are implicit and are never lost.
func (c *FS) MkdirAll(string) error { return nil }

// SyncDir implements outlog.FS.
func (c *FS) SyncDir(dir string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.syncFaults.errForNextOperation(); err != nil {
		return &fs.PathError{Op: "sync", Path: dir, Err: err}
	}

	// Make the changes in dir durable, and remove them from the pending list.
	prefix := filepath.Clean(dir) + string(filepath.Separator)
	c.pendingChanges = slices.DeleteFunc(c.pendingChanges, func(change unsyncedDirChange) bool {
		if !strings.HasPrefix(change.name, prefix) {
			return false
		}
		c.makeDirChangeDurable(change)
		return true
	})
	return nil
}

type openFile struct {
	fs               *FS
	node             *inode
	crashCountAtOpen int
}

// checkValid returns fs.ErrClosed if f was opened before the last crash. The caller must hold f.fs.mu.
func (f *openFile) checkValid() error {
	if f.crashCountAtOpen != f.fs.crashCount {
		return fs.ErrClosed
	}
	return nil
}

func (f *openFile) applyUnsyncedWrite(w fileWrite) {
	f.node.data = w.apply(f.node.data)
	f.node.pending = append(f.node.pending, w)
}

func (f *openFile) ReadAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkValid(); err != nil {
		return 0, err
	}
	if off >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.node.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *openFile) WriteAt(p []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkValid(); err != nil {
		return 0, err
	}
	if err := f.fs.writeFaults.errForNextOperation(); err != nil {
		n := f.fs.rand.IntN(len(p) + 1) // a failed write still stores a random prefix
		f.applyUnsyncedWrite(fileWrite{off: off, data: slices.Clone(p[:n])})
		return n, err
	}
	f.applyUnsyncedWrite(fileWrite{off: off, data: slices.Clone(p)})
	return len(p), nil
}

func (f *openFile) Truncate(size int64) error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkValid(); err != nil {
		return err
	}
	if err := f.fs.writeFaults.errForNextOperation(); err != nil {
		return err
	}
	f.applyUnsyncedWrite(fileWrite{off: size, truncate: true})
	return nil
}

func (f *openFile) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return int64(len(f.node.data)), f.checkValid()
}

func (f *openFile) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if err := f.checkValid(); err != nil {
		return err
	}
	if err := f.fs.syncFaults.errForNextOperation(); err != nil {
		return err
	}
	for _, w := range f.node.pending {
		f.node.durable = w.apply(f.node.durable)
	}
	f.node.pending = nil
	return nil
}

func (f *openFile) Close() error { return nil }
