package spawn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// Executor starts the processes that run commands.
type Executor interface {
	// Prepare starts a process for the given command. The process doesn't run the command until [Process.Exec] is
	// called. An error means that nothing was started. ctx applies to this call only, not to the process.
	Prepare(ctx context.Context, spec *model.CommandSpec) (Process, error)
}

// Process is a command's process. Until Exec is called, it waits and does not run the command.
type Process interface {
	// PID returns the process ID, which is the same before and after [Process.Exec].
	PID() int
	// StartTime returns the process's start time, in clock ticks since boot. Exec does not change it.
	StartTime() uint64
	// Exec tells the waiting process to run its command. It returns nil if and only if the command was executed. It may
	// hang if a file system is unresponsive.
	//
	// The deadline is a time since boot (CLOCK_BOOTTIME). If it has passed, Exec returns ErrTooLate.
	Exec(deadline time.Duration) error
	// Read reads the command's output. It returns io.EOF once all writers have closed the pipe.
	Read(p []byte) (int, error)
	// ReadRest reads output that is already in the pipe, and returns io.EOF if there is none. It is called after
	// StopReading has interrupted Read.
	ReadRest(p []byte) (int, error)
	// StopReading interrupts Read, so that it returns an error instead of waiting for more output.
	StopReading()
	// Wait blocks until the process itself has exited. The PID can't be reused until Reap is called, so it is still
	// safe to call SignalAll.
	Wait()
	// SignalAll sends sig to the command and its descendants, except for daemons.
	SignalAll(sig syscall.Signal)
	// AnyAlive reports whether any process that SignalAll would signal is still running.
	AnyAlive() bool
	// DescribeSurvivors returns a message about the processes that have survived the kill of the command, or "" if
	// there are none. It must be called before Reap.
	DescribeSurvivors() string
	// Reap releases the PID and returns the exit status. It must be called after Wait.
	Reap() syscall.WaitStatus
	// Close closes the pipes to the process. If the process is still waiting for Exec, it exits without running the
	// command.
	Close()
}

// ErrTooLate is returned by [Process.Exec] when too much time has passed since the wrapper requested permission to
// start the command.
var ErrTooLate = errors.New("the grant expired before the command could start")

// LocalExecutor is the Executor that runs commands as processes on this machine.
type LocalExecutor struct {
	// ChildCommand is the path and argv of a program that calls ChildProcessMain. It is used when a command can't be
	// suspended with ptrace.
	ChildCommand []string
	// Env is the environment that commands inherit.
	Env []string

	usePtrace bool   // suspend commands with ptrace where possible
	oomScore  string // the oom_score_adj for commands
	minion    SaltMinion
	stateDir  string // the wrapper's directory for its own files
	// unitReady, if not nil, is closed when the wrapper has finished moving to its own systemd unit. Prepare waits for
	// that, so that commands belong to the unit too.
	unitReady <-chan struct{}
}

// NewLocalExecutor returns the executor for a wrapper's background process. Call it only once, because it also changes
// the calling process: it protects the process from the OOM killer, and moves it to its own systemd unit.
//
// launchID becomes part of the unit's name. stateDir is the wrapper's directory for its own files. isSuccessor
// says whether another wrapper has started this one.
func NewLocalExecutor(
	ctx context.Context, launchID, stateDir string, isSuccessor bool, minion SaltMinion, log *slog.Logger,
) *LocalExecutor {
	return &LocalExecutor{
		ChildCommand: selfReexecCommand(),
		Env:          withUTF8Locale(os.Environ()),
		usePtrace:    !procfs.MayHaveSystemCallFilter(),
		oomScore:     lowerOOMScore(isSuccessor),
		unitReady:    moveToOwnSystemdUnit(ctx, launchID, log),
		minion:       minion,
		stateDir:     stateDir,
	}
}

// selfReexecCommand returns the command that starts the running binary again, in ChildMode. The first element is the
// path to execute, and the rest is the argv. The path works even if the binary has been replaced on disk.
func selfReexecCommand() []string { return []string{"/proc/self/exe", "sp_wrapper", ChildMode} }

