package spawn

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// executorsByMode returns an executor for each way of making a command wait: "held" uses ptrace, and "child" uses a
// child process.
func executorsByMode() map[string]*LocalExecutor {
	child := newTestExecutor()
	traced := newTestExecutor()
	traced.usePtrace = true
	return map[string]*LocalExecutor{"held": traced, "child": child}
}

// A command must see the same environment, user, limits and signal state with ptrace as with a child.
func TestPtraceAndChildStartIdenticalCommands(t *testing.T) {
	testenv.RequireSystemTier(t)
	CloseExtraFilesOnExec() // as `sp_wrapper launch` does with its caller's files
	for _, modify := range []func(*model.CommandSpec){
		func(*model.CommandSpec) {},
		func(s *model.CommandSpec) { s.Cwd = "/usr" },
		func(s *model.CommandSpec) { s.Env = map[string]string{"HOME": "/nowhere", "X": "a\nb"} },
		func(s *model.CommandSpec) {
			if testenv.HasRoot() {
				s.User = "nobody"
			}
		},
	} {
		outputs := map[string]string{}
		for mode, executor := range executorsByMode() {
			spec := newSpec("env | grep -v ^_= | sort; pwd; id; ulimit -a; umask; ls /proc/self/fd | wc -l; " +
				"grep -E '^(Sig(Blk|Ign|Cgt)|TracerPid|NoNewPrivs|Cap)' /proc/self/status; " +
				"cat /proc/self/oom_score_adj; cut -d' ' -f7 /proc/self/stat; " +
				"[ $(cut -d' ' -f6 /proc/$$/stat) = $$ ] && echo leads")
			modify(spec)
			executor.oomScore = "300"
			out, err := runAndReadOutput(t, executor, spec)
			if err != nil {
				t.Fatalf("%s: %v", mode, err)
			}
			outputs[mode] = out
		}
		traced, child := strings.Split(outputs["held"], "\n"), strings.Split(outputs["child"], "\n")
		for i := range max(len(traced), len(child)) {
			if i >= len(traced) || i >= len(child) || traced[i] != child[i] {
				t.Fatalf("outputs differ at line %d; ptrace:\n%s\nchild:\n%s",
					i, strings.Join(traced[min(i, len(traced)):], "\n"), strings.Join(child[min(i, len(child)):], "\n"))
			}
		}
		if !strings.Contains(outputs["held"], "\n300\n") || !strings.Contains(outputs["held"], "TracerPid:\t0") {
			t.Errorf("output = %s, want a line 300 and TracerPid 0", outputs["held"])
		}
	}
}

// Scripts write to /dev/stderr, and some programs log to /dev/stdout. That reopens the output pipe, which must also
// work for another user.
func TestCommandCanReopenOutput(t *testing.T) {
	for mode, executor := range executorsByMode() {
		spec := newSpec("echo one > /dev/stderr; echo two | tee /dev/stderr > /dev/null; echo three > /dev/fd/1")
		if testenv.HasRoot() {
			spec.User = "nobody"
		}
		out, err := runAndReadOutput(t, executor, spec)
		if err != nil || out != "one\ntwo\nthree\n" {
			t.Errorf("%s: output = %q, %v, want all three lines", mode, out, err)
		}
	}
}

// A suspended command has not run yet. It never runs if the deadline has passed, or if the process is closed or killed.
func TestSuspendedCommandRunsOnlyAfterExec(t *testing.T) {
	testenv.RequireSystemTier(t)
	executor := executorsByMode()["held"]
	for _, tt := range []struct {
		name   string
		action func(Process) error
		runs   bool
	}{
		{"let go", func(p Process) error { return p.Exec(procfs.TimeSinceBoot() + await.Limit) }, true},
		{"too late", func(p Process) error { return p.Exec(procfs.TimeSinceBoot() - 1) }, false},
		{"given up", func(p Process) error { p.Close(); return ErrTooLate }, false},
		{"killed meanwhile", func(p Process) error {
			p.SignalAll(syscall.SIGKILL)
			p.Wait()
			return p.Exec(procfs.TimeSinceBoot() + await.Limit)
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			marker := t.TempDir() + "/ran"
			p, err := executor.Prepare(t.Context(), newSpec("touch "+marker))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			if p.(*localProcess).suspended == nil {
				testenv.SkipOrFail(t, "permission to use ptrace")
			}
			if stat, err := procfs.ReadStat(p.PID()); err != nil || stat.State != 't' ||
				stat.StartTime != p.StartTime() {
				t.Errorf("stat = %+v, %v, want state t and the recorded start time", stat, err)
			}
			if err := tt.action(p); (err == nil) != tt.runs {
				t.Errorf("err = %v, want nil only if the command should run", err)
			}
			p.Wait()
			p.Reap()
			if _, err := os.Stat(marker); (err == nil) != tt.runs {
				t.Errorf("command ran = %t, want the opposite", err == nil)
			}
		})
	}
}

