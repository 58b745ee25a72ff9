package runfiles

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// runLockContender is the main function of a process that acquires a lock, creates a marker file while it holds the
// lock, and releases it. It returns exit code 3 if another process held the lock at the same time.
func runLockContender(args []string) int {
	dir := args[0]
	marker := args[1]
	guard := args[2]
	locker := fileLocker{dir: dir, guardPath: guard}
	ctx, cancel := context.WithTimeout(context.Background(), await.Limit)
	defer cancel()
	request := newLockRequest("", "run-"+strconv.Itoa(os.Getpid()), "m")
	release, err := locker.Acquire(ctx, request)
	// On a busy host, the other contenders may need longer than lockTimeout.
	for errors.As(err, new(*LockHeldError)) && ctx.Err() == nil {
		release, err = locker.Acquire(ctx, request)
	}
	if err != nil {
		return 1
	}
	defer release()
	f, err := os.OpenFile(marker, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return 3
	}
	f.Close()
	<-time.After(time.Millisecond)
	if os.Remove(marker) != nil {
		return 3
	}
	return 0
}

func TestLockIsExclusiveAcrossProcesses(t *testing.T) {
	dir := t.TempDir()
	runLockContenders(t, dir, "")
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("directory contains %v, %v, want it empty", left, err)
	}
}

// runLockContenders starts many processes that compete for the default lock in dir, and checks that they exclude each
// other.
func runLockContenders(t *testing.T, dir, guard string) {
	t.Helper()
	var procs []*exec.Cmd
	marker := filepath.Join(t.TempDir(), "inside")
	for range 24 {
		cmd := exec.Command("/proc/self/exe", "take-lock", dir, marker, guard)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		procs = append(procs, cmd)
	}
	acquired := 0
	for _, cmd := range procs {
		err := cmd.Wait()
		if cmd.ProcessState.ExitCode() == 3 {
			t.Fatal("two processes held the lock at once")
		}
		if err == nil {
			acquired++
		}
	}
	if acquired < 12 {
		t.Errorf("%d of %d processes acquired the lock, want at least 12", acquired, len(procs))
	}
}

func newLockRequest(path, run, machine string) LockRequest {
	return LockRequest{Path: path, Job: "j", Run: run, Machine: machine}
}

// tryAcquire calls Acquire with a context that has expired, so that it makes one attempt and does not wait.
func tryAcquire(t *testing.T, req LockRequest) (func(), error) {
	t.Helper()
	return tryAcquireWith(t, fileLocker{}, req)
}

func tryAcquireWith(t *testing.T, locker Locker, req LockRequest) (func(), error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	return locker.Acquire(ctx, req)
}

func TestAcquireHeldLock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	release, err := tryAcquire(t, newLockRequest(path, "a_1", "m1"))
	if err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != strconv.Itoa(os.Getpid())+"\n" {
		t.Errorf("lock file = %q, %v, want only the PID, as the Python wrapper expects", text, err)
	}
	if _, err := tryAcquire(t, newLockRequest(path, "a_1", "m1")); !errors.Is(err, ErrSameRun) {
		t.Errorf("same run: err = %v, want ErrSameRun", err)
	}
	if _, err := tryAcquire(t, newLockRequest(path, "a_1", "m2")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("same run on another machine: err = %v, want DeadlineExceeded", err)
	}
	if _, err := tryAcquire(t, newLockRequest(path, "a_2", "m1")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("another run: err = %v, want DeadlineExceeded", err)
	}
	release()
	release, err = tryAcquire(t, newLockRequest(path, "a_2", "m1"))
	if err != nil {
		t.Fatalf("acquire after release failed: %v", err)
	}
	release()
	if left, err := filepath.Glob(path + "*"); err != nil || len(left) > 0 {
		t.Errorf("leftover files after release: %v", left)
	}
}

