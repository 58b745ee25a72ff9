package runfiles

import (
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// errNotLockFile reports that a job's lockfile setting names another kind of file, such as a script. Using that file as
// a lock would destroy it.
var errNotLockFile = errors.New(
	"this file is not a lock: it holds more than a process id. Set lockfile to a path that does not exist")

// maxLockFileSize is the size limit of a lock file, in bytes. It is ample for a PID and some white space.
const maxLockFileSize = 64

// openCustomLockFile opens or creates the file named by a job's lockfile setting. It rejects a file that contains
// anything but a PID.
//
// keepFile is true if the file already existed and was empty. Other programs may lock that file too, so the caller must
// not remove it.
func openCustomLockFile(path string) (f *os.File, keepFile bool, err error) {
	f, created, err := openOrCreate(path)
	if err != nil || created {
		return f, false, err
	}
	text, err := io.ReadAll(io.NewSectionReader(f, 0, maxLockFileSize+1))
	if err == nil && !isLockFileContent(text) {
		err = errNotLockFile
	}
	if err != nil {
		f.Close()
		return nil, false, err
	}
	return f, len(text) == 0, nil
}

// isLockFileContent reports whether text could be the content of a lock file. It accepts more than one number, because
// the file may contain parts of two PIDs while its owner changes.
func isLockFileContent(text []byte) bool {
	return len(text) <= maxLockFileSize && strings.Trim(string(text), "0123456789 \r\n") == ""
}

// touchInterval is how often the timestamps of a held lock are updated. Cleaners such as systemd-tmpfiles delete files
// in /tmp that are a few days old, and the next run would then find no lock.
const touchInterval = time.Hour

// touchPeriodically starts a goroutine that updates the timestamps of the files every touchInterval, so that cleaners
// of /tmp don't delete them as old. The returned function ends the goroutine and waits for it.
func touchPeriodically(paths ...string) (stop func()) {
	quit := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(touchInterval)
		defer ticker.Stop()
		for {
			select {
			case <-quit:
				return
			case <-ticker.C:
			}
			now := []unix.Timespec{{Nsec: unix.UTIME_NOW}, {Nsec: unix.UTIME_NOW}}
			for _, path := range paths {
				// Ignore errors, because the file may have been deleted.
				_ = unix.UtimesNanoAt(unix.AT_FDCWD, path, now, unix.AT_SYMLINK_NOFOLLOW)
			}
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}
