package wrapper

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
	"github.com/syscollective/saltpeter/wrapper/internal/runfiles"
	"github.com/syscollective/saltpeter/wrapper/internal/spawn"
)

// executionResult collects the events and output of an execution.
type executionResult struct {
	declined, started, softTimeout, ended *sessionEvent
	out                                   bytes.Buffer
	totalBytes                            int
}

// executionHarness runs one execution without a session, usually with real processes.
type executionHarness struct {
	execution *commandRunner
	stateDir  string
	result    chan *executionResult
	started   chan struct{}

	hadSoftTimeout atomic.Bool
}

func newSpec(command string) *model.CommandSpec {
	return &model.CommandSpec{
		Run:             "job_1",
		Job:             "job",
		Machine:         "m1",
		Command:         command,
		KillGrace:       500 * time.Millisecond,
		WaitForChildren: true,
	}
}

func newTestExecutor(extraArgs ...string) *spawn.LocalExecutor {
	return &spawn.LocalExecutor{
		ChildCommand: append([]string{"/proc/self/exe", "sp_wrapper", modeChild}, extraArgs...),
		Env:          os.Environ(),
	}
}

// startTestExecution starts an execution in the background. It keeps about the first MiB of output, and only counts the
// rest.
func startTestExecution(t *testing.T, spec *model.CommandSpec, executor Executor) *executionHarness {
	t.Helper()
	stateDir := t.TempDir()
	events, chunks := make(chan sessionEvent), make(chan outputChunk)
	h := &executionHarness{stateDir: stateDir, result: make(chan *executionResult, 1), started: make(chan struct{})}
	h.execution = &commandRunner{
		localRun: &localRun{},
		spec:     spec,
		deadline: procfs.TimeSinceBoot() + await.Limit,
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

func (r *executionResult) recordEvent(ev sessionEvent, h *executionHarness) {
	switch ev.kind {
	case eventDeclined:
		r.declined = &ev
	case eventStarted:
		r.started = &ev
		close(h.started)
	case eventSoftTimeout:
		r.softTimeout = &ev
		h.hadSoftTimeout.Store(true)
	case eventEnded:
		r.ended = &ev
	}
}

func (h *executionHarness) wait(t *testing.T) *executionResult {
	t.Helper()
	return await.Receive(t, "the end of the execution", h.result)
}

func runTestExecution(t *testing.T, spec *model.CommandSpec) *executionResult {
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
				t.Fatalf("the execution was declined: %+v", result.declined)
			}
			if result.ended.code != tt.code || result.ended.signal != tt.signal ||
				result.ended.cause != wire.CauseExit || result.out.String() != tt.out {
				t.Errorf("got code %d, signal %d, cause %s, output %q, want the case's values and CauseExit",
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
		t.Errorf("PID, group and session = %v, want all to be %d", fields, result.started.pid)
	}
}

func TestExecutionDeclinesInvalidSpec(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "ran")
	command := "touch " + marker
	tests := []struct {
		name string
		spec func(*model.CommandSpec)
		want string
	}{
		{"no such directory", func(s *model.CommandSpec) { s.Cwd = "/no/such/dir" }, "no such file or directory"},
		{"directory is a file", func(s *model.CommandSpec) { s.Cwd = "/etc/passwd" }, "not a directory"},
		{"no such user", func(s *model.CommandSpec) { s.User = "nobody-of-that-name" }, "unknown user"},
		{"malformed user", func(s *model.CommandSpec) { s.User = "a:b" }, "malformed"},
		{"too long a command", func(s *model.CommandSpec) { s.Command += strings.Repeat(" ", 300<<10) },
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
				t.Errorf("journal files = %v, want none", left)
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
	}{{time.Second, false}, {await.Limit + time.Second, true}} { // the harness allows await.Limit
		marker := filepath.Join(t.TempDir(), "ran")
		executor := newTestExecutor(strconv.Itoa(int(tt.clockSkew.Milliseconds())))
		result := startTestExecution(t, newSpec("touch "+marker), executor).wait(t)
		_, err := os.Stat(marker)
		ran := err == nil
		if ran == tt.late || (result.declined != nil) != tt.late {
			t.Errorf("%v after the request: ran = %v, declined = %+v, want it declined only if late",
				tt.clockSkew, ran, result.declined)
		}
		if tt.late && result.declined.text != ErrTooLate.Error() {
			t.Errorf("declined with %q, want ErrTooLate", result.declined.text)
		}
	}
}

// A command that dies immediately must not be mistaken for a child that died before the exec.
func TestExecutionReportsImmediateDeathAsStarted(t *testing.T) {
	for range 20 {
		if result := runTestExecution(t, newSpec("kill -9 $$")); result.ended == nil || result.ended.signal != 9 {
			t.Fatalf("declined = %+v, want the command started and ended by signal 9", result.declined)
		}
	}
}

// readyExecutor starts commands whose Exec returns only once they have created the file "ready", and have exited if
// awaitsExit is set. A timeout then can't overtake them on a busy host.
type readyExecutor struct {
	dir        string
	awaitsExit bool
}

type readyProcess struct {
	Process
	readyExecutor
}

func (e readyExecutor) Prepare(ctx context.Context, spec *model.CommandSpec) (Process, error) {
	spec.Cwd = e.dir
	proc, err := newTestExecutor().Prepare(ctx, spec)
	return readyProcess{proc, e}, err
}

func (p readyProcess) Exec(deadline time.Duration) error {
	if err := p.Process.Exec(deadline); err != nil {
		return err
	}
	if p.awaitsExit {
		p.Wait()
	}
	for ; ; time.Sleep(5 * time.Millisecond) {
		if _, err := os.Stat(p.dir + "/ready"); err == nil || procfs.TimeSinceBoot() > deadline {
			return err
		}
	}
}

func TestExecutionTimeoutAndKill(t *testing.T) {
	t.Parallel()
	const work = "sh -c 'echo on; : >ready; exec sleep 600'"
	tests := []struct {
		name, command string
		grace         time.Duration
		cause         string
		code          int
		out           string
	}{
		{"timeout", work, time.Hour, wire.CauseTimeout, 143, "on\n"},
		{"timeout of one that won't go", "trap '' TERM; " + work + " & wait; wait", time.Millisecond,
			wire.CauseTimeout, 137, "on\n"},
		{"timeout of one that cleans up", "trap 'echo bye; exit 3' TERM; " + work + " & wait", time.Hour,
			wire.CauseTimeout, 3, "on\nbye\n"},
		{"timeout while children hold the output", work + " & exit 0", time.Hour, wire.CauseTimeout, 0, "on\n"},
		{"kill", work, time.Hour, wire.CauseKill, 143, "on\n"},
		{"kill of what timeout(1) runs", "timeout 600 " + work + "; echo done", time.Hour, wire.CauseKill, 143, "on\n"},
		{"kill of what timeout(1) runs in a pipe", "timeout 600 " + work + " >&2 | cat", time.Hour,
			wire.CauseKill, 143, "on\n"},
		{"kill of a tree", "(trap '' TERM; sleep 600 & " + work + " & wait; wait) & wait", time.Second,
			wire.CauseKill, 143, "on\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			spec := newSpec(tt.command)
			spec.KillGrace = tt.grace
			if tt.cause == wire.CauseTimeout {
				spec.Timeout = time.Millisecond
			}
			h := startTestExecution(t, spec, readyExecutor{dir: t.TempDir(), awaitsExit: tt.code == 0})
			<-h.started

			if tt.cause == wire.CauseKill {
				h.execution.kill(0)
			}
			result := h.wait(t)
			if result.ended.cause != tt.cause || result.ended.code != tt.code || result.out.String() != tt.out {
				t.Errorf("got cause %s, code %d, output %q, want the case's values",
					result.ended.cause, result.ended.code, result.out.String())
			}
			// The wrapper waits only for seconds after a SIGKILL. A process that got none outlasts this wait.
			await.True(t, "an empty session", func() bool { return !sessionHasProcesses(result.started.pid) })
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
		h := startTestExecution(t, spec, &fakeExecutor{script: ignoreSIGTERM, boot: procfs.TimeSinceBoot})
		<-h.started
		time.Sleep(25 * time.Second)
		h.execution.kill(0)
		time.Sleep(time.Second)
		h.execution.kill(time.Second)
		if result := h.wait(t); result.ended.cause != wire.CauseTimeout || result.ended.elapsedMS/1000 != 30 {
			t.Errorf("ended by %s after %d ms, want a timeout after 30s",
				result.ended.cause, result.ended.elapsedMS)
		}
	})
}

func sessionHasProcesses(session int) bool {
	for _, stat := range procfs.ProcessesStartedSince(0) {
		if stat.Session == session {
			return true
		}
	}
	return false
}

// A command that has exited while its child keeps the run open gets a different message than a command that runs too
// long.
func TestTimeoutDetectsOutputHeldOpen(t *testing.T) {
	t.Parallel()
	for command, heldOpen := range map[string]bool{
		"sleep 600 & echo on": true, "setsid sh -c 'while echo; do sleep 0.7; done' & exit 3": true,
		"sleep 600": false, "sleep 600 & wait": false,
	} {
		const timeout = 300 * time.Millisecond
		var result *executionResult
		// A wrapper that stalls for the whole timeout may see it before the command's exit, so try again then.
		await.True(t, "a timeout after the exit of "+command, func() bool {
			spec := newSpec(": >ready; " + command)
			spec.Timeout = timeout
			result = startTestExecution(t, spec, readyExecutor{dir: t.TempDir(), awaitsExit: heldOpen}).wait(t)
			return !heldOpen || result.ended.outputHeldOpen
		})

		text := describeTermination(*result.ended, timeout)
		if result.ended.cause != wire.CauseTimeout || result.ended.outputHeldOpen != heldOpen ||
			strings.Contains(text, "wait_for_children: false") != heldOpen ||
			!strings.HasPrefix(text, "Job exceeded timeout of 0.3 seconds") {
			t.Errorf("%s: cause %s, held open %t, text %s, want a timeout, with a hint only if held open",
				command, result.ended.cause, result.ended.outputHeldOpen, text)
		}
	}
	if text := describeTermination(sessionEvent{cause: wire.CauseKill}, 0); text != "" {
		t.Errorf("text for a plain kill = %q, want none", text)
	}
	text := describeTermination(sessionEvent{cause: wire.CauseKill, outputHeldOpen: true}, 0)
	if !strings.HasPrefix(text, "Job terminated by user request; the command itself had ended with code 0") {
		t.Errorf("text for a kill with output held open = %q, want the command's exit code", text)
	}
}

func TestExecutionWithoutWaitForChildren(t *testing.T) {
	spec := newSpec("sleep 600 & head -c 60000 /dev/zero")
	spec.WaitForChildren = false
	result := runTestExecution(t, spec)
	if result.ended.code != 0 {
		t.Errorf("code %d, want 0", result.ended.code)
	}
	if result.totalBytes != 60000 {
		t.Errorf("received %d bytes, want all 60000 buffered in the pipe", result.totalBytes)
	}
	if !sessionHasProcesses(result.started.pid) {
		t.Error("the child was killed, want it left running")
	}
	_ = syscall.Kill(-result.started.pid, syscall.SIGKILL)
}

func TestSoftTimeoutDoesNotKill(t *testing.T) {
	spec := newSpec("until [ -e done ]; do sleep 0.01; done")
	spec.Cwd = t.TempDir()
	spec.SoftTimeout = time.Millisecond
	h := startTestExecution(t, spec, newTestExecutor())

	await.True(t, "the soft timeout", h.hadSoftTimeout.Load)
	if err := os.WriteFile(spec.Cwd+"/done", nil, 0o600); err != nil {
		t.Fatal(err)
	}

	if result := h.wait(t); result.softTimeout == nil || result.ended.code != 0 {
		t.Errorf("soft timeout = %+v, ended = %+v, want a soft timeout and code 0", result.softTimeout, result.ended)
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
		t.Errorf("declined = %+v, want codeKilled with CauseKill", result.declined)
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

func (e *gatedExecutor) Prepare(ctx context.Context, spec *model.CommandSpec) (Process, error) {
	<-e.proceed
	return e.Executor.Prepare(ctx, spec)
}

func TestExecutionReadsLargeOutput(t *testing.T) {
	result := runTestExecution(t, newSpec("head -c 100000000 /dev/zero"))
	if result.totalBytes != 100000000 || result.ended.code != 0 {
		t.Errorf("got %d bytes and code %d, want 100000000 and 0", result.totalBytes, result.ended.code)
	}
	t.Logf("100 MB in %d ms", result.ended.elapsedMS)
}

func TestExecutionReportsExceededLimit(t *testing.T) {
	for name, tt := range map[string]struct {
		command string
		value   int64
	}{
		"cpu":   {"(while :; do :; done); exit $?", 1},
		"fsize": {"echo text > file", 0},
	} {
		spec := newSpec(tt.command)
		spec.Cwd, spec.Limits = t.TempDir(), model.Limits{name: tt.value, "core": 0}
		if r := runTestExecution(t, spec); r.ended == nil || !strings.HasSuffix(r.ended.text, "(limits: "+name+")") {
			t.Errorf("%s: ended = %+v, declined = %+v, want the end text to name the limit", name, r.ended, r.declined)
		}
	}
}

func TestKillInterruptsSecretLookup(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	binDir := t.TempDir()
	script := "#!/bin/sh\nsleep 600 >" + pipe + " & wait\n"
	if err := os.WriteFile(filepath.Join(binDir, "salt-call"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", binDir+":"+os.Getenv("PATH"))
	spec := newSpec("true")
	spec.Secrets = map[string]model.Secret{"A": {Pillar: "a"}}
	h := startTestExecution(t, spec, newTestExecutor())
	fromChild, err := os.Open(pipe) // returns once salt-call's child runs
	if err != nil {
		t.Fatal(err)
	}
	defer fromChild.Close()
	h.execution.kill(0)
	if r := h.wait(t); r.declined == nil || r.declined.code != codeKilled || r.declined.cause != wire.CauseKill {
		t.Errorf("declined = %+v, want codeKilled with CauseKill", r.declined)
	}
	if _, err := io.ReadAll(fromChild); err != nil { // returns once that child has ended
		t.Error(err)
	}
}
