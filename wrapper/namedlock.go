package wrapper

import (
	"errors"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// errNoLock is about a file that a job names as its lockfile and that is something else, such as a script: a lock would destroy it.
var errNoLock = errors.New("this file is not a lock: it holds more than a process id. Set lockfile to a path that does not exist")

// longestLock is more than any lock file has, in bytes: a pid with some white space.
const longestLock = 64

// openNamed opens or makes the lock file that a job names. One that holds anything but a pid is refused. Stays says of an empty one that it
// was there before, perhaps for others who lock it too, and is to be there afterwards.
func openNamed(path string) (f *os.File, stays bool, err error) {
	f, made, err := openOrMake(path)
	if err != nil || made {
		return f, false, err
	}
	text, err := io.ReadAll(io.NewSectionReader(f, 0, longestLock+1))
	if err == nil && !isLockText(text) {
		err = errNoLock
	}
	if err != nil {
		f.Close()
		return nil, false, err
	}
	return f, len(text) == 0, nil
}

// isLockText reports whether a file with this content may be a lock: while its owner changes, pieces of two pids may stand there.
func isLockText(text []byte) bool {
	return len(text) <= longestLock && strings.Trim(string(text), "0123456789 \r\n") == ""
}

// touchEvery is how often a lock is touched that is held. What cleans /tmp, such as systemd-tmpfiles, deletes files that are some days old,
// and the next run would find no lock.
const touchEvery = time.Hour

// keepYoung touches files until its result is called. It owns one goroutine, which ends then.
func keepYoung(paths ...string) (stop func()) {
	over, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(touchEvery)
		defer tick.Stop()
		for {
			select {
			case <-over:
				return
			case <-tick.C:
			}
			now := []unix.Timespec{{Nsec: unix.UTIME_NOW}, {Nsec: unix.UTIME_NOW}}
			for _, path := range paths {
				_ = unix.UtimesNanoAt(unix.AT_FDCWD, path, now, unix.AT_SYMLINK_NOFOLLOW) // one that is gone can't be kept
			}
		}
	}()
	return func() {
		close(over)
		<-done
	}
}
