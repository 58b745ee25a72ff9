package wrapper

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/fileutil"
)

// maxJobLog is how long a job's log gets, in bytes, before it is moved aside: some days of a job that runs each second.
const maxJobLog = 64 << 20

// olderLog is what a job's log is called after that. Numbers are left to logrotate.
const olderLog = ".old"

// openLog opens a job's log to append to it, or makes it.
func openLog(path string) (*os.File, error) {
	for {
		f, linked, err := fileutil.OpenAppend(path, os.O_CREATE)
		if err != nil || linked {
			return f, err
		}
		info, err := f.Stat()
		if err == nil && (!info.Mode().IsRegular() || info.Size() < maxJobLog) {
			return f, nil
		}
		if err == nil {
			err = moveAside(f, path)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}
}

// moveAside gives a log that is full another name, in place of the one before. Of several wrappers at it one does.
func moveAside(f *os.File, path string) error {
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	full, err1 := f.Stat()
	there, err2 := os.Lstat(path)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if !os.SameFile(full, there) {
		return nil
	}
	return os.Rename(path, path+olderLog)
}
