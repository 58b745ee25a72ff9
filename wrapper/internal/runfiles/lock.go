package runfiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/fileutil"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// Acquire waits up to lockTimeout, so that a job that is due every second does not collide with its previous run.
const (
	lockTimeout       = 5 * time.Second
	lockRetryInterval = 50 * time.Millisecond
)

// ErrSameRun reports that the lock is held by another wrapper for the same run and machine. This happens if the
// launcher started two wrappers.
var ErrSameRun = errors.New("lock is held by the same run")

// errLockHeld reports that one attempt to acquire a lock found it held.
var errLockHeld = errors.New("lock is held")

// LockHeldError reports that another run or process holds a job's lock.
type LockHeldError struct {
	Job string
	PID int // the holder's PID, or 0 if unknown
}

// Error returns the same message as the older Python wrapper, because users already know it.
func (e *LockHeldError) Error() string {
	return fmt.Sprintf("LOCKFILE ERROR: Job %s already running (PID %d), overlap not allowed", e.Job, e.PID)
}

// Locker acquires the locks that keep the runs of a job from overlapping on this machine.
type Locker interface {
	// Acquire takes a job's lock, waiting up to five seconds. If the lock is held, the error is ErrSameRun or a
	// *LockHeldError.
	Acquire(ctx context.Context, req LockRequest) (release func(), err error)
}

// LockRequest identifies a lock, and the run that wants it.
type LockRequest struct {
	Path    string // the lock file; empty for the job's default
	Job     string
	Run     string
	Machine string
}

// fileLocker is a Locker that uses lock files.
//
// A lock file contains only its owner's PID, for compatibility with the older Python wrapper. Further details about the
// owner are in a separate file.
//
// The owner also holds an flock(2) on the lock file, which the kernel releases if the process dies. A lock file without
// an flock counts as held only while the process that it names is alive.
type fileLocker struct {
	dir       string // directory of the default lock files
	guardPath string // set if dir is world-writable and the wrapper is root; see openRootOnlyLockFile
	// reserve provides a lock file when the disk is full.
	reserve diskSpaceReserve
}

// NewFileLocker returns a Locker that keeps the jobs' default lock files in dir. When the disk is full, the Locker
// reuses the spare files that the journal has set aside.
//
// If the wrapper runs as root and dir is world-writable, guardPath must name a file that only root can open. The Locker
// uses that file to protect root's locks from other users (see openRootOnlyLockFile). In all other cases, guardPath
// must be empty.
func NewFileLocker(dir, guardPath string, journal *FileJournal) Locker {
	return fileLocker{dir: dir, guardPath: guardPath, reserve: journal.reserve}
}

// Acquire implements Locker.
func (l fileLocker) Acquire(ctx context.Context, req LockRequest) (func(), error) {
	path, fallback, open := l.resolveLockPath(req)
	stat, err := procfs.ReadStat(os.Getpid())
	if err != nil {
		return nil, fmt.Errorf("read own start time: %w", err)
	}
	self := lockOwner{pid: os.Getpid(), run: req.Run, machine: req.Machine, startTime: stat.StartTime}
	deadline := time.Now().Add(lockTimeout)
	remove := os.Remove
	keepFile := false
	if req.Path != "" {
		open = func(path string) (f *os.File, err error) {
			f, keepFile, err = openCustomLockFile(path)
			return f, err
		}
	}
	for {
		f, other, err := tryLock(open, path, self)
		if errors.Is(err, unix.ENOSPC) && l.reserve.moveSpareFileTo(path) == nil {
			remove = l.reserve.recycle
			continue
		}
		if err != nil && !errors.Is(err, errLockHeld) && fallback != "" {
			path = fallback
			open = openLockFile
			fallback = ""
			continue
		}
		if err == nil && fallback != "" {
			if owner, held := flockOwner(fallback); held {
				releaseLockFile(path, f, self, remove)
				other = owner
				err = errLockHeld
			}
		}
		switch {
		case err != nil && !errors.Is(err, errLockHeld):
			return nil, fmt.Errorf("lock %s: %w", path, err)
		case err == nil:
			if keepFile {
				remove = func(string) error { return f.Truncate(0) }
			}
			stopTouching := touchPeriodically(path, path+ownerFileSuffix)
			return func() { stopTouching(); releaseLockFile(path, f, self, remove) }, nil
		case other.run == self.run && other.machine == self.machine:
			return nil, fmt.Errorf("lock %s: %w", path, ErrSameRun)
		case time.Now().After(deadline):
			return nil, &LockHeldError{req.Job, other.pid}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(lockRetryInterval):
		}
	}
}

