package runfiles

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/test/testenv"
)

const otherUID = 65534

// newWorldWritableDir returns a directory with the same mode as /tmp, and the path of a guard file that only root can
// open.
func newWorldWritableDir(t *testing.T) (dir, guard string) {
	t.Helper()
	testenv.RequireRoot(t)
	dir = t.TempDir()
	if err := os.Chmod(dir, 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	return dir, filepath.Join(t.TempDir(), "guard")
}

// Whatever other users put at the path of a lock file in /tmp, root's job must run, and the targets of links must stay
// unchanged.
func TestRootLockReplacesUntrustedFiles(t *testing.T) {
	write := func(path, text string, owner int, mode os.FileMode) error {
		return errors.Join(os.WriteFile(path, []byte(text), mode), os.Chown(path, owner, owner))
	}
	livePID := strconv.Itoa(os.Getppid())
	for name, plant := range map[string]func(path, victim string) error{
		"a living pid":         func(path, _ string) error { return write(path, livePID, otherUID, 0o644) },
		"a soft link":          func(path, victim string) error { return os.Symlink(victim, path) },
		"a hard link":          func(path, victim string) error { return os.Link(victim, path) },
		"a pipe":               func(path, _ string) error { return syscall.Mkfifo(path, 0o666) },
		"a directory":          func(path, _ string) error { return os.MkdirAll(path+"/full", 0o777) },
		"a lock on root's old": func(path, _ string) error { return write(path, "4194000\n", 0, 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, guard := newWorldWritableDir(t)
			victim := filepath.Join(t.TempDir(), "victim")
			path := filepath.Join(dir, "sp_wrapper_j.lock")
			if err := errors.Join(os.WriteFile(victim, []byte("precious"), 0o600), plant(path, victim)); err != nil {
				t.Fatal(err)
			}
			// Also lock the file, as any user who can read it could.
			if f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil {
				defer f.Close()
				_ = unix.Flock(int(f.Fd()), unix.LOCK_EX)
			}
			release, err := tryAcquireIn(t, dir, guard)
			if err != nil {
				t.Fatal(err)
			}
			text, err := os.ReadFile(path)
			info, err2 := os.Lstat(path)
			err = errors.Join(err, err2)
			if err != nil || string(text) != fmt.Sprintln(os.Getpid()) || info.Mode() != 0o600 {
				t.Errorf("lock file = %q, mode %v, %v, want our PID and mode 0600", text, info.Mode(), err)
			}
			release()
			if text, err := os.ReadFile(victim); err != nil || string(text) != "precious" {
				t.Errorf("link target = %q, %v, want it unchanged", text, err)
			}
		})
	}
}

func tryAcquireIn(t *testing.T, dir, guard string) (func(), error) {
	t.Helper()
	return tryAcquireWith(t, fileLocker{dir: dir, guardPath: guard}, newLockRequest("", "j_1", "m"))
}

// Locks that root's own processes hold are honored. That includes the Python Saltpeter's wrapper, whose lock files are
// world-readable.
func TestRootLockHonorsRootProcesses(t *testing.T) {
	dir, guard := newWorldWritableDir(t)
	path := filepath.Join(dir, "sp_wrapper_j.lock")
	if err := os.WriteFile(path, fmt.Appendln(nil, os.Getppid()), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := tryAcquireIn(t, dir, guard); err == nil {
		t.Fatal("acquired a lock held by a live Python wrapper")
	}
	os.Remove(path)
	release, err := tryAcquireIn(t, dir, guard)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if _, err := tryAcquireIn(t, dir, guard); !errors.Is(err, ErrSameRun) {
		t.Errorf("acquiring a lock held by the same run = %v, want ErrSameRun", err)
	}
}

// Root's job must start even if no file can be created in /tmp, and its lock must still hold once /tmp works again.
func TestRootLockUsesFallbackDirectory(t *testing.T) {
	dir, guard := newWorldWritableDir(t)
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	release, err := tryAcquireIn(t, dir, guard)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tryAcquireIn(t, dir, guard); !errors.Is(err, ErrSameRun) {
		t.Errorf("second acquire = %v, want ErrSameRun", err)
	}
	if err := os.Mkdir(dir, 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	if _, err := tryAcquireIn(t, dir, guard); !errors.Is(err, ErrSameRun) {
		t.Errorf("acquire with both directories usable = %v, want ErrSameRun", err)
	}
	release()
	release, err = tryAcquireIn(t, dir, guard)
	if err != nil {
		t.Fatal(err)
	}
	release()
	for _, d := range []string{dir, filepath.Dir(guard)} {
		if left, _ := filepath.Glob(d + "/sp_wrapper_*"); len(left) > 0 {
			t.Errorf("leftover files: %s", strings.Join(left, " "))
		}
	}
}

// A lock file that the job names may belong to another user, because sharing a lock is the purpose of that setting.
func TestNamedLockHonorsOtherUsers(t *testing.T) {
	dir, guard := newWorldWritableDir(t)
	path := filepath.Join(dir, "app.pid")
	err := errors.Join(os.WriteFile(path, fmt.Appendln(nil, os.Getppid()), 0o644), os.Chown(path, otherUID, otherUID))
	if err != nil {
		t.Fatal(err)
	}
	locker := fileLocker{dir: dir, guardPath: guard}
	if _, err := tryAcquireWith(t, locker, newLockRequest(path, "j_1", "m")); err == nil {
		t.Error("acquired a lock held by a live process")
	}
}

// Another user's file keeps appearing at the lock's path while root's wrappers compete for the lock.
func TestRootLockIsExclusiveDespiteInterference(t *testing.T) {
	dir, guard := newWorldWritableDir(t)
	foreignFile := filepath.Join(dir, "bait")
	err := errors.Join(os.WriteFile(foreignFile, []byte("1\n"), 0o666), os.Chown(foreignFile, otherUID, otherUID))
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "sp_wrapper_j.lock")
	var done atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !done.Load() {
			_ = os.Link(foreignFile, path)
		}
	})
	runLockContenders(t, dir, guard)
	done.Store(true)
	wg.Wait()
	if left, _ := filepath.Glob(dir + "/.sp_wrapper-*"); len(left) > 0 {
		t.Errorf("leftover files: %s", strings.Join(left, " "))
	}
}
