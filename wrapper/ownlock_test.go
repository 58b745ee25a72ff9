package wrapper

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

const stranger = 65534

// openToAll makes a directory like /tmp, and a guard that only root can open.
func openToAll(t *testing.T) (dir, guard string) {
	t.Helper()
	testenv.RequireRoot(t)
	dir = t.TempDir()
	if err := os.Chmod(dir, 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	return dir, filepath.Join(t.TempDir(), "guard")
}

// Whatever others put in the place of a lock file in /tmp, root's job runs, and nothing behind a link is touched.
func TestOthersCantHoldRootsLock(t *testing.T) {
	write := func(path, text string, owner int, mode os.FileMode) error {
		return errors.Join(os.WriteFile(path, []byte(text), mode), os.Chown(path, owner, owner))
	}
	living := strconv.Itoa(os.Getppid())
	for name, put := range map[string]func(path, victim string) error{
		"a living pid":         func(path, _ string) error { return write(path, living, stranger, 0o644) },
		"a soft link":          func(path, victim string) error { return os.Symlink(victim, path) },
		"a hard link":          func(path, victim string) error { return os.Link(victim, path) },
		"a pipe":               func(path, _ string) error { return syscall.Mkfifo(path, 0o666) },
		"a directory":          func(path, _ string) error { return os.MkdirAll(path+"/full", 0o777) },
		"a lock on root's old": func(path, _ string) error { return write(path, "4194000\n", 0, 0o644) },
	} {
		t.Run(name, func(t *testing.T) {
			dir, guard := openToAll(t)
			victim := filepath.Join(t.TempDir(), "victim")
			path := filepath.Join(dir, "sp_wrapper_j.lock")
			if err := errors.Join(os.WriteFile(victim, []byte("precious"), 0o600), put(path, victim)); err != nil {
				t.Fatal(err)
			}
			if f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0); err == nil { // and locked by somebody who may read it
				defer f.Close()
				_ = unix.Flock(int(f.Fd()), unix.LOCK_EX)
			}
			release, err := acquireIn(t, dir, guard)
			if err != nil {
				t.Fatal(err)
			}
			text, err := os.ReadFile(path)
			info, err2 := os.Lstat(path)
			if err := errors.Join(err, err2); err != nil || string(text) != fmt.Sprintln(os.Getpid()) || info.Mode() != 0o600 {
				t.Errorf("the lock file holds %q, mode %v, %v", text, info.Mode(), err)
			}
			release()
			if text, err := os.ReadFile(victim); err != nil || string(text) != "precious" {
				t.Errorf("the file behind the link is now %q, %v", text, err)
			}
		})
	}
}

func acquireIn(t *testing.T, dir, guard string) (func(), error) {
	t.Helper()
	return acquireWith(t, fileLocker{dir: dir, guard: guard}, request("", "j_1", "m"))
}

// What root's own processes hold stays held: a wrapper of ours, and one of the Python program, whose files all can read.
func TestRootsOwnLocksHold(t *testing.T) {
	dir, guard := openToAll(t)
	path := filepath.Join(dir, "sp_wrapper_j.lock")
	if err := os.WriteFile(path, fmt.Appendln(nil, os.Getppid()), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := acquireIn(t, dir, guard); err == nil {
		t.Fatal("taken from a living wrapper of the Python program")
	}
	os.Remove(path)
	release, err := acquireIn(t, dir, guard)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if _, err := acquireIn(t, dir, guard); !errors.Is(err, ErrSameRun) {
		t.Errorf("taken from a wrapper of the same run: %v", err)
	}
}

// Root's job starts though /tmp takes no file, and its lock holds when it takes some again.
func TestRootsLockWithoutItsDirectory(t *testing.T) {
	dir, guard := openToAll(t)
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	release, err := acquireIn(t, dir, guard)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := acquireIn(t, dir, guard); !errors.Is(err, ErrSameRun) {
		t.Errorf("taken twice: %v", err)
	}
	if err := os.Mkdir(dir, 0o777|os.ModeSticky); err != nil {
		t.Fatal(err)
	}
	if _, err := acquireIn(t, dir, guard); !errors.Is(err, ErrSameRun) {
		t.Errorf("taken twice, in both places: %v", err)
	}
	release()
	release, err = acquireIn(t, dir, guard)
	if err != nil {
		t.Fatal(err)
	}
	release()
	for _, d := range []string{dir, filepath.Dir(guard)} {
		if left, _ := filepath.Glob(d + "/sp_wrapper_*"); len(left) > 0 {
			t.Errorf("left: %s", strings.Join(left, " "))
		}
	}
}

// A lock file that the job names may be another user's: that is what one names it for.
func TestNamedLockMayBeAnothers(t *testing.T) {
	dir, guard := openToAll(t)
	path := filepath.Join(dir, "app.pid")
	if err := errors.Join(os.WriteFile(path, fmt.Appendln(nil, os.Getppid()), 0o644), os.Chown(path, stranger, stranger)); err != nil {
		t.Fatal(err)
	}
	if _, err := acquireWith(t, fileLocker{dir: dir, guard: guard}, request(path, "j_1", "m")); err == nil {
		t.Error("taken from a living process")
	}
}

// Somebody puts a file there again and again while root's wrappers take the lock from each other.
func TestOthersCantBreakRootsLock(t *testing.T) {
	dir, guard := openToAll(t)
	bait := filepath.Join(dir, "bait")
	if err := errors.Join(os.WriteFile(bait, []byte("1\n"), 0o666), os.Chown(bait, stranger, stranger)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "sp_wrapper_j.lock")
	var over atomic.Bool
	var putting sync.WaitGroup
	putting.Go(func() {
		for !over.Load() {
			_ = os.Link(bait, path)
		}
	})
	raceForLock(t, dir, guard)
	over.Store(true)
	putting.Wait()
	if left, _ := filepath.Glob(dir + "/.sp_wrapper-*"); len(left) > 0 {
		t.Errorf("left: %s", strings.Join(left, " "))
	}
}
