package outlog

import (
	"fmt"
	"io"
	"os"
)

// FS is the file system interface that a Store uses. Names are operating system paths.
type FS interface {
	// Open opens a file for reading and writing. If create is true, the file is created or truncated. If create is
	// false and the file does not exist, the error matches fs.ErrNotExist.
	Open(name string, create bool) (File, error)
	Remove(name string) error
	// Names returns the sorted base names of the entries in dir.
	Names(dir string) ([]string, error)
	MkdirAll(dir string) error
	// SyncDir makes the directory's entries durable. Without it, a new file may disappear after a power loss.
	SyncDir(dir string) error
}

// Values for the create argument of FS.Open and fileCache.acquire.
const (
	openExisting     = false
	createOrTruncate = true
)

// File is an open file. ReadAt and WriteAt may be called from several goroutines.
//
// It is an alias, so that package crashfs can implement FS without importing this package.
type File = interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Size() (int64, error)
	Truncate(size int64) error
	Sync() error
}

// OS returns the real file system. It creates files with mode 0600 and directories with mode 0700.
func OS() FS { return osFS{} }

type osFS struct{}

type osFile struct{ *os.File }

func (osFS) Open(name string, create bool) (File, error) {
	flag := os.O_RDWR
	if create {
		flag |= os.O_CREATE | os.O_TRUNC
	}
	f, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Remove(name string) error { return os.Remove(name) }

func (osFS) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

func (osFS) Names(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names, nil
}

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		_ = d.Close() // report the sync error instead
		return fmt.Errorf("sync directory: %w", err)
	}
	return d.Close()
}

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}
