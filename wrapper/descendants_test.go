package wrapper

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// testDaemon is a process that a test's command starts. It ignores SIGTERM, and doesn't hold the output open.
type testDaemon struct {
	dir   string
	pid   int
	start uint64
}

func newTestDaemon(t *testing.T) *testDaemon {
	t.Helper()
	d := &testDaemon{dir: t.TempDir()}
	script := "trap '' TERM; exec >/dev/null 2>&1; echo $$ >" + d.dir + "/pid; exec sleep 100"
	if err := os.WriteFile(filepath.Join(d.dir, "script"), []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if d.isAlive() {
			_ = syscall.Kill(d.pid, syscall.SIGKILL)
		}
	})
	return d
}

// insertInto replaces the word DAEMON in command.
func (d *testDaemon) insertInto(command string) string {
	return strings.ReplaceAll(command, "DAEMON", "/bin/sh "+d.dir+"/script")
}

func (d *testDaemon) awaitStart(t *testing.T) {
	t.Helper()
	waitForCondition(t, "the daemon to start", func() bool {
		text, _ := os.ReadFile(filepath.Join(d.dir, "pid"))
		d.pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		stat, err := procfs.ReadStat(d.pid)
		d.start = stat.StartTime
		return err == nil
	})
}

func (d *testDaemon) isAlive() bool { return procfs.IsAlive(d.pid, d.start) }

func TestKillEndsOnlyOwnDescendants(t *testing.T) {
	const (
		resetLimit = "prlimit --locks=unlimited "
		resetMarks = "echo 50000 >/proc/self/timerslack_ns; " + resetLimit
	)
	for _, tt := range []struct {
		name, command string
		needsRoot     bool
	}{
		{"new session", "setsid DAEMON & wait", false},
		{"orphan without environment", "env -i setsid -f DAEMON; sleep 100", false},
		{"command has exited", "setsid -f DAEMON; setsid -f sleep 100", false},
		{"child without marks", resetMarks + "setsid DAEMON & wait", false},
		{"orphan without marks in a child's session", resetMarks + "setsid -w sh -c '(DAEMON &); sleep 100'", false},
		{"orphan with reset limits", resetLimit + "setsid -f DAEMON; sleep 100", true},
		{"su", "su -s /bin/sh -c 'DAEMON | cat'", true},
		{"orphan of su", "su -s /bin/sh -c 'env -i setsid -f DAEMON'; sleep 100", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.needsRoot {
				testenv.RequireRoot(t)
			}
			executor := newTestExecutor()
			own, other := newTestDaemon(t), newTestDaemon(t)
			h := startTestExecution(t, newSpec(own.insertInto(tt.command)), executor)
			own.awaitStart(t)
			otherRun := startTestExecution(t, newSpec(other.insertInto(tt.command)), executor)
			other.awaitStart(t)

			h.execution.kill(50 * time.Millisecond)
			result := h.wait(t)

			if own.isAlive() || !other.isAlive() {
				t.Errorf("own daemon alive = %t, other run's = %t, want only the other", own.isAlive(), other.isAlive())
			}
			if result.ended.survivors != "" {
				t.Errorf("survivors = %q, want none", result.ended.survivors)
			}
			otherRun.execution.kill(time.Nanosecond)
			otherRun.wait(t)
		})
	}
}

// A paused wrapper may handle a timeout before it notices that the command has ended.
func TestLateKillSparesDaemon(t *testing.T) {
	daemon := newTestDaemon(t)
	proc, err := newTestExecutor().Prepare(t.Context(), newSpec(daemon.insertInto("setsid -f DAEMON")))
	if err != nil {
		t.Fatal(err)
	}
	defer proc.Reap()
	defer proc.Close()
	if err := proc.Exec(procfs.TimeSinceBoot() + time.Minute); err != nil {
		t.Fatal(err)
	}

	daemon.awaitStart(t)
	proc.Wait()

	waitForCondition(t, "the daemon not to count as part of the command", func() bool { return !proc.AnyAlive() })
}

func TestKillReportsUnidentifiedSurvivor(t *testing.T) {
	t.Parallel()
	daemon := newTestDaemon(t)
	const command = "echo 50000 >/proc/self/timerslack_ns; prlimit --locks=unlimited setsid -f DAEMON 3>&1; "
	orphaned := filepath.Join(daemon.dir, "orphaned")
	h := startTestExecution(t, newSpec(daemon.insertInto(command)+"touch "+orphaned+"; sleep 100"), newTestExecutor())
	daemon.awaitStart(t)
	waitForCondition(t, "the daemon's parent to exit", func() bool {
		_, err := os.Stat(orphaned)
		return err == nil
	})

	h.execution.kill(0)
	text := describeTermination(*h.wait(t).ended, 0)

	if want := "Job terminated by user request; still running: an unknown process"; !strings.HasPrefix(text, want) {
		t.Errorf("text = %q, want the prefix %q", text, want)
	}
}
