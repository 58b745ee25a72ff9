package wrapper

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/testenv"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
)

// executionResult collects the events and output of an execution.
type executionResult struct {
	declined, started, softTimeout, ended *event
	out                                   bytes.Buffer
	totalBytes                            int
}

// executionHarness runs one execution without a session, usually with real processes.
type executionHarness struct {
	execution *execution
	stateDir  string
	result    chan *executionResult
	started   chan struct{}
}

// slowHostTimeout is how long a loaded host may take for work that normally takes a second. Exact timing is tested with
// fake processes.
const slowHostTimeout = 25 * time.Second

func newSpec(command string) *saltpeter.Spec {
	return &saltpeter.Spec{
		Run:             "job_1",
		Job:             "job",
		Machine:         "m1",
		Command:         command,
		KillGrace:       500 * time.Millisecond,
		WaitForChildren: true,
	}
}

func newTestExecutor(extraArgs ...string) *processExecutor {
	return &processExecutor{
		childCommand: append([]string{"/proc/self/exe", "sp_wrapper", modeChild}, extraArgs...), env: os.Environ(),
	}
}

// startTestExecution starts an execution in the background. It keeps about the first MiB of output, and only counts the
// rest.
func startTestExecution(t *testing.T, spec *saltpeter.Spec, executor Executor) *executionHarness {
	t.Helper()
	stateDir := t.TempDir()
	events, chunks := make(chan event), make(chan chunk)
	h := &executionHarness{stateDir: stateDir, result: make(chan *executionResult, 1), started: make(chan struct{})}
	h.execution = &execution{
		target:   &target{},
		spec:     spec,
		deadline: procfs.BootTime() + saltpeter.MaxExecWithin,
		journal:  runfiles.NewFileJournal(stateDir, procfs.BootID()),
		executor: executor,
		events:   events,
		chunks:   chunks,
		kills:    make(chan time.Duration, 1),
		entry:    Entry{Run: spec.Run, RunNum: 1, Job: spec.Job, BootID: procfs.BootID()},
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); h.execution.run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	go func() {
		result := new(executionResult)
		for result.declined == nil && result.ended == nil {
			select {
			case ev := <-events:
				result.recordEvent(ev, h)
			case c := <-chunks:
				result.totalBytes += len(c.data)
				if result.out.Len() < 1<<20 {
					result.out.Write(c.data)
				}
				c.recycle <- c.data[:cap(c.data)]
			}
		}
		h.result <- result
	}()
	return h
}

func (r *executionResult) recordEvent(ev event, h *executionHarness) {
	switch ev.kind {
	case eventDeclined:
		r.declined = &ev
	case eventStarted:
		r.started = &ev
		close(h.started)
	case eventSoftTimeout:
		r.softTimeout = &ev
	case eventEnded:
		r.ended = &ev
	}
}

func (h *executionHarness) wait(t *testing.T) *executionResult {
	t.Helper()
	select {
	case result := <-h.result:
		return result
	case <-time.After(30 * time.Second):
		t.Fatal("the execution does not end")
		return nil
	}
}

func runTestExecution(t *testing.T, spec *saltpeter.Spec) *executionResult {
	t.Helper()
	return startTestExecution(t, spec, newTestExecutor()).wait(t)
}

// journalFiles returns the paths of the journal entries in a state directory.
func journalFiles(stateDir string) []string {
	files, _ := filepath.Glob(filepath.Join(stateDir, "journal", "*.json")) // fails only for a malformed pattern
	return files
}

func TestExecutionExitCodeAndOutput(t *testing.T) {
	tests := []struct {
		name, command string
		code, signal  int
		out           string
	}{
		{"success", "echo hello", 0, 0, "hello\n"},
		{"its own code", "exit 7", 7, 0, ""},
		{"killed by itself", "kill -9 $$", 137, 9, ""},
		{"terminated by itself", "kill -TERM $$", 143, 15, ""},
		{"not found", "/no/such/program 2>/dev/null", 127, 0, ""},
		{"stderr in order", "echo a; echo b >&2; echo c; echo d >&2", 0, 0, "a\nb\nc\nd\n"},
		{"any bytes", `printf '\377\000\r\n'`, 0, 0, "\xff\x00\r\n"},
		{"no input", "cat; readlink /proc/self/fd/0", 0, 0, "/dev/null\n"},
		{"children are waited for", "(sleep 0.3; echo late) & echo early", 0, 0, "early\nlate\n"},
		{"nothing else is open", "ls /proc/self/fd | tr '\\n' ' '", 0, 0, "0 1 2 3 "},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			result := runTestExecution(t, newSpec(tt.command))
			if result.ended == nil {
				t.Fatalf("declined: %+v", result.declined)
			}
			if result.ended.code != tt.code || result.ended.signal != tt.signal ||
				result.ended.cause != wire.CauseExit || result.out.String() != tt.out {
				t.Errorf("code %d signal %d cause %s output %q",
					result.ended.code, result.ended.signal, result.ended.cause, result.out.String())
			}
		})
	}
}