// resolveLockPath returns the path of the requested lock file, and the function that opens the file.
//
// For root, it also returns a fallback path to use if /tmp is full or read-only. The job must still run then, because
// it may be the one that frees up space.
func (l fileLocker) resolveLockPath(req LockRequest) (path, fallback string, open func(path string) (*os.File, error)) {
	if req.Path != "" {
		return req.Path, "", openLockFile
	}
	name := "sp_wrapper_" + fileutil.SafeName(req.Job) + ".lock"
	if l.guardPath == "" {
		return filepath.Join(l.dir, name), "", openLockFile
	}
	openGuarded := func(path string) (*os.File, error) { return openRootOnlyLockFile(path, l.guardPath) }
	return filepath.Join(l.dir, name), filepath.Join(filepath.Dir(l.guardPath), name), openGuarded
}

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

// flockOwner reports whether a process holds an flock on the file at path. If so, it also returns the owner that is
// recorded for the lock.
func flockOwner(path string) (lockOwner, bool) {
	f, err := os.OpenFile(path, lockOpenFlags, 0)
	if err != nil {
		return lockOwner{}, false
	}
	defer f.Close()
	if !errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK) {
		return lockOwner{}, false
	}
	return readLockOwner(f, path), true
}

const lockOpenFlags = unix.O_RDWR | unix.O_NOFOLLOW | unix.O_CLOEXEC | unix.O_NONBLOCK

// openLockFile opens or creates a lock file, and never follows a symlink. It uses O_CREAT only if the file does not
// exist, because in a sticky directory the kernel may reject that flag for another user's file.
func openLockFile(path string) (*os.File, error) {
	f, _, err := openOrCreate(path)
	return f, err
}

func openOrCreate(path string) (f *os.File, created bool, err error) {
	for range 10 {
		f, err = os.OpenFile(path, lockOpenFlags, 0)
		created = errors.Is(err, fs.ErrNotExist)
		if created {
			f, err = os.OpenFile(path, lockOpenFlags|unix.O_CREAT|unix.O_EXCL, 0o600)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			return f, created, err
		}
	}
	return nil, false, fmt.Errorf("open: the file keeps being created and deleted")
}

// lockAndWritePID locks the open file f and writes the claimant's PID to it. If the lock is already held, it returns
// the current owner and errLockHeld.
func lockAndWritePID(f *os.File, path string, claimant lockOwner) (lockOwner, error) {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return readLockOwner(f, path), errLockHeld
	}
	if err != nil {
		return lockOwner{}, fmt.Errorf("flock: %w", err)
	}
	var opened, atPath unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &opened); err != nil {
		return lockOwner{}, fmt.Errorf("fstat: %w", err)
	}
	if opened.Mode&unix.S_IFMT != unix.S_IFREG || opened.Nlink > 1 {
		return lockOwner{}, errors.New("not a regular file, or has more than one hard link")
	}
	if err := unix.Lstat(path, &atPath); err != nil || atPath.Ino != opened.Ino || atPath.Dev != opened.Dev {
		// The previous owner has just removed the file, so the caller must try again.
		return lockOwner{}, errLockHeld
	}
	other := readLockOwner(f, path)
	if other.pid != 0 && other.pid != claimant.pid && procfs.IsAlive(other.pid, other.startTime) {
		return other, errLockHeld
	}
	// If the disk is too full for the PID, the flock alone has to do. Truncate only after writing, so that the file
	// keeps a disk block that it already has.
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

// releaseLockFile removes the lock file and its companion owner file, and then releases the flock on f. If another
// process has replaced either file, that file is left alone.
func releaseLockFile(path string, f *os.File, self lockOwner, remove func(string) error) {
	if owner, _ := readOwnerFile(path); owner == self {
		os.Remove(path + ownerFileSuffix)
	}
	var opened, atPath unix.Stat_t
	err1 := unix.Fstat(int(f.Fd()), &opened)
	err2 := unix.Lstat(path, &atPath)
	if err1 == nil && err2 == nil && opened.Ino == atPath.Ino && opened.Dev == atPath.Dev {
		_ = remove(path) // a leftover file is harmless once its flock is released
	}
	f.Close()
}
