package spawn

import (
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

func newSpec(command string) *model.CommandSpec {
	return &model.CommandSpec{Run: "job_1", Job: "job", Machine: "m1", Command: command}
}

// newTestExecutor returns an executor that starts this test binary as its child, and does not use ptrace.
func newTestExecutor() *LocalExecutor {
	return &LocalExecutor{ChildCommand: selfReexecCommand(), Env: os.Environ()}
}

// runAndReadOutput runs a command with executor, and returns its output. It returns an error if the command
// does not start, or does not exit with code 0.
func runAndReadOutput(t *testing.T, executor *LocalExecutor, spec *model.CommandSpec) (string, error) {
	t.Helper()
	p, err := executor.Prepare(t.Context(), spec)
	if err != nil {
		return "", err
	}
	defer p.Reap()
	defer p.Close()
	if err := p.Exec(procfs.TimeSinceBoot() + await.Limit); err != nil {
		return "", err
	}
	out, err := io.ReadAll(p)
	if err != nil {
		t.Error(err)
	}
	p.Wait()
	if status := p.Reap(); status != 0 {
		return string(out), fmt.Errorf("wait status %#x, output %q", status, out)
	}
	return string(out), nil
}

// mustRun is like runAndReadOutput, but fails the test on an error.
func mustRun(t *testing.T, executor *LocalExecutor, spec *model.CommandSpec) string {
	t.Helper()
	out, err := runAndReadOutput(t, executor, spec)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestCommandEnvironment(t *testing.T) {
	t.Setenv("SP_CRASHPOINT", "x")
	t.Setenv("FROM_WRAPPER", "inherited")
	t.Setenv("OVERRIDDEN", "old")
	spec := newSpec("env")
	spec.Env = map[string]string{"OVERRIDDEN": "new", "MULTI": "a b", "SP_JOB_NAME": "mine"}
	env := strings.Split(mustRun(t, newTestExecutor(), spec), "\n")
	for _, want := range []string{
		"SP_JOB_INSTANCE=job_1", "SP_JOB_INSTANCE_NAME=job_1", "SP_MACHINE_ID=m1", "PYTHONUNBUFFERED=1",
		"FROM_WRAPPER=inherited", "OVERRIDDEN=new", "MULTI=a b", "SP_JOB_NAME=mine",
	} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is missing from the environment", want)
		}
	}
	for _, entry := range env {
		if strings.HasPrefix(entry, "SP_CRASHPOINT=") {
			t.Errorf("the command's environment contains %s", entry)
		}
	}
}

// Paths and environment variables need not be valid UTF-8.
func TestCommandEnvironmentPreservesNonUTF8(t *testing.T) {
	home := filepath.Join(t.TempDir(), "caf\xe9")
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	t.Setenv("NAME", "\xff\xfe")
	out := mustRun(t, newTestExecutor(), newSpec(`printf '%s\n%s' "$NAME" "$(readlink /proc/self/cwd)"`))
	if want := "\xff\xfe\n" + home; out != want {
		t.Errorf("got %q, want %q", out, want)
	}
}

func TestCommandWorkingDirectory(t *testing.T) {
	spec := newSpec("pwd")
	spec.Cwd = "/usr"
	if out := mustRun(t, newTestExecutor(), spec); out != "/usr\n" {
		t.Errorf("pwd = %q, want /usr", out)
	}
	t.Setenv("HOME", "/var")
	if out := mustRun(t, newTestExecutor(), newSpec("pwd")); out != "/var\n" {
		t.Errorf("no cwd: %q, want the home directory", out)
	}
	t.Setenv("HOME", "/no/such/home")
	if out := mustRun(t, newTestExecutor(), newSpec("pwd")); out != "/\n" {
		t.Errorf("no cwd and no home: %q, want /", out)
	}
}

// A minion that systemd started has no HOME, so its wrappers have none either. Commands must still run in the account's
// home directory, as they do under cron.
func TestCommandDefaultsToAccountHome(t *testing.T) {
	current, err := user.Current()
	if err != nil || unix.Access(current.HomeDir, unix.X_OK) != nil {
		testenv.SkipOrFail(t, "an account with a home directory")
	}
	executor := newTestExecutor()
	executor.Env = []string{"PATH=" + os.Getenv("PATH")}
	out := mustRun(t, executor, newSpec(`[ . -ef "$HOME" ] && echo "$HOME"`))
	if want := current.HomeDir + "\n"; out != want {
		t.Errorf("directory and HOME are %q, want %q", out, want)
	}
}

func TestCommandRunsAsUser(t *testing.T) {
	testenv.RequireRoot(t)
	spec := newSpec(`id -u; id -g; id -G; echo $HOME $USER $LOGNAME $SHELL; ` +
		`grep -E '^(CapEff|Groups)' /proc/self/status | tr -d '\t '`)
	spec.User = "nobody"
	ownGroups, err := os.Getgroups()
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setgroups([]int{0, 4}); err != nil { // groups that the command must not keep
		t.Fatal(err)
	}
	defer syscall.Setgroups(ownGroups)
	nobody, err := user.Lookup("nobody")
	if err != nil {
		testenv.SkipOrFail(t, "the user nobody")
	}
	out := mustRun(t, newTestExecutor(), spec)
	lines := strings.Split(out, "\n")
	if lines[0] != nobody.Uid || lines[1] != nobody.Gid || lines[2] != nobody.Gid {
		t.Errorf("ids are %v, want those of %+v and no group of root", lines[:3], nobody)
	}
	fields := strings.Fields(lines[3])
	if len(fields) != 4 || fields[0] != nobody.HomeDir || fields[1] != "nobody" || fields[2] != "nobody" {
		t.Errorf("HOME USER LOGNAME SHELL = %q, want those of user nobody", lines[3])
	}
	if !slices.Contains(lines, "CapEff:0000000000000000") {
		t.Errorf("the command kept capabilities: %v", lines)
	}
}

