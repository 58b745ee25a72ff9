package spawn

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// ptraceStoppedCommand controls a command that ptrace has stopped before its first instruction. The command already has
// a PID to record in the journal, and runs as soon as the tracer detaches.
//
// If a command can't be started this way, the fallback is a copy of the wrapper that waits and then executes the
// command (see ChildProcessMain). That happens, for example, if the kernel forbids tracing or the command's directory
// can't be entered right away. The fallback costs 3 ms of CPU time.
type ptraceStoppedCommand struct {
	deadline chan time.Duration // receives the deadline of Exec; if closed instead, the command never runs
	done     chan error
	once     sync.Once
}

// workDirStatTimeout limits the wait for a stat of the command's working directory. After that, the command is started
// through a child process, which can be killed if it hangs.
const workDirStatTimeout = time.Second

// startSuspended starts a command and stops it before its first instruction.
func (e *LocalExecutor) startSuspended(params execParams) (*localProcess, error) {
	if !isResponsiveDir(params.Dirs[0]) {
		return nil, errors.New("the working directory is not responding")
	}
	devNull, err := os.Open(os.DevNull)
	if err != nil {
		return nil, err
	}
	defer devNull.Close()
	reader, writer, err := newOutputPipe()
	if err != nil {
		return nil, err
	}
	defer writer.Close()
	attr := &os.ProcAttr{
		Dir:   params.Dirs[0],
		Env:   params.Env,
		Files: []*os.File{devNull, writer, writer},
		Sys:   &syscall.SysProcAttr{Setsid: true, Ptrace: true},
	}
	if acct := params.User; acct != nil && acct.NeedsSwitch {
		attr.Sys.Credential = acct.credential()
	}
	p := &localProcess{
		out:       reader,
		suspended: &ptraceStoppedCommand{deadline: make(chan time.Duration), done: make(chan error, 1)},
	}
	started := make(chan error)
	go p.runTracer(params, attr, started)
	if err := <-started; err != nil {
		reader.Close()
		return nil, err
	}
	return p, nil
}

// isResponsiveDir reports whether dir is a directory whose stat returns within workDirStatTimeout. Starting a process
// in a directory on a dead file system would block all other starts by this wrapper.
func isResponsiveDir(dir string) bool {
	result := make(chan bool, 1)
	go func() {
		info, err := os.Stat(dir)
		result <- err == nil && info.IsDir()
	}()
	select {
	case isDir := <-result:
		return isDir
	case <-time.After(workDirStatTimeout):
		return false
	}
}

// runTracer starts the command stopped under ptrace, and later either releases or kills it. The result of the start is
// sent on the started channel. The goroutine is locked to its thread, because all ptrace requests for a process must
// come from one thread.
func (p *localProcess) runTracer(params execParams, attr *os.ProcAttr, started chan<- error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// pathViaThreadProcDir doesn't work on the main thread, so use another goroutine.
	if unix.Gettid() == os.Getpid() {
		done := make(chan struct{})
		go func() {
			defer close(done)
			p.runTracer(params, attr, started)
		}()
		<-done
		return
	}
	proc, err := os.StartProcess(pathViaThreadProcDir(params.Argv[0]), params.Argv, attr)
	if err != nil {
		started <- err
		return
	}
	p.proc = proc
	err = p.awaitPtraceStop(params.OOMScore)
	if err == nil {
		err = setRlimits(proc.Pid, params.Limits)
	}
	if err != nil {
		_ = proc.Kill()
		p.Reap()
		started <- err
		return
	}
	started <- nil

	// Wait for a call of resume or close.
	deadline, resumed := <-p.suspended.deadline
	switch {
	case !resumed:
		_ = proc.Kill()
	case procfs.TimeSinceBoot() > deadline:
		// This is the last deadline check before the command runs.
		_ = proc.Kill()
		p.suspended.done <- ErrTooLate
	default:
		if err := unix.PtraceDetach(proc.Pid); err != nil {
			p.suspended.done <- fmt.Errorf("resume the command: %w", err)
			return
		}
		p.suspended.done <- nil
	}
}

// pathViaThreadProcDir returns an alias for an absolute path. The alias leads through the calling thread's directory in
// /proc, so it stops working when the thread dies.
//
// This protects commands that start stopped under ptrace. If the wrapper is killed just after the fork, executing the
// alias fails. With the plain path, init would become the tracer, and the command would stay stopped forever.
//
// Do not call it on the main thread. That thread's /proc directory remains until the wrapper is reaped.
func pathViaThreadProcDir(path string) string {
	return fmt.Sprintf("/proc/%d/task/%d/../../../..%s", os.Getpid(), unix.Gettid(), path)
}

// awaitPtraceStop waits until ptrace has stopped the command. It then sets the command's OOM score, records its start
// time, and tells the kernel to kill the command if the wrapper dies before releasing it.
func (p *localProcess) awaitPtraceStop(oomScore string) error {
	var status unix.WaitStatus
	for {
		_, err := unix.Wait4(p.proc.Pid, &status, 0, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return fmt.Errorf("wait for the command to be suspended: %w", err)
		}
		break
	}
	if !status.Stopped() {
		return errors.New("the command was not suspended")
	}
	if err := unix.PtraceSetOptions(p.proc.Pid, unix.PTRACE_O_EXITKILL); err != nil {
		return fmt.Errorf("suspend the command: %w", err)
	}
	if oomScore != "" {
		// A wrong OOM score must not prevent the run.
		_ = os.WriteFile("/proc/"+strconv.Itoa(p.proc.Pid)+"/oom_score_adj", []byte(oomScore), 0)
	}
	stat, err := procfs.ReadStat(p.proc.Pid)
	p.startTime = stat.StartTime
	return err
}

// resume lets the command run. It fails if the deadline has passed, or if the process died while it was suspended.
func (s *ptraceStoppedCommand) resume(deadline time.Duration) (err error) {
	s.once.Do(func() {
		s.deadline <- deadline
		err = <-s.done
	})
	return err
}

// close kills the command, unless resume was called first.
func (s *ptraceStoppedCommand) close() { s.once.Do(func() { close(s.deadline) }) }