func TestExecutionUsesOwnSessionAndGroup(t *testing.T) {
	result := runTestExecution(t, newSpec(`echo $$ $(cut -d' ' -f5,6 /proc/$$/stat)`))
	fields := strings.Fields(result.out.String())
	if len(fields) != 3 || fields[0] != fields[1] || fields[1] != fields[2] ||
		fields[0] != strconv.Itoa(result.started.pid) {
		t.Errorf("pid, group and session are %v, the wrapper knows %d", fields, result.started.pid)
	}
}

func TestExecutionEnvironment(t *testing.T) {
	t.Setenv("SP_CRASHPOINT", "x")
	t.Setenv("FROM_WRAPPER", "inherited")
	t.Setenv("OVERRIDDEN", "old")
	spec := newSpec("env")
	spec.Env = map[string]string{"OVERRIDDEN": "new", "MULTI": "a b", "SP_JOB_NAME": "mine"}
	env := strings.Split(runTestExecution(t, spec).out.String(), "\n")
	for _, want := range []string{
		"SP_JOB_INSTANCE=job_1", "SP_JOB_INSTANCE_NAME=job_1", "SP_MACHINE_ID=m1", "PYTHONUNBUFFERED=1",
		"FROM_WRAPPER=inherited", "OVERRIDDEN=new", "MULTI=a b", "SP_JOB_NAME=mine",
	} {
		if !slices.Contains(env, want) {
			t.Errorf("%s is missing", want)
		}
	}
	for _, kv := range env {
		if strings.HasPrefix(kv, "SP_CRASHPOINT=") {
			t.Errorf("the command sees %s", kv)
		}
	}
}

// Paths and environment variables need not be valid UTF-8.
func TestExecutionPreservesNonUTF8Environment(t *testing.T) {
	home := filepath.Join(t.TempDir(), "caf\xe9")
	if err := os.Mkdir(home, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	t.Setenv("NAME", "\xff\xfe")
	result := runTestExecution(t, newSpec(`printf '%s\n%s' "$NAME" "$(readlink /proc/self/cwd)"`))
	if want := "\xff\xfe\n" + home; result.out.String() != want {
		t.Errorf("got %q, want %q", result.out.String(), want)
	}
}

func TestExecutionWorkingDirectory(t *testing.T) {
	spec := newSpec("pwd")
	spec.Cwd = "/usr"
	if result := runTestExecution(t, spec); result.out.String() != "/usr\n" {
		t.Errorf("cwd /usr: %q", result.out.String())
	}
	t.Setenv("HOME", "/var")
	if result := runTestExecution(t, newSpec("pwd")); result.out.String() != "/var\n" {
		t.Errorf("no cwd: %q, want the home directory", result.out.String())
	}
	t.Setenv("HOME", "/no/such/home")
	if result := runTestExecution(t, newSpec("pwd")); result.out.String() != "/\n" {
		t.Errorf("no cwd and no home: %q, want /", result.out.String())
	}
}

// A minion that systemd started has no HOME, so its wrappers have none either. Commands must still run in the account's
// home directory, as they do under cron.
func TestExecutionDefaultsToAccountHome(t *testing.T) {
	current, err := user.Current()
	if err != nil {
		t.Skip(err)
	}
	executor := newTestExecutor()
	executor.env = []string{"PATH=" + os.Getenv("PATH")}
	result := startTestExecution(t, newSpec("pwd; echo $HOME"), executor).wait(t)
	if want := current.HomeDir + "\n" + current.HomeDir + "\n"; result.out.String() != want {
		t.Errorf("directory and HOME are %q, want %q", result.out.String(), want)
	}
}

func TestExecutionSwitchesUser(t *testing.T) {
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
		testenv.Missing(t, "the user nobody")
	}
	result := runTestExecution(t, spec)
	if result.ended == nil {
		t.Fatalf("declined: %s", result.declined.text)
	}
	lines := strings.Split(result.out.String(), "\n")
	if lines[0] != nobody.Uid || lines[1] != nobody.Gid || lines[2] != nobody.Gid {
		t.Errorf("ids are %v, want those of %+v and no group of root", lines[:3], nobody)
	}
	fields := strings.Fields(lines[3])
	if len(fields) != 4 || fields[0] != nobody.HomeDir || fields[1] != "nobody" || fields[2] != "nobody" {
		t.Errorf("HOME USER LOGNAME SHELL are %q", lines[3])
	}
	if !slices.Contains(lines, "CapEff:0000000000000000") {
		t.Errorf("the command kept capabilities: %v", lines)
	}
}

