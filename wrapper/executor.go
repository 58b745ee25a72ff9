package wrapper

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
)

// Executor is what a session needs to run commands.
type Executor interface {
	// Prepare starts a process that waits to become the spec's command. An error means that nothing was started.
	// ctx applies to this call only, not to the process.
	Prepare(ctx context.Context, spec *saltpeter.Spec) (Process, error)
}

// Process is one command, or the child that waits to become it.
type Process interface {
	PID() int
	Start() uint64 // start time in ticks since boot, which execution keeps
	// Exec lets the child become the command unless CLOCK_BOOTTIME is past the deadline by then. It returns nil exactly if the
	// command was executed, ErrTooLate, or what is wrong with directory, user or shell. It may hang in a dead file system.
	Exec(deadline time.Duration) error
	// Read gives what the command writes; io.EOF once nobody can write any more.
	Read(p []byte) (int, error)
	// ReadRest gives what lies in the pipe already, io.EOF when there is nothing more now. It follows a Read that StopReading ended.
	ReadRest(p []byte) (int, error)
	StopReading()
	// Wait returns when the process itself has ended. Its pid, and with it the number of its session, stays taken until Reap.
	Wait()
	// SignalAll sends a signal to the command and all that it started, but for what left its session.
	SignalAll(sig syscall.Signal)
	// AnyAlive reports whether any of those still runs.
	AnyAlive() bool
	// Reap frees the pid, after Wait, and says how the process ended.
	Reap() syscall.WaitStatus
	// Close frees the pipes. A child that still waits ends.
	Close()
}

// ErrTooLate is what Exec returns when too much time went by since the ask.
var ErrTooLate = errors.New("the grant is too old to start on it")

// instruction is what the child is told through its control pipe.
type instruction struct {
	Argv     anyBytes      `json:"argv"`
	Env      anyBytes      `json:"env"`
	Dirs     anyBytes      `json:"dirs"` // the first that can be entered
	User     *account      `json:"user,omitempty"`
	OOM      string        `json:"oom,omitempty"` // oom_score_adj to go back to
	Limits   []limit       `json:"limits,omitempty"`
	Deadline time.Duration `json:"deadline"` // CLOCK_BOOTTIME
}

// anyBytes are strings that JSON leaves as they are: a path or a variable of this machine need not be UTF-8.
type anyBytes []string

// MarshalJSON gives a list of base64.
func (s anyBytes) MarshalJSON() ([]byte, error) {
	out := make([][]byte, len(s))
	for i := range s {
		out[i] = []byte(s[i])
	}
	return json.Marshal(out)
}

// UnmarshalJSON reads what MarshalJSON gives.
func (s *anyBytes) UnmarshalJSON(b []byte) error {
	var in [][]byte
	if err := json.Unmarshal(b, &in); err != nil {
		return err
	}
	*s = make(anyBytes, len(in))
	for i := range in {
		(*s)[i] = string(in[i])
	}
	return nil
}

// processExecutor runs commands as processes of this machine.
type processExecutor struct {
	holds bool     // commands are held by tracing where that works
	self  []string // else: how this program starts itself as a child: path, name, arguments
	env   []string // the wrapper's environment
	oom   string   // the oom_score_adj that commands get
	salt  string   // the minion's configuration directory; empty = Salt's default
	// ready, if not nil, is closed when the move of this process to a systemd unit of its own is over: children start only then,
	// so that they belong to it as well.
	ready <-chan struct{}
}

// selfChild starts the very file that runs, even if it was replaced on disk since.
func selfChild() []string { return []string{"/proc/self/exe", "sp_wrapper", modeChild} }

