package wrapper

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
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
	testenv.RequireProgram(t, "setsid")
	d := &testDaemon{dir: t.TempDir()}
	script := "trap '' TERM; exec >/dev/null 2>&1; echo $$ >'" + d.dir + "/pid'; exec sleep 600"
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
	return strings.ReplaceAll(command, "DAEMON", `/bin/sh "`+d.dir+`/script"`)
}

func (d *testDaemon) awaitStart(t *testing.T) {
	t.Helper()
	await.True(t, "the daemon to start", func() bool {
		text, _ := os.ReadFile(filepath.Join(d.dir, "pid"))
		d.pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		stat, err := procfs.ReadStat(d.pid)
		d.start = stat.StartTime
		return err == nil
	})
}

func (d *testDaemon) isAlive() bool { return procfs.IsAlive(d.pid, d.start) }

func TestKillEndsOnlyOwnWork(t *testing.T) {
	for _, tt := range []struct {
		name, command string
		needsRoot     bool
	}{
		{"new session", "setsid DAEMON & wait", false},
		{"orphan in the command's session", "(DAEMON &); sleep 600", false},
		{"orphan in a child's session", "setsid sh -c '(DAEMON &); sleep 600' & wait", false},
		{"su", "su -s /bin/sh -c 'DAEMON | cat'", true},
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
	proc, err := newTestExecutor().Prepare(t.Context(), newSpec(daemon.insertInto("setsid DAEMON &")))
	if err != nil {
		t.Fatal(err)
	}
	defer proc.Reap()
	defer proc.Close()
	if err := proc.Exec(procfs.TimeSinceBoot() + await.Limit); err != nil {
		t.Fatal(err)
	}

	daemon.awaitStart(t)
	proc.Wait()

	await.True(t, "the daemon not to count as part of the command", func() bool { return !proc.AnyAlive() })
}

func TestKillSparesDaemons(t *testing.T) {
	// START returns once the daemon has its own session, and its parent has exited.
	const start = "(setsid DAEMON &); until [ -s pid ]; do sleep 0.01; done"
	const keepsOutput = "still running: a daemon, whose next write to the output will fail"
	for _, tt := range []struct {
		name, command, wantSurvivors string
		needsRoot                    bool
	}{
		{name: "started earlier", command: "START; : >ready; sleep 600"},
		{name: "started by the cleanup", command: "trap 'START; exit' TERM; : >ready; while :; do sleep 0.1; done"},
		{name: "started under su", command: "su -s /bin/sh -c 'START; : >ready; sleep 600'", needsRoot: true},
		{name: "holds the output", command: "exec 3>&1; START; : >ready", wantSurvivors: keepsOutput},
		{
			name: "another keeps writing", wantSurvivors: keepsOutput,
			command: "START; (setsid sh -c 'while echo x; do : >writes; sleep 0.001; done' &); " +
				"until [ -e writes ]; do sleep 0.01; done; : >ready",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if tt.needsRoot {
				testenv.RequireRoot(t)
			}
			daemon := newTestDaemon(t)
			spec := newSpec(daemon.insertInto(strings.ReplaceAll(tt.command, "START", start)))
			spec.Cwd = daemon.dir
			h := startTestExecution(t, spec, newTestExecutor())
			await.True(t, "the command to be ready", func() bool {
				_, err := os.Stat(filepath.Join(daemon.dir, "ready"))
				return err == nil
			})

			h.execution.kill(time.Hour) // a wrapper that took the daemon for work would wait this long
			result := h.wait(t)

			daemon.awaitStart(t)
			if !daemon.isAlive() || result.ended.survivors != tt.wantSurvivors {
				t.Errorf("daemon alive = %t, survivors = %q, want true and %q",
					daemon.isAlive(), result.ended.survivors, tt.wantSurvivors)
			}
		})
	}
}