// If a wrapper is killed while it starts a command, the command must not remain. The process that inherits it would
// become its tracer, and never release it.
func TestSuspendedCommandDiesWithWrapper(t *testing.T) {
	testenv.RequireSystemTier(t)
	if out, err := exec.Command("/proc/self/exe", "kill-holders").CombinedOutput(); err != nil {
		t.Errorf("the kill-holders helper failed: %v: %s", err, out)
	}
}

// A process that has not been reaped shows the moment in which a thread has lost its children, but is still in /proc.
func TestPathViaDyingThreadFails(t *testing.T) {
	testenv.RequireSystemTier(t)
	if _, err := os.Stat(pathViaThreadProcDir(os.Getpid(), os.Getpid(), "/bin/sh")); err != nil {
		t.Errorf("the path through a live thread: %v", err)
	}

	dead := exec.Command("true")
	if err := dead.Start(); err != nil {
		t.Fatal(err)
	}
	defer dead.Wait()
	pid := dead.Process.Pid
	if err := unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WEXITED|unix.WNOWAIT, nil); err != nil {
		t.Fatal(err)
	}

	if _, err := os.Stat(pathViaThreadProcDir(pid, pid, "/bin/sh")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the path through a dead thread gives %v, want that it doesn't exist", err)
	}
}

// superviseKilledWrappers repeatedly starts a wrapper that kills itself, and inherits the processes that it leaves. It
// returns exit code 1 if one of them is stopped.
func superviseKilledWrappers() int {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		fmt.Println(err)
		return 1
	}
	for i := range 60 {
		if err := exec.Command("/proc/self/exe", "hold").Start(); err != nil {
			fmt.Println(err)
			return 1
		}
		for {
			var status unix.WaitStatus
			pid, err := unix.Wait4(-1, &status, 0, nil)
			if errors.Is(err, unix.ECHILD) {
				break
			}
			if err == nil && status.Stopped() {
				_ = unix.Kill(pid, unix.SIGKILL)
				fmt.Printf("the command of killed wrapper %d is held for ever\n", i+1)
				return 1
			}
		}
	}
	return 0
}

// suspendUntilKilled starts suspended commands in a loop, and kills its own process in the middle of that.
func suspendUntilKilled() {
	executor := executorsByMode()["held"]
	for range 4 {
		go func() {
			for {
				p, err := executor.startSuspended(execParams{Argv: []string{"/bin/true"}, Dirs: []string{"/"}})
				if err == nil {
					p.Close()
					p.Reap()
				}
			}
		}()
	}
	time.Sleep(20 * time.Millisecond)
	_ = unix.Kill(os.Getpid(), unix.SIGKILL)
	select {}
}

// If a command can't be started with ptrace, the child takes over and reports the reason.
func TestPtraceFailureFallsBackToChild(t *testing.T) {
	spec := newSpec("true")
	spec.Cwd = "/nowhere"
	_, err := runAndReadOutput(t, executorsByMode()["held"], spec)
	if err == nil || !strings.HasPrefix(err.Error(), "change directory: chdir /nowhere") {
		t.Errorf("err = %v, want a chdir error for /nowhere", err)
	}
	if !testenv.HasRoot() {
		return
	}
	privateDir := t.TempDir()
	if err := os.Chmod(privateDir, 0o700); err != nil {
		t.Fatal(err)
	}
	spec = newSpec("true")
	spec.User, spec.Cwd = "nobody", privateDir
	_, err = runAndReadOutput(t, executorsByMode()["held"], spec)
	if err == nil || !strings.HasPrefix(err.Error(), "change directory: chdir "+privateDir) {
		t.Errorf("err = %v, want a chdir error for the private directory", err)
	}
}

// In a container, the wrapper may not set the limits of another user's process. It then falls back to the helper.
func TestStartSuspendedSurvivesLimitThatCannotBeSet(t *testing.T) {
	params := execParams{Argv: []string{"/bin/true"}, Dirs: []string{"/"}, Limits: []rlimit{{"nofile", 1 << 40}}}
	if _, err := newTestExecutor().startSuspended(params); err == nil {
		t.Error("the command was prepared without its limit")
	}
}