func TestExecutionDeclinesInvalidSpec(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "ran")
	command := "touch " + marker
	tests := []struct {
		name string
		spec func(*saltpeter.Spec)
		want string
	}{
		{"no such directory", func(s *saltpeter.Spec) { s.Cwd = "/no/such/dir" }, "no such file or directory"},
		{"directory is a file", func(s *saltpeter.Spec) { s.Cwd = "/etc/passwd" }, "not a directory"},
		{"no such user", func(s *saltpeter.Spec) { s.User = "nobody-of-that-name" }, "unknown user"},
		{"malformed user", func(s *saltpeter.Spec) { s.User = "a:b" }, "malformed"},
		{"too long a command", func(s *saltpeter.Spec) { s.Command += strings.Repeat(" ", 300<<10) },
			"argument list too long"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			spec := newSpec(command)
			tt.spec(spec)
			h := startTestExecution(t, spec, newTestExecutor())
			result := h.wait(t)
			if result.declined == nil || result.declined.code != codeNotStarted ||
				!strings.Contains(result.declined.text, tt.want) {
				t.Fatalf("got %+v, want declined with %q", result.declined, tt.want)
			}
			if _, err := os.Stat(marker); err == nil {
				t.Error("the command ran")
			}
			if left := journalFiles(h.stateDir); len(left) > 0 {
				t.Errorf("the journal keeps %v", left)
			}
		})
	}
}

// The child checks the deadline just before the exec, so no command starts late even if the wrapper or the child was
// paused.
func TestExecutionDeclinesAfterDeadline(t *testing.T) {
	for _, tt := range []struct {
		clockSkew time.Duration
		late      bool
	}{{19 * time.Second, false}, {21 * time.Second, true}} {
		marker := filepath.Join(t.TempDir(), "ran")
		executor := newTestExecutor(strconv.Itoa(int(tt.clockSkew.Milliseconds())))
		result := startTestExecution(t, newSpec("touch "+marker), executor).wait(t)
		_, err := os.Stat(marker)
		ran := err == nil
		if ran == tt.late || (result.declined != nil) != tt.late {
			t.Errorf("%v after the ask: ran %v, declined %+v", tt.clockSkew, ran, result.declined)
		}
		if tt.late && result.declined.text != ErrTooLate.Error() {
			t.Errorf("declined with %q", result.declined.text)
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
	if err := p.Exec(procfs.BootTime() + saltpeter.MaxExecWithin); err == nil {
		t.Error("a dead child is taken for a command")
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
		{"nothing", "", "child died before it became the command"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			executor := &processExecutor{
				childCommand: []string{"/bin/sh", "sh", "-c", "cat <&3 >&2; printf '" + tt.status + "' >&4"},
			}
			p, err := executor.Prepare(t.Context(), newSpec("true"))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Reap()
			defer p.Close()
			got := ""
			if err := p.Exec(procfs.BootTime() + saltpeter.MaxExecWithin); err != nil {
				got = err.Error()
			}
			if got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}
		})
	}
}

// A command that dies immediately must not be mistaken for a child that died before the exec.
func TestExecutionReportsImmediateDeathAsStarted(t *testing.T) {
	for range 20 {
		if result := runTestExecution(t, newSpec("kill -9 $$")); result.ended == nil || result.ended.signal != 9 {
			t.Fatalf("got %+v", result.declined)
		}
	}
}

