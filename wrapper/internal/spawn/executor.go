package spawn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/user"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// Executor starts the processes that run commands.
type Executor interface {
	// Prepare starts a process that runs the spec's command only after [Process.Exec] is called. An error means that
	// nothing was started. ctx applies to this call only, not to the process.
	Prepare(ctx context.Context, spec *saltpeter.CommandSpec) (Process, error)
}

// Process is a command's process. Until Exec is called, it waits and does not run the command.
type Process interface {
	PID() int
	// Start returns the process's start time, in clock ticks since boot. Exec does not change it.
	Start() uint64
	// Exec lets the process run the command, unless CLOCK_BOOTTIME is past deadline by then. It returns nil if and only
	// if the command was executed. Otherwise it returns ErrTooLate, or an error about the directory, user or shell.
	// Exec may hang on a dead file system.
	Exec(deadline time.Duration) error
	// Read reads the command's output. It returns io.EOF once all writers have closed the pipe.
	Read(p []byte) (int, error)
	// ReadRest reads output that is already in the pipe, and returns io.EOF if there is none. It is called after
	// StopReading has interrupted Read.
	ReadRest(p []byte) (int, error)
	// StopReading interrupts Read.
	StopReading()
	// Wait blocks until the process itself has exited. Its PID, which is also its session ID, stays reserved until
	// Reap.
	Wait()
	// SignalAll sends sig to the command and all processes that it started, except those that left its session.
	SignalAll(sig syscall.Signal)
	// AnyAlive reports whether any process in the command's session is still running.
	AnyAlive() bool
	// Reap releases the PID and returns the exit status. It must be called after Wait.
	Reap() syscall.WaitStatus
	// Close closes the pipes. A process that is still waiting for Exec exits.
	Close()
}

// ErrTooLate is returned by [Process.Exec] when too much time has passed since the wrapper requested permission to
// start the command.
var ErrTooLate = errors.New("the grant expired before the command could start")

// execParams describes how to execute a command. A child receives it as JSON on its control pipe.
type execParams struct {
	Argv     base64Strings `json:"argv"`
	Env      base64Strings `json:"env"`
	Dirs     base64Strings `json:"dirs"` // the first one that can be entered is used
	User     *userAccount  `json:"user,omitempty"`
	OOMScore string        `json:"oom,omitempty"` // the oom_score_adj to restore
	Limits   []rlimit      `json:"limits,omitempty"`
	Deadline time.Duration `json:"deadline"` // latest CLOCK_BOOTTIME for the exec
}

// base64Strings is a list of strings that survives JSON encoding byte for byte. Paths and environment variables need
// not be valid UTF-8.
type base64Strings []string

// MarshalJSON encodes the strings as an array of base64 values.
func (s base64Strings) MarshalJSON() ([]byte, error) {
	out := make([][]byte, len(s))
	for i := range s {
		out[i] = []byte(s[i])
	}
	return json.Marshal(out)
}

// UnmarshalJSON decodes the output of MarshalJSON.
func (s *base64Strings) UnmarshalJSON(b []byte) error {
	var in [][]byte
	if err := json.Unmarshal(b, &in); err != nil {
		return err
	}
	*s = make(base64Strings, len(in))
	for i := range in {
		(*s)[i] = string(in[i])
	}
	return nil
}

// LocalExecutor is the Executor that runs commands as processes on this machine.
type LocalExecutor struct {
	// ChildCommand is the path and argv of a program that calls ChildProcessMain. It is used when a command can't be
	// suspended with ptrace.
	ChildCommand []string
	// Env is the environment that commands inherit.
	Env []string

	usePtrace     bool   // suspend commands with ptrace where possible
	oomScore      string // the oom_score_adj for commands
	saltConfigDir string // the minion's configuration directory; empty for Salt's default
	// unitReady, if not nil, is closed when the wrapper has finished moving to its own systemd unit. Prepare waits for
	// that, so that commands belong to the unit too.
	unitReady <-chan struct{}
}

// NewLocalExecutor returns the executor for a detached wrapper. It must be called only once, because it also lowers the
// OOM score of the calling process and starts moving that process to its own systemd unit.
//
// launchID becomes part of the unit's name. saltKeyPath is the path of the minion's private key, or "". It is used to
// locate Salt's configuration.
func NewLocalExecutor(ctx context.Context, launchID, saltKeyPath string, log *slog.Logger) *LocalExecutor {
	return &LocalExecutor{
		ChildCommand:  selfReexecCommand(),
		Env:           withUTF8Locale(os.Environ()),
		usePtrace:     true,
		oomScore:      lowerOOMScore(),
		unitReady:     moveToOwnSystemdUnit(ctx, launchID, log),
		saltConfigDir: saltConfigDirForKey(saltKeyPath),
	}
}

// selfReexecCommand returns the command that starts the running binary again, in ChildMode. The first element is the
// path to execute, and the rest is the argv. The path works even if the binary has been replaced on disk.
func selfReexecCommand() []string { return []string{"/proc/self/exe", "sp_wrapper", ChildMode} }

