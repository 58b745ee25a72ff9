package fileutil

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// WriteAtomic creates or replaces the file at path, with mode 0600. Even after a power loss, the file is either written
// completely or not at all.
func WriteAtomic(path string, content []byte) error {
	return writeViaTempFile(path, content, os.Rename)
}

// CreateAtomic is like WriteAtomic, but leaves an existing file unchanged and returns an error that wraps fs.ErrExist.
// If several callers try at the same time, exactly one succeeds.
func CreateAtomic(path string, content []byte) error { return writeViaTempFile(path, content, os.Link) }

func writeViaTempFile(path string, content []byte, install func(from, to string) error) error {
	f, err := NewAtomicFile(path)
	if err != nil {
		return err
	}
	defer f.Discard()
	if _, err := f.Write(content); err != nil {
		return err
	}
	return f.commit(install)
}

// AtomicFile is a file that is written under a temporary name in its final directory. Even after a power loss, it
// appears at its final path either completely or not at all. It has mode 0600.
type AtomicFile struct {
	*os.File
	path string
}

// NewAtomicFile creates a temporary file, which the Replace method later moves to the given path. The caller must
// always call Discard, which does nothing after a successful Replace.
func NewAtomicFile(path string) (*AtomicFile, error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return nil, err
	}
	return &AtomicFile{f, path}, nil
}

// Replace syncs and closes the file, and renames it to its final path, replacing any existing file.
func (f *AtomicFile) Replace() error { return f.commit(os.Rename) }

// commit makes the file durable at its final path, and closes it. install puts the file there: os.Rename replaces an
// existing file, and os.Link fails if there is one.
func (f *AtomicFile) commit(install func(from, to string) error) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := install(f.Name(), f.path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(f.path))
}

// Discard closes and removes the temporary file. It doesn't affect the file at the final path.
func (f *AtomicFile) Discard() {
	f.Close()
	os.Remove(f.Name())
}

// SyncDir makes the entries of a directory durable, if its file system supports that.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if errors.Is(err, syscall.EINVAL) { // the file system can't sync directories
		err = nil
	}
	return errors.Join(err, d.Close())
}