func TestExecutionTimeoutAndKill(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, command string
		timeout       time.Duration
		cause         string
		code          int
		out           string
	}{
		{"timeout", "echo on; sleep 100", 300 * time.Millisecond, wire.CauseTimeout, 143, "on\n"},
		{"timeout of one that won't go", "trap '' TERM; echo on; sleep 100 & wait; wait", 300 * time.Millisecond,
			wire.CauseTimeout, 137, "on\n"},
		{"timeout of one that cleans up", "trap 'echo bye; exit 3' TERM; echo on; sleep 100 & wait",
			300 * time.Millisecond, wire.CauseTimeout, 3, "on\nbye\n"},
		{"timeout while children hold the output", "sleep 100 & echo on; exit 0", 300 * time.Millisecond,
			wire.CauseTimeout, 0, "on\n"},
		{"kill", "echo on; sleep 100", 0, wire.CauseKill, 143, "on\n"},
		{"kill of what timeout(1) runs", "timeout 100 sleep 100; echo done", 0, wire.CauseKill, 143, ""},
		{"kill of what timeout(1) runs in a pipe", "timeout 100 sleep 100 | cat", 0, wire.CauseKill, 143, ""},
		{"kill of a tree", "(trap '' TERM; sleep 100 & sleep 100 & wait; wait) & echo on; wait", 0, wire.CauseKill,
			143, "on\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			spec := newSpec(tt.command)
			spec.Timeout = tt.timeout
			h := startTestExecution(t, spec, newTestExecutor())
			<-h.started
			if tt.timeout == 0 {
				waitForCondition(t, "the command to run", func() bool { return h.execution.elapsedMS() > 200 })
				h.execution.kill(0)
			}
			result := h.wait(t)
			if result.ended.cause != tt.cause || result.ended.code != tt.code || result.out.String() != tt.out {
				t.Errorf("cause %s code %d output %q", result.ended.cause, result.ended.code, result.out.String())
			}
			if len(procfs.SessionGroups(result.started.pid)) > 0 {
				t.Error("something of it is left")
			}
			if d := time.Duration(result.ended.elapsedMS) * time.Millisecond; d > slowHostTimeout {
				t.Errorf("it took %v", d)
			}
		})
	}
}

// A command that is being terminated keeps its original grace period, even if kill requests arrive.
func TestKillKeepsGracePeriodOfTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		spec := newSpec("")
		spec.Timeout, spec.KillGrace = 10*time.Second, 20*time.Second
		ignoreSIGTERM := func(p *fakeProcess) int {
			for <-p.signals != syscall.SIGKILL {
			}
			return 137
		}
		h := startTestExecution(t, spec, &fakeExecutor{script: ignoreSIGTERM, boot: procfs.BootTime})
		<-h.started
		time.Sleep(25 * time.Second)
		h.execution.kill(0)
		time.Sleep(time.Second)
		h.execution.kill(time.Second)
		if result := h.wait(t); result.ended.cause != wire.CauseTimeout || result.ended.elapsedMS/1000 != 30 {
			t.Errorf("ended by %s after %d ms, want the timeout's end after 30 s",
				result.ended.cause, result.ended.elapsedMS)
		}
	})
}

// A child that left the session and holds the output pipe must not keep a terminated run open forever.
func TestTimeoutDoesNotWaitForEscapedChild(t *testing.T) {
	t.Parallel()
	spec := newSpec("setsid sleep 60 & echo $!; wait")
	spec.Timeout = 300 * time.Millisecond
	result := runTestExecution(t, spec)
	killEscapedChild(result.out.String())
	if result.ended.cause != wire.CauseTimeout || result.ended.elapsedMS > uint64(slowHostTimeout.Milliseconds()) {
		t.Errorf("cause %s after %d ms", result.ended.cause, result.ended.elapsedMS)
	}
}

// killEscapedChild kills a child that left the command's session, if the command printed its PID.
func killEscapedChild(output string) {
	if pid, err := strconv.Atoi(strings.TrimSpace(output)); err == nil {
		syscall.Kill(pid, syscall.SIGKILL)
	}
}

// A command that has exited while its child keeps the run open gets a different message than a command that runs too
// long.
func TestTimeoutDetectsOutputHeldOpen(t *testing.T) {
	t.Parallel()
	for command, heldOpen := range map[string]bool{
		"sleep 60 & echo on": true, "setsid sleep 60 & echo $!; exit 3": true,
		"sleep 60": false, "sleep 60 & wait": false,
	} {
		spec := newSpec(command)
		spec.Timeout = 300 * time.Millisecond
		result := runTestExecution(t, spec)
		killEscapedChild(result.out.String())
		text := describeTermination(*result.ended, spec.Timeout)
		if result.ended.cause != wire.CauseTimeout || result.ended.outputHeldOpen != heldOpen ||
			strings.Contains(text, "wait_for_children: false") != heldOpen ||
			!strings.HasPrefix(text, "Job exceeded timeout of 0.3 seconds") {
			t.Errorf("%s: cause %s, held %t: %s", command, result.ended.cause, result.ended.outputHeldOpen, text)
		}
	}
	if text := describeTermination(event{cause: wire.CauseKill}, 0); text != "" {
		t.Errorf("a kill says %q", text)
	}
	text := describeTermination(event{cause: wire.CauseKill, outputHeldOpen: true}, 0)
	if !strings.HasPrefix(text, "Job terminated by user request; the command itself had ended with code 0") {
		t.Errorf("a kill says %q", text)
	}
}