// Prepare implements Executor.
func (e *LocalExecutor) Prepare(ctx context.Context, spec *model.CommandSpec) (Process, error) {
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
	secrets, warnings, err := readSecrets(prepareCtx, spec.Secrets, e.minion)
	if err != nil {
		return nil, err
	}
	if acct != nil && acct.warning != "" {
		warnings = append(warnings, acct.warning)
	}
	env, warning := withoutOverridingLocale(prepareCtx, e.Env, spec.Env)
	if warning != "" {
		warnings = append(warnings, warning)
	}
	params, err := e.newExecParams(spec, env, acct, secrets)
	if err != nil {
		return nil, err
	}
	p, err := e.startProcess(params)
	if err != nil {
		return nil, err
	}
	if err := applyCgroupLimits(prepareCtx, p.PID(), spec); err != nil {
		p.Close() // makes the process exit without running the command
		p.Wait()
		p.Reap()
		return nil, err
	}
	return withWarnings(maskSecrets(p, secrets), warnings), nil
}

// newExecParams returns the command line, environment, directory and limits of a job's command.
func (e *LocalExecutor) newExecParams(
	spec *model.CommandSpec, inheritedEnv []string, acct *userAccount, secrets map[string]string,
) (execParams, error) {
	limits, err := rlimitsFromJobLimits(spec.Limits)
	if err != nil {
		return execParams{}, err
	}
	// spec.Script, if set, holds the real command. spec.Command then only makes wrappers that are too old fail.
	params := execParams{
		Argv:     []string{"/bin/sh", "-c", cmp.Or(spec.Script, spec.Command)},
		Env:      commandEnv(inheritedEnv, spec, acct),
		Dirs:     []string{spec.Cwd},
		User:     acct,
		OOMScore: e.oomScore,
		Limits:   limits,
	}
	if spec.Function != "" {
		params.Argv = e.saltFunctionArgv(spec)
	}
	for name, value := range secrets {
		params.Env = append(params.Env, name+"="+value)
	}
	if spec.Cwd == "" {
		home := cmp.Or(envValue(params.Env, "HOME"), "/")
		params.Dirs = []string{home, "/"} // the command runs in the first one that it can enter
	}
	return params, nil
}

// startProcess starts the process that will run the command, and keeps it waiting until Exec is called.
func (e *LocalExecutor) startProcess(params execParams) (Process, error) {
	// The cheapest way is to start the command itself, stopped by ptrace.
	if e.usePtrace {
		if p, err := e.startSuspended(params); err == nil {
			return p, nil
		}
	}

	// Otherwise use a helper process, which costs 4 ms of CPU time. If the problem is the user, directory or limits,
	// the helper also reports exactly what is wrong.
	p, err := e.startExecHelperProcess(params)
	if err != nil {
		return nil, err
	}
	return p, nil
}

// startExecHelperProcess starts a copy of sp_wrapper that waits to execute the command (see ChildProcessMain).
func (e *LocalExecutor) startExecHelperProcess(params execParams) (*localProcess, error) {
	devNull, devNullErr := os.Open(os.DevNull)
	outputReader, outputWriter, outputErr := newOutputPipe()
	controlReader, controlWriter, controlErr := os.Pipe()
	statusReader, statusWriter, statusErr := os.Pipe()

	// p keeps this process's end of each pipe. The child's ends are closed here. Closing a nil file is safe.
	p := &localProcess{params: params, out: outputReader, control: controlWriter, status: statusReader}
	defer devNull.Close()
	defer outputWriter.Close()
	defer controlReader.Close()
	defer statusWriter.Close()
	if err := errors.Join(devNullErr, outputErr, controlErr, statusErr); err != nil {
		p.Close()
		return nil, fmt.Errorf("make pipes: %w", err)
	}

	// The files become the child's stdin, stdout, stderr, childControlFD and childStatusFD.
	proc, startErr := os.StartProcess(e.ChildCommand[0], e.ChildCommand[1:], &os.ProcAttr{
		Dir:   "/",
		Env:   []string{},
		Files: []*os.File{devNull, outputWriter, outputWriter, controlReader, statusWriter},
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

// newOutputPipe returns a pipe for a command's output, which the command can write to as any user.
func newOutputPipe() (reader, writer *os.File, err error) {
	if reader, writer, err = os.Pipe(); err != nil {
		return nil, nil, err
	}

	// If a command opens /dev/stderr, the kernel reopens the pipe and checks its permissions. Making the pipe
	// world-writable is safe, because only processes that inherit it can reach it.
	_ = writer.Chmod(0o666) // most commands work even if this fails
	return reader, writer, nil
}
