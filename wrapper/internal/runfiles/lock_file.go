package runfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// This file has the operations on a single lock file. Taking the lock means holding an flock(2) on the file and writing
// the owner's PID to it. The file may be in a directory that other users can write to, such as /tmp. A second file
// next to it, the owner file, holds optional details about the owner, such as its run.

// lockOpenFlags opens an existing lock file without following a symlink or blocking on a pipe.
const lockOpenFlags = unix.O_RDWR | unix.O_NOFOLLOW | unix.O_CLOEXEC | unix.O_NONBLOCK

// tryLock makes one attempt to acquire the lock. If the lock is held, it returns the owner and errLockHeld.
func tryLock(open func(path string) (*os.File, error), path string, self lockOwner) (*os.File, lockOwner, error) {
	f, err := open(path)
	if err != nil {
		return nil, lockOwner{}, err
	}
	other, err := lockAndWritePID(f, path, self)
	if err != nil {
		f.Close()
		return nil, other, err
	}
	return f, self, nil
}

// lockAndWritePID locks the open file f, and records claimant as its owner. If the lock is already held, it returns the
// current owner and errLockHeld.
func lockAndWritePID(f *os.File, path string, claimant lockOwner) (lockOwner, error) {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return readLockOwner(f, path), errLockHeld
	}
	if err != nil {
		return lockOwner{}, fmt.Errorf("flock: %w", err)
	}

	var opened unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &opened); err != nil {
		return lockOwner{}, fmt.Errorf("fstat: %w", err)
	}
	if opened.Mode&unix.S_IFMT != unix.S_IFREG || opened.Nlink > 1 {
		return lockOwner{}, errors.New("not a regular file, or has more than one hard link")
	}
	if !isFileAtPath(&opened, path) {
		// The previous owner has just removed the file, so the caller must try again.
		return lockOwner{}, errLockHeld
	}

	// Even without an flock, the lock is held while the process that the file names is alive.
	other := readLockOwner(f, path)
	namesOtherProcess := other.pid != 0 && other.pid != claimant.pid
	if namesOtherProcess && procfs.IsAlive(other.pid, other.startTime) {
		return other, errLockHeld
	}

	// If the disk is too full for the PID, rely on the flock alone. Truncate only after writing, so that the file keeps
	// any disk block that it already has.
	n, err := f.WriteAt(fmt.Appendf(nil, "%d\n", claimant.pid), 0)
	if err != nil && !errors.Is(err, unix.ENOSPC) {
		return lockOwner{}, fmt.Errorf("write: %w", err)
	}
	if err := f.Truncate(int64(n)); err != nil {
		return lockOwner{}, fmt.Errorf("truncate: %w", err)
	}
	claimant.writeOwnerFile(path)
	return claimant, nil
}

// releaseLockFile deletes a lock file and its owner file, and then releases the lock by closing f. It uses the remove
// callback to delete the lock file. It does not delete a file that another process has replaced.
func releaseLockFile(path string, f *os.File, self lockOwner, remove func(string) error) {
	if owner, _ := readOwnerFile(path); owner == self {
		os.Remove(path + ownerFileSuffix)
	}
	var opened unix.Stat_t
	err := unix.Fstat(int(f.Fd()), &opened)
	if err == nil && isFileAtPath(&opened, path) {
		_ = remove(path) // a leftover file is harmless once its flock is released
	}
	f.Close()
}

// isFileAtPath reports whether path still refers to a file that was opened earlier, given that file's stat result.
func isFileAtPath(opened *unix.Stat_t, path string) bool {
	var atPath unix.Stat_t
	err := unix.Lstat(path, &atPath)
	return err == nil && atPath.Ino == opened.Ino && atPath.Dev == opened.Dev
}

// flockOwner reports whether a process holds an flock on the file at path. If so, it also returns the owner that is
// recorded for the lock.
func flockOwner(path string) (lockOwner, bool) {
	f, err := os.OpenFile(path, lockOpenFlags, 0)
	if err != nil {
		return lockOwner{}, false
	}
	defer f.Close()
	err = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return lockOwner{}, false
	}
	return readLockOwner(f, path), true
}

// openLockFile opens or creates a lock file, and never follows a symlink.
func openLockFile(path string) (*os.File, error) {
	f, _, err := openOrCreate(path)
	return f, err
}

// openOrCreate opens the file at path, and creates it if it is missing. It never follows a symlink.
func openOrCreate(path string) (f *os.File, created bool, err error) {
	const maxAttempts = 10
	for range maxAttempts {
		// Try without O_CREAT first. In a sticky directory, the kernel may reject that flag for another user's file.
		f, err = os.OpenFile(path, lockOpenFlags, 0)
		created = errors.Is(err, fs.ErrNotExist)
		if created {
			f, err = os.OpenFile(path, lockOpenFlags|unix.O_CREAT|unix.O_EXCL, 0o600)
		}
		// Try again if another process has created or deleted the file in the meantime.
		lostRace := errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist)
		if !lostRace {
			return f, created, err
		}
	}
	return nil, false, fmt.Errorf("open: the file keeps being created and deleted")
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