func TestExecutionWithoutWaitForChildren(t *testing.T) {
	spec := newSpec("sleep 60 & head -c 60000 /dev/zero")
	spec.WaitForChildren = false
	result := runTestExecution(t, spec)
	if result.ended.code != 0 || result.ended.elapsedMS > uint64(slowHostTimeout.Milliseconds()) {
		t.Errorf("code %d after %d ms", result.ended.code, result.ended.elapsedMS)
	}
	if result.totalBytes != 60000 {
		t.Errorf("%d bytes arrived, want all that lay in the pipe", result.totalBytes)
	}
	if len(procfs.SessionGroups(result.started.pid)) == 0 {
		t.Error("the child was ended too")
	}
	(&process{proc: &os.Process{Pid: result.started.pid}}).SignalAll(9)
}

func TestSoftTimeoutDoesNotKill(t *testing.T) {
	spec := newSpec("sleep 0.4")
	spec.SoftTimeout = 100 * time.Millisecond
	if result := runTestExecution(t, spec); result.softTimeout == nil || result.ended.code != 0 {
		t.Errorf("soft %+v, ended %+v", result.softTimeout, result.ended)
	}
}

func TestKillBeforeStart(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "ran")
	spec := newSpec("touch " + marker)
	executor := &gatedExecutor{Executor: newTestExecutor(), proceed: make(chan struct{})}
	h := startTestExecution(t, spec, executor)
	h.execution.kill(0)
	close(executor.proceed)
	result := h.wait(t)
	if result.declined == nil || result.declined.code != codeKilled || result.declined.cause != wire.CauseKill {
		t.Errorf("got %+v", result.declined)
	}
	if _, err := os.Stat(marker); err == nil {
		t.Error("the command ran")
	}
}

// gatedExecutor is an Executor whose Prepare blocks until proceed is closed.
type gatedExecutor struct {
	Executor
	proceed chan struct{}
}

func (e *gatedExecutor) Prepare(ctx context.Context, spec *saltpeter.Spec) (Process, error) {
	<-e.proceed
	return e.Executor.Prepare(ctx, spec)
}

func TestExecutionReadsLargeOutput(t *testing.T) {
	result := runTestExecution(t, newSpec("head -c 100000000 /dev/zero"))
	if result.totalBytes != 100000000 || result.ended.code != 0 {
		t.Errorf("%d bytes, code %d", result.totalBytes, result.ended.code)
	}
	t.Logf("100 MB in %d ms", result.ended.elapsedMS)
}

func TestExecutionRestoresOOMScore(t *testing.T) {
	before, err := os.ReadFile(oomScorePath)
	if err != nil {
		t.Skip(err)
	}
	score := strings.TrimSpace(string(before))
	want := "77"
	executor := newTestExecutor()
	executor.oomScore = want
	result := startTestExecution(t, newSpec("cat "+oomScorePath), executor).wait(t)
	if got := strings.TrimSpace(result.out.String()); got != want {
		t.Errorf("the command's score is %s, want %s (ours is %s)", got, want, score)
	}
}

// The signals that the wrapper handles must still be able to end a command. Signals that the test's caller ignores,
// such as SIGHUP under nohup, are inherited as usual.
func TestExecutionDoesNotIgnoreSignals(t *testing.T) {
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
	result := runTestExecution(t, newSpec("grep ^SigIgn /proc/self/status; grep ^SigBlk /proc/self/status"))
	for line := range strings.Lines(result.out.String()) {
		name, mask, _ := strings.Cut(strings.TrimSpace(line), ":")
		signals, err := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
		if err != nil || signals&^inherited != 0 {
			t.Errorf("%s is %s", name, mask)
		}
	}
}

// waitForCondition polls until condition returns true, and fails the test after 20 seconds.
func waitForCondition(t *testing.T, description string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !condition(); {
		if time.Now().After(deadline) {
			t.Fatal("waited in vain for " + description)
		}
		<-time.After(5 * time.Millisecond)
	}
}

func BenchmarkExec(b *testing.B) {
	executor := newTestExecutor()
	for b.Loop() {
		p, err := executor.Prepare(b.Context(), newSpec("exit 0"))
		if err != nil {
			b.Fatal(err)
		}
		if err := p.Exec(procfs.BootTime() + saltpeter.MaxExecWithin); err != nil {
			b.Fatal(fmt.Errorf("exec: %w", err))
		}
		p.Wait()
		p.Reap()
		p.Close()
	}
}
