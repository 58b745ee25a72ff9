package orphans

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// inherit has this process inherit a child of a shell, as the first one of a container does, and gives a question whether that is still there. The
// child has ended.
func inherit(t *testing.T, command string) (there func() bool) {
	t.Helper()
	out, err := exec.Command("sh", "-c", command).Output()
	if err != nil {
		t.Fatal(err)
	}
	pid := strings.TrimSpace(string(out))
	stat := filepath.Join("/proc", pid, "stat")
	there = func() bool {
		found, _ := filepath.Glob(stat)
		return len(found) > 0
	}
	var all unix.Siginfo
	if err := unix.Waitid(unix.P_ALL, 0, &all, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	if !there() {
		t.Fatal("it was not inherited")
	}
	return there
}

func TestOrphansAreReaped(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)

	there := inherit(t, "setsid sh -c 'echo $$' &")
	dead := reap(nil)
	if there() {
		t.Error("an orphan of another session is still there after one look")
	}
	there = inherit(t, "sh -c 'echo $$' &")
	dead = reap(dead)
	if !there() {
		t.Error("what may be a child of this process was taken at the first look")
	}
	dead = reap(dead)
	if there() {
		t.Error("an orphan is still there after two looks")
	}

	cmd := exec.Command("sh", "-c", "exit 3")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	reap(dead)
	_ = cmd.Wait() // its error is the exit code
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.ExitStatus() != 3 {
		t.Errorf("a child that has just ended was taken from who started it: %v", cmd.ProcessState)
	}
}
