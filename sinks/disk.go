package sinks

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// fileID identifies a file independently of its name. The zero value means no file.
type fileID struct {
	Dev   uint64 `json:"dev"`
	Inode uint64 `json:"inode"`
}

// fileSystem is the set of file system operations that LogFiles needs. Tests replace it to simulate a crash that loses
// unsynced data.
type fileSystem interface {
	// open opens a log file for appending. If create is true, a missing file is created.
	open(path string, create bool) (logFile, error)
	// stat returns the ID of the file that is now at path, and its size in bytes.
	stat(path string) (fileID, int64, error)
	mkdir(dir string) error
	// checkWritable returns an error if files can't be created in dir.
	checkWritable(dir string) error
	// syncDir makes a directory's entries durable.
	syncDir(dir string) error
	read(path string) ([]byte, error)
	// replace atomically and durably replaces a file's contents. After an error, the file has either the old or the new
	// contents.
	replace(path string, data []byte) error
}

// logFile is an open log file.
type logFile interface {
	Write(p []byte) (int, error)
	Truncate(size int64) error
	Sync() error
	Close() error
	stat() (fileID, int64, error)
}

// osFileSystem implements fileSystem with the real disk.
type osFileSystem struct{}

type osFile struct{ *os.File }

var errNotRegular = errors.New("not a regular file")

func (osFileSystem) open(path string, create bool) (logFile, error) {
	extraFlags := syscall.O_NONBLOCK // don't block on a named pipe without a reader
	if create {
		extraFlags |= os.O_CREATE
	}
	f, _, err := fileutil.OpenAppend(path, extraFlags)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = &fs.PathError{Op: "open", Path: path, Err: errNotRegular}
	}
	if err := cmp.Or(err, fileutil.HideFromOthers(f)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return osFile{f}, nil
}

func (osFileSystem) stat(path string) (fileID, int64, error) { return fileIDAndSize(os.Stat(path)) }

func (f osFile) stat() (fileID, int64, error) { return fileIDAndSize(f.Stat()) }

func fileIDAndSize(info fs.FileInfo, err error) (fileID, int64, error) {
	if err != nil {
		return fileID{}, 0, err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fileID{}, 0, fmt.Errorf("identify %s: no inode", info.Name())
	}
	id := fileID{Dev: uint64(st.Dev), Inode: st.Ino} //nolint:unconvert // Dev's type differs between systems
	return id, info.Size(), nil
}

func (osFileSystem) mkdir(dir string) error { return os.MkdirAll(dir, 0o750) }

func (osFileSystem) checkWritable(dir string) error {
	f, err := os.CreateTemp(dir, ".saltpeter-*")
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

func (osFileSystem) syncDir(dir string) error { return fileutil.SyncDir(dir) }

func (osFileSystem) read(path string) ([]byte, error) { return os.ReadFile(path) }

func (osFileSystem) replace(path string, data []byte) error { return fileutil.WriteAtomic(path, data) }

// isNotExist reports whether err means that a path does not exist, or that one of its parents is not a directory.
func isNotExist(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}