// Prepare implements Executor.
func (e *LocalExecutor) Prepare(ctx context.Context, spec *saltpeter.CommandSpec) (Process, error) {
	if e.unitReady != nil {
		select {
		case <-e.unitReady:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	acct, err := lookupAccount(ctx, spec.User)
	if err != nil {
		return nil, err
	}
	prepareCtx, cancel := context.WithTimeout(ctx, spec.StartTimeout())
	defer cancel()
	secrets, err := readSecrets(prepareCtx, spec.Secrets, e.saltConfigDir)
	if err != nil {
		return nil, err
	}
	params := execParams{
		Argv:     []string{"/bin/sh", "-c", cmp.Or(spec.Script, spec.Command)},
		Env:      commandEnv(e.Env, spec, acct),
		Dirs:     []string{spec.Cwd},
		User:     acct,
		OOMScore: e.oomScore,
	}
	if spec.Function != "" {
		params.Argv = saltFunctionArgv(spec.Function, e.saltConfigDir, secrets)
	}
	for name, value := range secrets {
		params.Env = append(params.Env, name+"="+value)
	}
	if params.Limits, err = rlimitsFromJobLimits(spec.Limits); err != nil {
		return nil, err
	}
	if spec.Cwd == "" {
		params.Dirs = []string{cmp.Or(envValue(params.Env, "HOME"), "/"), "/"}
	}
	p, err := e.startProcess(params)
	if err != nil {
		return nil, err
	}
	if err := applyCgroupLimits(prepareCtx, p.PID(), spec); err != nil {
		p.Close()
		p.Wait()
		p.Reap()
		return nil, err
	}
	return maskSecrets(p, secrets), nil
}

// startProcess starts the process that will run the command, and keeps it waiting until Exec is called. It first tries
// to start the command itself, stopped by ptrace. If that fails, it starts a copy of the wrapper that executes the
// command later.
func (e *LocalExecutor) startProcess(params execParams) (Process, error) {
	if e.usePtrace {
		if p, err := e.startSuspended(params); err == nil {
			return p, nil
		}
	}
	// The child also reports exactly what is wrong with the user, directory or limits.
	return e.startExecHelperProcess(params)
}

// startExecHelperProcess starts a copy of the wrapper that waits to execute the command. The child reads its
// execParams from file descriptor 3, and writes its status to file descriptor 4.
func (e *LocalExecutor) startExecHelperProcess(params execParams) (Process, error) {
	p := &localProcess{params: params}
	var childFiles [4]*os.File // stdin, output, control, status
	defer func() {
		for _, f := range childFiles {
			f.Close() // safe on a nil file
		}
	}()
	var errs [4]error
	childFiles[0], errs[0] = os.Open(os.DevNull)
	p.out, childFiles[1], errs[1] = newOutputPipe()
	childFiles[2], p.control, errs[2] = os.Pipe()
	p.status, childFiles[3], errs[3] = os.Pipe()
	if err := errors.Join(errs[:]...); err != nil {
		p.Close()
		return nil, fmt.Errorf("make pipes: %w", err)
	}
	proc, startErr := os.StartProcess(e.ChildCommand[0], e.ChildCommand[1:], &os.ProcAttr{
		Dir:   "/",
		Env:   []string{},
		Files: []*os.File{childFiles[0], childFiles[1], childFiles[1], childFiles[2], childFiles[3]},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if startErr != nil {
		p.Close()
		return nil, fmt.Errorf("start child: %w", startErr)
	}
	p.proc = proc
	stat, statErr := procfs.ReadStat(proc.Pid)
	if statErr != nil {
		p.Close()
		p.Reap()
		return nil, fmt.Errorf("read child's start time: %w", statErr)
	}
	p.startTime = stat.StartTime
	return p, nil
}

// newOutputPipe returns a pipe for a command's output.
//
// The pipe is world-writable, so that a command can open /dev/stderr as any user. Opening /dev/stderr reopens the pipe,
// and the kernel then checks its permissions. The mode is safe, because only processes that inherit the pipe can reach
// it.
func newOutputPipe() (reader, writer *os.File, err error) {
	if reader, writer, err = os.Pipe(); err != nil {
		return nil, nil, err
	}
	_ = writer.Chmod(0o666) // most commands work even if this fails
	return reader, writer, nil
}

// commandEnv returns the command's environment. Later sources in this list override earlier ones:
//
//   - the inherited environment, without the wrapper's internal variables
//   - the variables of the user's account, such as HOME
//   - the variables that every job gets
//   - the job's own env setting
func commandEnv(inheritedEnv []string, spec *saltpeter.CommandSpec, acct *userAccount) []string {
	vars := make(map[string]string, len(inheritedEnv)+len(spec.Env)+10)
	var order []string
	set := func(name, value string) {
		if _, ok := vars[name]; !ok {
			order = append(order, name)
		}
		vars[name] = value
	}
	for _, entry := range inheritedEnv {
		name, value, _ := strings.Cut(entry, "=")
		if !isWrapperOnlyEnvVariable(name) {
			set(name, value)
		}
	}
	// systemd sets no HOME for services that run as root, such as the minion.
	if vars["HOME"] == "" {
		if current, err := user.Current(); err == nil {
			set("HOME", current.HomeDir)
		}
	}
	if acct != nil {
		set("HOME", acct.Home)
		set("USER", acct.Name)
		set("LOGNAME", acct.Name)
		set("SHELL", acct.Shell)
	}
	set("SP_JOB_NAME", spec.Job)
	set("SP_JOB_INSTANCE", spec.Run)
	set("SP_JOB_INSTANCE_NAME", spec.Run)
	set("SP_MACHINE_ID", spec.Machine)
	set("PYTHONUNBUFFERED", "1")
	for name, value := range spec.Env {
		set(name, value)
	}
	env := make([]string, 0, len(order))
	for _, name := range order {
		env = append(env, name+"="+vars[name])
	}
	return env
}

// isWrapperOnlyEnvVariable reports whether an environment variable is meant for the wrapper only, and must not reach
// commands. That includes PWD, which names the wrapper's own directory.
func isWrapperOnlyEnvVariable(name string) bool {
	switch name {
	case "", "SP_CRASHPOINT", "SP_CRASHLOG", "SP_CRASHARM", "NOTIFY_SOCKET", "PWD", "OLDPWD":
		return true
	}
	return false
}

// localProcess is the Process that LocalExecutor returns.
type localProcess struct {
	params    execParams
	proc      *os.Process
	startTime uint64
	control   *os.File
	status    *os.File
	out       *os.File
	suspended *ptraceStoppedCommand // set instead of control and status if ptrace is used
}

func (p *localProcess) PID() int      { return p.proc.Pid }
func (p *localProcess) Start() uint64 { return p.startTime }

// Exec implements Process. It lets the waiting child process run the command. A child that is killed just before its
// exec may still count as started.
func (p *localProcess) Exec(deadline time.Duration) error {
	if p.suspended != nil {
		return p.suspended.resume(deadline)
	}
	p.params.Deadline = deadline
	encoded, err := json.Marshal(p.params)
	if err != nil {
		return fmt.Errorf("encode instruction: %w", err)
	}
	p.params.Env = nil
	_, writeErr := p.control.Write(encoded)
	p.control.Close()
	// The child writes "ready" just before the exec, and an error if the exec fails. So the command has started if the
	// pipe closes right after "ready". A child that was killed at that point looks the same.
	text, err := io.ReadAll(io.LimitReader(p.status, 4096))
	reason, ready := strings.CutPrefix(string(text), statusReady)
	switch {
	case reason == statusTooLate:
		return ErrTooLate
	case reason != "":
		return errors.New(reason)
	case ready:
		return nil
	}
	return errors.Join(errors.New("child process died before executing the command"), writeErr, err)
}

// Read implements Process.
func (p *localProcess) Read(b []byte) (int, error) { return p.out.Read(b) }

// StopReading implements Process.
func (p *localProcess) StopReading() { _ = p.out.SetReadDeadline(time.Unix(1, 0)) }

// ReadRest implements Process.
func (p *localProcess) ReadRest(b []byte) (int, error) {
	raw, err := p.out.SyscallConn()
	if err != nil {
		return 0, fmt.Errorf("read remaining output: %w", err)
	}
	_ = p.out.SetReadDeadline(time.Time{})
	var n int
	var readErr error
	err = raw.Read(func(fd uintptr) bool {
		n, readErr = unix.Read(int(fd), b)
		return true
	})
	if err == nil {
		err = readErr
	}
	if err != nil || n <= 0 {
		return 0, io.EOF
	}
	return n, nil
}

// Wait implements Process.
func (p *localProcess) Wait() {
	for {
		err := unix.Waitid(unix.P_PID, p.proc.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// SignalAll implements Process. It signals every process group in the command's session, because shell job control and
// timeout(1) create additional groups.
func (p *localProcess) SignalAll(sig syscall.Signal) {
	_ = syscall.Kill(-p.proc.Pid, sig)
	for _, group := range procfs.ProcessGroupsInSession(p.proc.Pid) {
		if group != p.proc.Pid {
			_ = syscall.Kill(-group, sig)
		}
	}
}

// AnyAlive implements Process.
func (p *localProcess) AnyAlive() bool { return len(procfs.ProcessGroupsInSession(p.proc.Pid)) > 0 }

// Reap implements Process.
func (p *localProcess) Reap() syscall.WaitStatus {
	state, err := p.proc.Wait()
	if err != nil {
		return 0
	}
	status, _ := state.Sys().(syscall.WaitStatus)
	return status
}

// Close implements Process.
func (p *localProcess) Close() {
	if p.suspended != nil {
		p.suspended.close()
	}
	for _, f := range []*os.File{p.control, p.status, p.out} {
		f.Close() // safe on a nil file
	}
}
