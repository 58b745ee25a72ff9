package orphans

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	_ "github.com/syscollective/saltpeter/internal/test/cleanenv"
	"golang.org/x/sys/unix"
)

// inheritZombie runs a shell command whose background child this process inherits, as PID 1 in a container would. It
// waits until that child has exited, and returns a function that reports whether the zombie still exists.
func inheritZombie(t *testing.T, command string) (exists func() bool) {
	t.Helper()
	out, err := exec.Command("sh", "-c", command).Output()
	if err != nil {
		t.Fatal(err)
	}
	pid := strings.TrimSpace(string(out))
	stat := filepath.Join("/proc", pid, "stat")
	exists = func() bool {
		found, _ := filepath.Glob(stat)
		return len(found) > 0
	}
	var info unix.Siginfo
	if err := unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	if !exists() {
		t.Fatal("the zombie was not inherited")
	}
	return exists
}

func TestReapOnce(t *testing.T) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		t.Fatal(err)
	}
	defer unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)

	exists := inheritZombie(t, "setsid sh -c 'echo $$' &")
	zombies := reapOrphansOnce(nil)
	if exists() {
		t.Error("an orphan from another session was not reaped in the first pass")
	}
	exists = inheritZombie(t, "sh -c 'echo $$' &")
	zombies = reapOrphansOnce(zombies)
	if !exists() {
		t.Error("a possible child of this process was reaped in the first pass")
	}
	zombies = reapOrphansOnce(zombies)
	if exists() {
		t.Error("an orphan was not reaped after two passes")
	}

	cmd := exec.Command("sh", "-c", "exit 3")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}
	reapOrphansOnce(zombies)
	_ = cmd.Wait() // the error only reports the exit code
	if status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); !ok || status.ExitStatus() != 3 {
		t.Errorf("child state = %v, want exit status 3 left for Wait to collect", cmd.ProcessState)
	}
}
