package runfiles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/sys/fileutil"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// A job's lock is a file that contains only the PID of its owner, for compatibility with the older Python wrapper.
// Further details about the owner are in a second file (see lock_owner.go).
//
// The owner also holds an flock(2) on the lock file, which the kernel releases if the process dies. A lock file without
// an flock counts as held only while the process that it names is alive.

const (
	// lockTimeout is how long Acquire waits for a lock. The wait keeps a job that is due every second from colliding
	// with its previous run.
	lockTimeout = 5 * time.Second
	// lockRetryInterval is the time between two attempts to take a lock that is held.
	lockRetryInterval = 50 * time.Millisecond
)

// ErrSameRun reports that the lock is held by another wrapper for the same run and machine. This happens if the cluster
// started two wrappers for one run.
var ErrSameRun = errors.New("lock is held by the same run")

// errLockHeld reports that a lock is held right now, so the caller may try again later.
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
	// Acquire takes a job's lock, waiting up to five seconds. If the lock is not available, the error is ErrSameRun or
	// a *LockHeldError.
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
type fileLocker struct {
	dir       string // directory of the default lock files
	guardPath string // set if dir is world-writable and the wrapper is root; see openRootOnlyLockFile
	// reserve provides a lock file when the disk is full.
	reserve diskSpaceReserve
}

// NewFileLocker returns a Locker that keeps the jobs' default lock files in dir. If the disk is full, the Locker uses
// the journal's spare files.
//
// Set guardPath if, and only if, the wrapper runs as root and dir is world-writable. The path must name a file that
// only root can open. The Locker uses that file to protect root's locks from other users.
func NewFileLocker(dir, guardPath string, journal *FileJournal) Locker {
	return fileLocker{dir: dir, guardPath: guardPath, reserve: journal.reserve}
}

// Acquire implements Locker.
func (l fileLocker) Acquire(ctx context.Context, req LockRequest) (func(), error) {
	stat, err := procfs.ReadStat(os.Getpid())
	if err != nil {
		return nil, fmt.Errorf("read own start time: %w", err)
	}
	self := lockOwner{pid: os.Getpid(), run: req.Run, machine: req.Machine, startTime: stat.StartTime}
	lock := l.newJobLock(req, self)

	deadline := time.Now().Add(lockTimeout)
	for {
		// If the lock is held, owner describes the holder.
		f, owner, err := lock.tryAcquire()
		switch {
		case err == nil:
			return lock.keepAliveUntilReleased(f), nil
		case !errors.Is(err, errLockHeld):
			return nil, fmt.Errorf("lock %s: %w", lock.path, err)
		case owner.run == self.run && owner.machine == self.machine:
			return nil, fmt.Errorf("lock %s: %w", lock.path, ErrSameRun)
		case time.Now().After(deadline):
			return nil, &LockHeldError{Job: req.Job, PID: owner.pid}
		}

		if !sleep.For(ctx, lockRetryInterval) {
			return nil, ctx.Err()
		}
	}
}

// jobLock is a lock that one call of Acquire is trying to take, or has taken. tryAcquire changes its fields when it
// switches to a spare file or to the fallback path.
type jobLock struct {
	self    lockOwner
	reserve diskSpaceReserve

	path string
	// fallbackPath is the lock file to use if path is unusable, or "" if there is none. It lets root's jobs run when
	// /tmp is full or read-only, which matters because a job may be the one that frees up space.
	fallbackPath string

	// open opens or creates the lock file.
	open func(path string) (*os.File, error)
	// remove disposes of the lock file on release. It deletes the file, or returns a spare file to the reserve.
	remove func(path string) error
	// keepFile overrides remove: the file is only emptied on release, because other programs may lock it too.
	keepFile bool
}

// newJobLock chooses the lock file for a request, and the way to open that file.
func (l fileLocker) newJobLock(req LockRequest, self lockOwner) *jobLock {
	lock := &jobLock{self: self, reserve: l.reserve, open: openLockFile, remove: os.Remove}
	if req.Path != "" {
		lock.path = req.Path
		lock.open = lock.openCustomFile
		return lock
	}

	name := "sp_wrapper_" + fileutil.SafeName(req.Job) + ".lock"
	lock.path = filepath.Join(l.dir, name)
	if l.guardPath != "" {
		// Other users can write to l.dir, so root must not trust a file that it finds there.
		lock.fallbackPath = filepath.Join(filepath.Dir(l.guardPath), name)
		lock.open = func(path string) (*os.File, error) { return openRootOnlyLockFile(path, l.guardPath) }
	}
	return lock
}

// openCustomFile opens the lock file given in a job's "lockfile" setting. If the file already existed and was empty,
// other programs may lock it too, so the method sets l.keepFile.
func (l *jobLock) openCustomFile(path string) (f *os.File, err error) {
	f, l.keepFile, err = openCustomLockFile(path)
	return f, err
}

// tryAcquire takes the lock without waiting, and returns the locked file. If the lock is held, it returns the owner and
// errLockHeld.
func (l *jobLock) tryAcquire() (*os.File, lockOwner, error) {
	for {
		f, owner, err := tryLock(l.open, l.path, l.self)

		// If the disk is full, try again with a spare file, and return that file to the reserve later.
		if errors.Is(err, unix.ENOSPC) && l.reserve.moveSpareFileTo(l.path) == nil {
			l.remove = l.reserve.recycle
			continue
		}

		// After any other failure, switch to the fallback path. This happens at most once.
		pathUnusable := err != nil && !errors.Is(err, errLockHeld)
		if pathUnusable && l.fallbackPath != "" {
			l.path = l.fallbackPath
			l.open = openLockFile
			l.fallbackPath = ""
			continue
		}

		// Getting the usual lock is not enough: an earlier run may still hold the lock at the fallback path.
		if err == nil && l.fallbackPath != "" {
			if fallbackOwner, held := flockOwner(l.fallbackPath); held {
				releaseLockFile(l.path, f, l.self, l.remove)
				return nil, fallbackOwner, errLockHeld
			}
		}
		return f, owner, err
	}
}

// keepAliveUntilReleased touches the lock file periodically, so that cleaners of /tmp don't delete it. The returned
// function stops the touching and releases the lock on f.
func (l *jobLock) keepAliveUntilReleased(f *os.File) (release func()) {
	if l.keepFile {
		l.remove = func(string) error { return f.Truncate(0) }
	}
	stopTouching := touchPeriodically(l.path, l.path+ownerFileSuffix)
	return func() {
		stopTouching()
		releaseLockFile(l.path, f, l.self, l.remove)
	}
}
