package wrapper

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
)

// lockWait is how long a lock is waited for: a job that is due every second must not collide with its own predecessor.
const (
	lockWait  = 5 * time.Second
	lockRetry = 50 * time.Millisecond
)

// ErrSameRun says that a wrapper of the same run on the same machine holds the lock: the launcher started two.
var ErrSameRun = errors.New("lock is held by the same run")

// errHeld says that a try met another holder.
var errHeld = errors.New("lock is held")

// HeldError says that something else holds a job's lock.
type HeldError struct {
	Job string
	PID int // of the holder, 0 if unknown
}

// Error gives the sentence that people know from the Python program's wrapper.
func (e *HeldError) Error() string {
	return fmt.Sprintf("LOCKFILE ERROR: Job %s already running (PID %d), overlap not allowed", e.Job, e.PID)
}

// Locker is what a session needs of a job's lock on the machine.
type Locker interface {
	// Acquire takes the lock of a job, waiting up to lockWait. The error is ErrSameRun or a
	// HeldError where somebody holds it.
	Acquire(ctx context.Context, req LockRequest) (release func(), err error)
}

// LockRequest says who wants which lock.
type LockRequest struct {
	Path    string // empty: the default of the job
	Job     string
	Run     string
	Machine string
}

// fileLocker takes locks as files that hold the owner's pid and nothing else, as the Python program's wrapper writes and
// reads them; what we know beside stands in a second file. While our own wrapper lives, it also holds a lock of the
// kernel on the file, which falls with the process; a file without one is believed only while its process lives.
type fileLocker struct {
	dir   string // of default lock files
	guard string // if anybody may write there, and this process is root: see openOwn
	// spares help where the disk has no room for a lock file.
	spares spares
}

// Acquire implements Locker.
func (l fileLocker) Acquire(ctx context.Context, req LockRequest) (func(), error) {
	path, second, open := l.place(req)
	self, err := readStat(os.Getpid())
	if err != nil {
		return nil, fmt.Errorf("read own start time: %w", err)
	}
	me := holder{pid: os.Getpid(), run: req.Run, machine: req.Machine, start: self.start}
	end := time.Now().Add(lockWait)
	remove, stays := os.Remove, false
	if req.Path != "" {
		open = func(path string) (f *os.File, err error) {
			f, stays, err = openNamed(path)
			return f, err
		}
	}
	for {
		f, other, err := tryLock(open, path, me)
		if errors.Is(err, unix.ENOSPC) && l.spares.take(path) == nil {
			remove = l.spares.keep
			continue
		}
		if err != nil && !errors.Is(err, errHeld) && second != "" {
			path, open, second = second, openLock, ""
			continue
		}
		if err == nil && second != "" {
			if by, held := heldAt(second); held {
				unlock(path, f, me, remove)
				other, err = by, errHeld
			}
		}
		switch {
		case err != nil && !errors.Is(err, errHeld):
			return nil, fmt.Errorf("lock %s: %w", path, err)
		case err == nil:
			if stays {
				remove = func(string) error { return f.Truncate(0) }
			}
			rest := keepYoung(path, path+descriptionSuffix)
			return func() { rest(); unlock(path, f, me, remove) }, nil
		case other.run == me.run && other.machine == me.machine:
			return nil, fmt.Errorf("lock %s: %w", path, ErrSameRun)
		case time.Now().After(end):
			return nil, &HeldError{req.Job, other.pid}
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(lockRetry):
		}
	}
}

// place says where a lock lies and how its file is opened. second is where root's lies instead if /tmp takes no file: that may be full, or
// read-only, and the job the one that makes room.
func (l fileLocker) place(req LockRequest) (path, second string, open func(path string) (*os.File, error)) {
	if req.Path != "" {
		return req.Path, "", openLock
	}
	name := "sp_wrapper_" + fileutil.SafeName(req.Job) + ".lock"
	if l.guard == "" {
		return filepath.Join(l.dir, name), "", openLock
	}
	own := func(path string) (*os.File, error) { return openOwn(path, l.guard) }
	return filepath.Join(l.dir, name), filepath.Join(filepath.Dir(l.guard), name), own
}

// tryLock takes the lock at once or says who holds it.
func tryLock(open func(path string) (*os.File, error), path string, me holder) (*os.File, holder, error) {
	f, err := open(path)
	if err != nil {
		return nil, holder{}, err
	}
	other, err := claimLock(f, path, me)
	if err != nil {
		f.Close()
		return nil, other, err
	}
	return f, me, nil
}

// heldAt says who holds the kernel's lock on a file, if anybody does.
func heldAt(path string) (holder, bool) {
	f, err := os.OpenFile(path, lockFlags, 0)
	if err != nil {
		return holder{}, false
	}
	defer f.Close()
	if !errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK) {
		return holder{}, false
	}
	return readHolder(f, path), true
}

const lockFlags = unix.O_RDWR | unix.O_NOFOLLOW | unix.O_CLOEXEC | unix.O_NONBLOCK

// openLock opens or makes the file. It never follows a link, never makes the file through one, and doesn't ask to create
// a file that exists: in a sticky directory the kernel may refuse that for a file of another user.
func openLock(path string) (*os.File, error) {
	f, _, err := openOrMake(path)
	return f, err
}

func openOrMake(path string) (f *os.File, made bool, err error) {
	for range 10 {
		f, err = os.OpenFile(path, lockFlags, 0)
		if made = errors.Is(err, fs.ErrNotExist); made {
			f, err = os.OpenFile(path, lockFlags|unix.O_CREAT|unix.O_EXCL, 0o600)
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			return f, made, err
		}
	}
	return nil, false, fmt.Errorf("open: the file comes and goes")
}

// claimLock makes an open lock file ours.
func claimLock(f *os.File, path string, me holder) (holder, error) {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return readHolder(f, path), errHeld
	}
	if err != nil {
		return holder{}, fmt.Errorf("flock: %w", err)
	}
	var mine, there unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &mine); err != nil {
		return holder{}, fmt.Errorf("fstat: %w", err)
	}
	if mine.Mode&unix.S_IFMT != unix.S_IFREG || mine.Nlink > 1 {
		return holder{}, errors.New("not a plain file of its own")
	}
	if err := unix.Lstat(path, &there); err != nil || there.Ino != mine.Ino || there.Dev != mine.Dev {
		return holder{}, errHeld // its last owner has just removed it: try again
	}
	if other := readHolder(f, path); other.pid != 0 && other.pid != me.pid && alive(other.pid, other.start) {
		return other, errHeld
	}
	// On a full disk the kernel's lock has to do where the pid has no room. A file that has some keeps it, being cut after that.
	n, err := f.WriteAt(fmt.Appendf(nil, "%d\n", me.pid), 0)
	if err != nil && !errors.Is(err, unix.ENOSPC) {
		return holder{}, fmt.Errorf("write: %w", err)
	}
	if err := f.Truncate(int64(n)); err != nil {
		return holder{}, fmt.Errorf("truncate: %w", err)
	}
	me.describe(path)
	return me, nil
}

// unlock removes the files while they are still ours, then lets the kernel's lock go.
func unlock(path string, f *os.File, me holder, remove func(string) error) {
	if by, _ := readDescription(path); by == me {
		os.Remove(path + descriptionSuffix)
	}
	var mine, there unix.Stat_t
	err1, err2 := unix.Fstat(int(f.Fd()), &mine), unix.Lstat(path, &there)
	if err1 == nil && err2 == nil && mine.Ino == there.Ino && mine.Dev == there.Dev {
		_ = remove(path) // a file that stays is free with its kernel's lock
	}
	f.Close()
}