// Prepare implements Executor.
func (e *processExecutor) Prepare(ctx context.Context, spec *saltpeter.Spec) (Process, error) {
	if e.ready != nil {
		select {
		case <-e.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	who, err := accountFor(ctx, spec.User)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, spec.ExecLimit())
	defer cancel()
	secrets, err := findSecrets(limited, spec.Secrets, e.salt)
	if err != nil {
		return nil, err
	}
	ins := instruction{
		Argv: []string{"/bin/sh", "-c", cmp.Or(spec.Script, spec.Command)},
		Env:  commandEnv(e.env, spec, who),
		Dirs: []string{spec.Cwd},
		User: who,
		OOM:  e.oom,
	}
	for name, value := range secrets {
		ins.Env = append(ins.Env, name+"="+value)
	}
	if ins.Limits, err = processLimits(spec.Limits); err != nil {
		return nil, err
	}
	if spec.Cwd == "" {
		ins.Dirs = []string{cmp.Or(valueOf(ins.Env, "HOME"), "/"), "/"}
	}
	p, err := e.begin(ins)
	if err != nil {
		return nil, err
	}
	if err := confine(limited, p.PID(), spec); err != nil {
		p.Close()
		p.Wait()
		p.Reap()
		return nil, err
	}
	return maskSecrets(p, secrets), nil
}

// begin starts what is about to become the command.
func (e *processExecutor) begin(ins instruction) (Process, error) {
	if e.holds {
		if p, err := e.hold(ins); err == nil {
			return p, nil
		}
	}
	return e.start(ins) // which says what is wrong with user, directory or limits
}

// start starts the child with pipes: 3 brings its instruction, 4 takes its status.
func (e *processExecutor) start(ins instruction) (Process, error) {
	p := &process{ins: ins}
	var files [4]*os.File // the child's ends
	defer func() {
		for _, f := range files {
			f.Close() // harmless if nil
		}
	}()
	var err [4]error
	files[0], err[0] = os.Open(os.DevNull)
	p.out, files[1], err[1] = outputPipe()
	files[2], p.control, err[2] = os.Pipe()
	p.status, files[3], err[3] = os.Pipe()
	if err := errors.Join(err[:]...); err != nil {
		p.Close()
		return nil, fmt.Errorf("make pipes: %w", err)
	}
	proc, startErr := os.StartProcess(e.self[0], e.self[1:], &os.ProcAttr{
		Dir:   "/",
		Env:   []string{},
		Files: []*os.File{files[0], files[1], files[1], files[2], files[3]},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if startErr != nil {
		p.Close()
		return nil, fmt.Errorf("start child: %w", startErr)
	}
	p.proc = proc
	stat, statErr := readStat(proc.Pid)
	if statErr != nil {
		p.Close()
		p.Reap()
		return nil, fmt.Errorf("read child's start time: %w", statErr)
	}
	p.start = stat.start
	return p, nil
}

// outputPipe makes the pipe that takes a command's output. Opening /dev/stderr opens it once more, and that asks for its mode: also of the
// job's user, and of others that the command becomes. Who does not have the pipe already finds no way to it.
func outputPipe() (out, in *os.File, err error) {
	if out, in, err = os.Pipe(); err != nil {
		return nil, nil, err
	}
	_ = in.Chmod(0o666) // most commands need none of this
	return out, in, nil
}

// commandEnv builds the command's environment: the wrapper's without what is only ours, then the user's, then what the job's
// commands are promised, then the job's own, which wins.
func commandEnv(base []string, spec *saltpeter.Spec, who *account) []string {
	vars := make(map[string]string, len(base)+len(spec.Env)+10)
	var order []string
	set := func(k, v string) {
		if _, ok := vars[k]; !ok {
			order = append(order, k)
		}
		vars[k] = v
	}
	for _, kv := range base {
		k, v, _ := strings.Cut(kv, "=")
		if !ownVariable(k) {
			set(k, v)
		}
	}
	if vars["HOME"] == "" { // systemd gives a service of root none, and a minion is one
		if me, err := user.Current(); err == nil {
			set("HOME", me.HomeDir)
		}
	}
	if who != nil {
		set("HOME", who.Home)
		set("USER", who.Name)
		set("LOGNAME", who.Name)
		set("SHELL", who.Shell)
	}
	set("SP_JOB_NAME", spec.Job)
	set("SP_JOB_INSTANCE", spec.Run)
	set("SP_JOB_INSTANCE_NAME", spec.Run)
	set("SP_MACHINE_ID", spec.Machine)
	set("PYTHONUNBUFFERED", "1")
	for k, v := range spec.Env {
		set(k, v)
	}
	env := make([]string, 0, len(order))
	for _, k := range order {
		env = append(env, k+"="+vars[k])
	}
	return env
}

// ownVariable says which variables are between us and whoever started us. PWD is the wrapper's own directory.
func ownVariable(name string) bool {
	switch name {
	case "", "SP_CRASHPOINT", "SP_CRASHLOG", "SP_CRASHARM", "NOTIFY_SOCKET", "PWD", "OLDPWD":
		return true
	}
	return false
}

// process is a command as a process of this machine.
type process struct {
	ins     instruction
	proc    *os.Process
	start   uint64
	control *os.File
	status  *os.File
	out     *os.File
	held    *held // in place of control and status
}

func (p *process) PID() int      { return p.proc.Pid }
func (p *process) Start() uint64 { return p.start }

// Exec implements Process. A child that said that it is ready, and nothing after that, became the command, or was killed at that
// very moment. The two can't be told apart, so it counts as started.
func (p *process) Exec(deadline time.Duration) error {
	if p.held != nil {
		return p.held.exec(deadline)
	}
	p.ins.Deadline = deadline
	b, err := json.Marshal(p.ins)
	if err != nil {
		return fmt.Errorf("encode instruction: %w", err)
	}
	p.ins.Env = nil
	_, writeErr := p.control.Write(b)
	p.control.Close()
	text, err := io.ReadAll(io.LimitReader(p.status, 4096))
	why, ready := strings.CutPrefix(string(text), statusReady)
	switch {
	case why == statusTooLate:
		return ErrTooLate
	case why != "":
		return errors.New(why)
	case ready:
		return nil
	}
	return errors.Join(errors.New("child died before it became the command"), writeErr, err)
}

// Read implements Process.
func (p *process) Read(b []byte) (int, error) { return p.out.Read(b) }

// StopReading implements Process.
func (p *process) StopReading() { _ = p.out.SetReadDeadline(time.Unix(1, 0)) }

// ReadRest implements Process.
func (p *process) ReadRest(b []byte) (int, error) {
	raw, err := p.out.SyscallConn()
	if err != nil {
		return 0, fmt.Errorf("read rest: %w", err)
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
func (p *process) Wait() {
	for {
		err := unix.Waitid(unix.P_PID, p.proc.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// SignalAll implements Process. The command's session has more groups than its own where a shell controls jobs, or by timeout(1).
func (p *process) SignalAll(sig syscall.Signal) {
	_ = syscall.Kill(-p.proc.Pid, sig)
	for _, group := range groupsIn(p.proc.Pid) {
		if group != p.proc.Pid {
			_ = syscall.Kill(-group, sig)
		}
	}
}

// AnyAlive implements Process.
func (p *process) AnyAlive() bool { return len(groupsIn(p.proc.Pid)) > 0 }

// Reap implements Process.
func (p *process) Reap() syscall.WaitStatus {
	state, err := p.proc.Wait()
	if err != nil {
		return 0
	}
	status, _ := state.Sys().(syscall.WaitStatus)
	return status
}

// Close implements Process.
func (p *process) Close() {
	if p.held != nil {
		p.held.close()
	}
	for _, f := range []*os.File{p.control, p.status, p.out} {
		f.Close() // harmless if nil
	}
}
