package wrapper

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
)

// maxJobLogSize is the size in bytes at which a job log is rotated. A job that runs every second takes several days to
// reach it.
const maxJobLogSize = 64 << 20

// rotatedLogSuffix is appended to the name of a rotated job log. It is not a number, so that it can't collide with the
// names that logrotate uses.
const rotatedLogSuffix = ".old"

// openJobLog opens a job log for appending, and creates it if necessary. It rotates a full log first.
func openJobLog(path string) (*os.File, error) {
	for {
		f, isSymlink, err := fileutil.OpenAppend(path, os.O_CREATE)
		if err != nil || isSymlink { // a log behind a symlink is never rotated
			return f, err
		}
		info, err := f.Stat()
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		isFull := info.Mode().IsRegular() && info.Size() >= maxJobLogSize
		if !isFull {
			return f, nil
		}

		// After the rotation, the next iteration creates a new file.
		rotateErr := rotateJobLog(f, path)
		if err := errors.Join(rotateErr, f.Close()); err != nil {
			return nil, err
		}
	}
}

// rotateJobLog renames the full log file f, which was opened from path, and so replaces the previous rotated log. If
// several wrappers try this at once, only one of them renames the file.
func rotateJobLog(f *os.File, path string) error {
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	opened, openedErr := f.Stat()
	current, currentErr := os.Lstat(path)
	if errors.Is(currentErr, os.ErrNotExist) {
		return nil // another wrapper has rotated f, and has not created the new log yet
	}
	if err := errors.Join(openedErr, currentErr); err != nil {
		return err
	}
	if !os.SameFile(opened, current) {
		return nil // another wrapper has already rotated f
	}
	return os.Rename(path, path+rotatedLogSuffix)
}