func TestCommandGetsOriginalOOMScore(t *testing.T) {
	testenv.RequireSystemTier(t)
	before, err := os.ReadFile(oomScorePath)
	if err != nil {
		t.Fatal(err)
	}
	score := strings.TrimSpace(string(before))
	want := "977" // lowering a score needs a privilege
	executor := newTestExecutor()
	executor.oomScore = want
	out := mustRun(t, executor, newSpec("cat "+oomScorePath))
	if got := strings.TrimSpace(out); got != want {
		t.Errorf("the command's score is %s, want %s (ours is %s)", got, want, score)
	}
}

// "make test-kernel" checks the scores on a real kernel, where a wrapper can lower its own.
func TestSuccessorFindsScoreOfMinion(t *testing.T) {
	tests := []struct {
		name, own, passedOn string
		isSuccessor         bool
		want                string
	}{
		{"first wrapper", "100", "", false, "100"},
		{"first wrapper of a protected minion", "-900", "", false, "-900"},
		{"successor", "-900", "100", true, "100"},
		{"successor of an old wrapper", "-900", "", true, "0"},
		{"successor of a wrapper that couldn't lower its score", "100", "", true, "100"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv(oomScoreEnv, test.passedOn)

			if got := findMinionOOMScore(test.own, test.isSuccessor); got != test.want {
				t.Errorf("score = %s, want %s", got, test.want)
			}
		})
	}
}

// The signals that the wrapper handles must still be able to end a command. Signals that the test's caller ignores,
// such as SIGHUP under nohup, are inherited as usual.
func TestCommandDoesNotIgnoreSignals(t *testing.T) {
	testenv.RequireSystemTier(t)
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "SigIgn:")
	line, _, _ := strings.Cut(rest, "\n")
	inherited, err := strconv.ParseUint(strings.TrimSpace(line), 16, 64)
	if err != nil {
		t.Fatal(err)
	}
	out := mustRun(t, newTestExecutor(), newSpec("grep ^SigIgn /proc/self/status; grep ^SigBlk /proc/self/status"))
	for line := range strings.Lines(out) {
		name, mask, _ := strings.Cut(strings.TrimSpace(line), ":")
		signals, err := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
		if err != nil || signals&^inherited != 0 {
			t.Errorf("%s = %s, want only signals inherited from the test process", name, mask)
		}
	}
}

func TestExecFailsIfChildDied(t *testing.T) {
	executor := newTestExecutor()
	p, err := executor.Prepare(t.Context(), newSpec("sleep 100"))
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	p.SignalAll(9)
	p.Wait()
	if err := p.Exec(procfs.TimeSinceBoot() + model.MaxExecWithin); err == nil {
		t.Error("Exec succeeded although the child is dead")
	}
	p.Reap()
}

// Only the child's status pipe determines whether the command was executed. The process's name and later behavior don't
// matter.
func TestExecInterpretsChildStatus(t *testing.T) {
	for _, tt := range []struct{ name, status, want string }{
		{"ready, and no more", `\0`, ""},
		{"ready, and then too late", `\0too late`, ErrTooLate.Error()},
		{"ready, and then refused by the kernel", `\0execute: denied`, "execute: denied"},
		{"no directory", "change directory", "change directory"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			executor := &LocalExecutor{
				ChildCommand: []string{"/bin/sh", "sh", "-c", "cat <&3 >&2; printf '" + tt.status + "' >&4"},
			}
			p, err := executor.Prepare(t.Context(), newSpec("true"))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Reap()
			defer p.Close()
			got := ""
			if err := p.Exec(procfs.TimeSinceBoot() + model.MaxExecWithin); err != nil {
				got = err.Error()
			}
			if got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}

func TestExecSaysWhyChildDied(t *testing.T) {
	tests := []struct{ name, script, want string }{
		{"crash", "echo fatal error: out of memory; echo stack; exit 2", "exit code 2: fatal error: out of memory"},
		{"signal", "kill -9 $$", "killed"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			executor := &LocalExecutor{ChildCommand: []string{"/bin/sh", "sh", "-c", "read -r _ <&3; " + test.script}}
			p, err := executor.Prepare(t.Context(), newSpec("true"))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Reap()
			defer p.Close()

			err = p.Exec(procfs.TimeSinceBoot() + model.MaxExecWithin)

			if want := "child process died before executing the command: " + test.want; fmt.Sprint(err) != want {
				t.Errorf("got %q, want %q", err, want)
			}
		})
	}
}

func BenchmarkExec(b *testing.B) {
	executor := newTestExecutor()
	for b.Loop() {
		p, err := executor.Prepare(b.Context(), newSpec("exit 0"))
		if err != nil {
			b.Fatal(err)
		}
		if err := p.Exec(procfs.TimeSinceBoot() + model.MaxExecWithin); err != nil {
			b.Fatal(fmt.Errorf("exec: %w", err))
		}
		p.Wait()
		p.Reap()
		p.Close()
	}
}
