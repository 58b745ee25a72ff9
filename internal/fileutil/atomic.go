package fileutil

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// This file puts files on disk that are there whole or not at all, also after a power loss. They have mode 0600.

// WriteAtomic writes a file in the place of the one at path, if there is one.
func WriteAtomic(path string, content []byte) error { return write(path, content, os.Rename) }

// CreateAtomic writes a file unless there is one at path: that stays as it is, and the error is under fs.ErrExist. Of several that
// try at once one succeeds.
func CreateAtomic(path string, content []byte) error { return write(path, content, os.Link) }

func write(path string, content []byte, place func(from, to string) error) error {
	f, err := NewAtomicFile(path)
	if err != nil {
		return err
	}
	defer f.Discard()
	if _, err := f.Write(content); err != nil {
		return err
	}
	return f.place(place)
}

// AtomicFile is a file that is still being written, under another name in the directory where it is to be.
type AtomicFile struct {
	*os.File
	path string
}

// NewAtomicFile begins a file that WriteAtomic puts at path. It must be given up by Discard, which does nothing after WriteAtomic.
func NewAtomicFile(path string) (*AtomicFile, error) {
	f, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return nil, err
	}
	return &AtomicFile{f, path}, nil
}

// WriteAtomic syncs and closes the file and puts it in the place of the one at its path, if there is one.
func (f *AtomicFile) Replace() error { return f.place(os.Rename) }

func (f *AtomicFile) place(place func(from, to string) error) error {
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := place(f.Name(), f.path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(f.path))
}

// Discard closes the file and removes what has no place.
func (f *AtomicFile) Discard() {
	f.Close()
	os.Remove(f.Name())
}

// SyncDir makes the entries of a directory safe, where its file system can do that.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if errors.Is(err, syscall.EINVAL) {
		err = nil
	}
	return errors.Join(err, d.Close())
}