// The owner file is optional. If it can't be written or read, a held lock still counts as held, but never by the same
// run.
func TestAcquireWithoutOwnerFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	if err := os.MkdirAll(path+ownerFileSuffix+"/in the way", 0o755); err != nil {
		t.Fatal(err)
	}
	release, err := tryAcquire(t, newLockRequest(path, "a_1", "m1"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tryAcquire(t, newLockRequest(path, "a_1", "m1")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("acquiring a held lock = %v, want DeadlineExceeded", err)
	}
	release()
	if _, err := os.Stat(path); err == nil {
		t.Error("the lock file still exists after release")
	}
}

func TestAcquireTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "lock")
		release, err := tryAcquire(t, newLockRequest(path, "a_1", "m1"))
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		start := time.Now()
		_, err = fileLocker{}.Acquire(t.Context(), newLockRequest(path, "a_2", "m1"))
		held, ok := errors.AsType[*LockHeldError](err)
		if !ok || held.PID != os.Getpid() {
			t.Fatalf("err = %v, want a lock-held error with our PID", err)
		}
		want := fmt.Sprintf("LOCKFILE ERROR: Job j already running (PID %d), overlap not allowed", os.Getpid())
		if held.Error() != want {
			t.Errorf("text %q, want %q", held.Error(), want)
		}
		if d := time.Since(start); d < lockTimeout || d > lockTimeout+lockRetryInterval {
			t.Errorf("gave up after %v, want lockTimeout", d)
		}
	})
}

func TestAcquireExistingLockFile(t *testing.T) {
	sleeper := exec.Command("sleep", "100")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sleeper.Process.Kill(); _ = sleeper.Wait() }()
	stat, err := procfs.ReadStat(sleeper.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	pid := sleeper.Process.Pid
	tests := []struct {
		name, text, ownerText string
		held                  bool
	}{
		{"a line's end", "\n", "", false},
		{"a dead process", "4194000\n", "", false},
		{"a living process, as the Python program writes it", fmt.Sprintf("%d\n", pid), "", true},
		{"a living process without the end of the line", strconv.Itoa(pid), "", true},
		{"a living process with its start time", fmt.Sprintf("%d\n", pid),
			fmt.Sprintf("%d\nr_1\nm\n%d\n", pid, stat.StartTime), true},
		{"a process that got the pid of a dead one", fmt.Sprintf("%d\n", pid),
			fmt.Sprintf("%d\nr_1\nm\n%d\n", pid, stat.StartTime-1), false},
		{"a dead wrapper of ours", "4194000\n", "4194000\nr_2\nm\n7\n", false},
		{"a Python wrapper after a dead one of ours", fmt.Sprintf("%d\n", pid), "4194000\nr_2\nm\n7\n", true},
		{"nonsense beside it", fmt.Sprintf("%d\n", pid), "\x00\n\n\n\n", true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "lock")
			if err := os.WriteFile(path, []byte(tt.text), 0o644); err != nil {
				t.Fatal(err)
			}
			if tt.ownerText != "" {
				if err := os.WriteFile(path+ownerFileSuffix, []byte(tt.ownerText), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			release, err := tryAcquire(t, newLockRequest(path, "r_2", "m"))
			if (err != nil) != tt.held || (tt.held && !errors.Is(err, context.DeadlineExceeded)) {
				t.Fatalf("got %v, want held %v", err, tt.held)
			}
			if release == nil {
				return
			}
			if got, _ := readOwnerFile(path); got.pid != os.Getpid() || got.run != "r_2" {
				t.Errorf("owner = %+v, want our PID and run r_2", got)
			}
			release()
			if left, _ := filepath.Glob(path + "*"); len(left) > 0 {
				t.Errorf("leftover files: %v", left)
			}
		})
	}
}

func TestAcquireRejectsLinks(t *testing.T) {
	dir := t.TempDir()
	victims := []string{filepath.Join(dir, "a"), filepath.Join(dir, "b")}
	for _, victim := range victims {
		if err := os.WriteFile(victim, []byte("precious"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	soft, hard := filepath.Join(dir, "soft"), filepath.Join(dir, "hard")
	if err := errors.Join(os.Symlink(victims[0], soft), os.Link(victims[1], hard)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{soft, hard, dir} {
		_, err := tryAcquire(t, newLockRequest(path, "a_1", "m"))
		if err == nil || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%s: err = %v, want the link rejected without waiting", filepath.Base(path), err)
		}
	}
	for _, victim := range victims {
		if b, _ := os.ReadFile(victim); string(b) != "precious" {
			t.Errorf("link target = %q, want it unchanged", b)
		}
	}
}
