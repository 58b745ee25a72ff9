package sinks

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

var (
	errCrashed  = errors.New("the process is dead")
	errDiskFull = errors.New("no room on the disk")
	errDenied   = errors.New("this file can't be opened")
)

// memDisk is an in-memory disk that can simulate a crash at any operation, and then lose unsynced data.
type memDisk struct {
	randIntN  func(n int) int // returns a random number in [0, n)
	files     map[string]*memInode
	durable   map[string]*memInode
	lastInode uint64
	opsLeft   int // operations until the crash; negative means never
	freeBytes int // bytes until the disk is full; negative means unlimited
	denied    map[string]bool
	beforeOp  func(op, path string) // called before each operation
}

type memInode struct {
	inode        uint64
	data, synced []byte
}

type memFile struct {
	disk *memDisk
	path string
	node *memInode
}

func newMemDisk(randIntN func(n int) int) *memDisk {
	return &memDisk{
		randIntN:  randIntN,
		files:     make(map[string]*memInode),
		durable:   make(map[string]*memInode),
		opsLeft:   -1,
		freeBytes: -1,
		denied:    make(map[string]bool),
	}
}

// countOp counts one operation. It reports whether the process crashes in the middle of this operation, and returns
// errCrashed if the process has already crashed.
func (d *memDisk) countOp(op, path string) (crashing bool, err error) {
	if d.beforeOp != nil {
		d.beforeOp(op, path)
	}
	if d.opsLeft == 0 {
		return false, errCrashed
	}
	if d.opsLeft > 0 {
		d.opsLeft--
	}
	return d.opsLeft == 0, nil
}

// crash simulates the end of the process. With powerLoss, a random part of the unsynced data is lost.
func (d *memDisk) crash(powerLoss bool) {
	d.opsLeft, d.freeBytes = -1, -1
	if !powerLoss {
		return
	}
	for _, path := range slices.Sorted(mapKeys(d.files, d.durable)) {
		if n, old := d.files[path], d.durable[path]; n != old && d.randIntN(2) == 0 {
			d.files[path] = old
			if old == nil {
				delete(d.files, path)
			}
		}
	}
	for _, n := range d.files {
		n.loseUnsynced(d.randIntN)
	}
	d.durable = make(map[string]*memInode)
	maps.Copy(d.durable, d.files)
}

func mapKeys(dirs ...map[string]*memInode) func(func(string) bool) {
	return func(yield func(string) bool) {
		for i, m := range dirs {
			for k := range m {
				if i > 0 && dirs[0][k] != nil {
					continue
				}
				if !yield(k) {
					return
				}
			}
		}
	}
}

// loseUnsynced discards a random part of the unsynced data, and may corrupt the remainder.
func (n *memInode) loseUnsynced(randIntN func(int) int) {
	tail := len(n.data) - len(n.synced)
	switch {
	case tail > 0 && bytes.HasPrefix(n.data, n.synced):
		n.data = n.data[:len(n.synced)+randIntN(tail+1)]
		if randIntN(2) == 0 {
			for i := len(n.synced); i < len(n.data); i++ {
				n.data[i] = byte(randIntN(2) * 'x')
			}
		}
	case randIntN(2) == 0:
		n.data = slices.Clone(n.synced)
	}
	n.synced = slices.Clone(n.data)
}

func (d *memDisk) open(path string, create bool) (logFile, error) {
	if _, err := d.countOp("open", path); err != nil {
		return nil, err
	}
	if d.denied[path] {
		return nil, errDenied
	}
	n := d.files[path]
	if n == nil && !create {
		return nil, fs.ErrNotExist
	}
	if n == nil {
		d.lastInode++
		n = &memInode{inode: d.lastInode}
		d.files[path] = n
	}
	return &memFile{d, path, n}, nil
}

func (d *memDisk) stat(path string) (fileID, int64, error) {
	if _, err := d.countOp("stat", path); err != nil {
		return fileID{}, 0, err
	}
	n := d.files[path]
	if n == nil {
		return fileID{}, 0, fs.ErrNotExist
	}
	return fileID{Dev: 1, Inode: n.inode}, int64(len(n.data)), nil
}

func (d *memDisk) mkdir(string) error { return nil }

func (d *memDisk) checkWritable(string) error {
	_, err := d.countOp("probe", "")
	return err
}

func (d *memDisk) syncDir(dir string) error {
	if _, err := d.countOp("syncdir", dir); err != nil {
		return err
	}
	for path := range mapKeys(d.files, d.durable) {
		if filepath.Dir(path) != dir {
			continue
		}
		if n := d.files[path]; n != nil {
			d.durable[path] = n
		} else {
			delete(d.durable, path)
		}
	}
	return nil
}

func (d *memDisk) read(path string) ([]byte, error) {
	if _, err := d.countOp("read", path); err != nil {
		return nil, err
	}
	if n := d.files[path]; n != nil {
		return n.data, nil
	}
	return nil, fs.ErrNotExist
}

func (d *memDisk) replace(path string, data []byte) error {
	crashing, err := d.countOp("replace", path)
	if err != nil {
		return err
	}
	if crashing && d.randIntN(2) == 0 {
		return errCrashed
	}
	d.lastInode++
	n := &memInode{d.lastInode, data, data}
	d.files[path] = n
	if crashing && d.randIntN(2) == 0 {
		return errCrashed // the directory entry is not durable yet
	}
	d.durable[path] = n
	if crashing {
		return errCrashed
	}
	return nil
}

func (f *memFile) stat() (fileID, int64, error) {
	return fileID{Dev: 1, Inode: f.node.inode}, int64(len(f.node.data)), nil
}

func (f *memFile) Write(p []byte) (int, error) {
	crashing, err := f.disk.countOp("write", f.path)
	if err != nil {
		return 0, err
	}
	n := len(p)
	if crashing {
		n, err = f.disk.randIntN(n+1), errCrashed
	}
	if f.disk.freeBytes >= 0 && n > f.disk.freeBytes {
		n, err = f.disk.freeBytes, errDiskFull
	}
	if f.disk.freeBytes >= 0 {
		f.disk.freeBytes -= n
	}
	f.node.data = append(slices.Clip(f.node.data), p[:n]...)
	return n, err
}

func (f *memFile) Truncate(size int64) error {
	if _, err := f.disk.countOp("truncate", f.path); err != nil {
		return err
	}
	f.node.data = slices.Clone(f.node.data[:size])
	return nil
}

func (f *memFile) Sync() error {
	crashing, err := f.disk.countOp("sync", f.path)
	if err != nil || crashing {
		return errors.Join(err, errCrashed)
	}
	f.node.synced = slices.Clone(f.node.data)
	return nil
}

func (f *memFile) Close() error { return nil }

// logs returns the contents of the non-empty log files, by path.
func (d *memDisk) logs() map[string]string {
	out := make(map[string]string)
	for path, n := range d.files {
		if strings.HasSuffix(path, ".log") && len(n.data) > 0 {
			out[path] = string(n.data)
		}
	}
	return out
}
