package spawn

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// The wrapper must record a command's PID before the command runs. To get the PID early, it starts the command under
// ptrace, as a debugger would. The kernel then stops the command before its first instruction, and lets it run when the
// wrapper (the tracer) detaches.
//
// If this fails, for example because the kernel forbids tracing, the caller uses a helper process (see child.go).
//
// Under a system call filter (seccomp), ptrace is never tried. The filter may kill the new process while it still
// shares the wrapper's memory, and before Linux 5.16 that kills the wrapper too.

// ptraceStoppedCommand controls a command that ptrace has stopped before its first instruction. Call resume to let the
// command run, or close to kill it.
type ptraceStoppedCommand struct {
	deadline chan time.Duration // resume sends the start deadline to the tracer goroutine; close closes the channel
	done     chan error         // the tracer goroutine sends back the result for resume
	once     sync.Once          // only the first call of resume or close has an effect
}

// workDirStatTimeout is how long to wait for a command's working directory to respond. If it takes longer, the command
// is started through a helper process, which can be killed if it hangs.
const workDirStatTimeout = time.Second

// startSuspended starts a command and stops it before its first instruction.
func (e *LocalExecutor) startSuspended(params execParams) (*localProcess, error) {
	workDir := params.Dirs[0] // only the helper process tries the fallback directories that follow

	// Starting a process in a directory on a dead file system would block all other starts by this wrapper.
	if !isResponsiveDir(workDir) {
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
		Dir:   workDir,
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

// isResponsiveDir reports whether dir is a directory, and its file system responds within workDirStatTimeout.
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

// runTracer starts the command stopped under ptrace, and sends the result on the started channel. It then waits until
// it is told to let the command run or to kill it.
func (p *localProcess) runTracer(params execParams, attr *os.ProcAttr, started chan<- error) {
	// All ptrace requests for a process must come from one thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	// pathViaThreadProcDir may not work on the main thread. While this goroutine occupies that thread, a new goroutine
	// is sure to get another one.
	if unix.Gettid() == os.Getpid() {
		done := make(chan struct{})
		go func() {
			defer close(done)
			p.runTracer(params, attr, started)
		}()
		<-done
		return
	}

	// If the wrapper were killed just after the fork, init would become the tracer, and the command would stay stopped
	// forever. A path that stops working when this thread dies makes the exec fail instead.
	proc, err := os.StartProcess(pathViaThreadProcDir(os.Getpid(), unix.Gettid(), params.Argv[0]), params.Argv, attr)
	if err != nil {
		started <- err
		return
	}
	p.proc = proc
	err = p.awaitPtraceStop()
	if err == nil {
		err = params.applyToProcess(proc.Pid)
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

// pathViaThreadProcDir rewrites an absolute path so that it works only while the given thread is alive. The new path
// leads into the thread's directory in /proc, and from there back up to the root. It passes through net/stat, which a
// dying thread loses before its children get a new parent. The directory itself remains a little longer.
//
// Old kernels cache net/stat. So don't use the main thread, whose directory remains until the dead process is reaped.
func pathViaThreadProcDir(pid, tid int, path string) string {
	return fmt.Sprintf("/proc/%d/task/%d/net/stat/../../../../../..%s", pid, tid, path)
}

// awaitPtraceStop waits until ptrace has stopped the command, and records its start time.
func (p *localProcess) awaitPtraceStop() error {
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

	// Have the kernel kill the command if the wrapper dies before letting it run.
	if err := unix.PtraceSetOptions(p.proc.Pid, unix.PTRACE_O_EXITKILL); err != nil {
		return fmt.Errorf("suspend the command: %w", err)
	}
	stat, err := procfs.ReadStat(p.proc.Pid)
	p.startTime = stat.StartTime
	return err
}

// resume lets the command run. It fails if the deadline has passed, or if the process died while it was suspended.
// The deadline is a time since boot.
func (s *ptraceStoppedCommand) resume(deadline time.Duration) (err error) {
	s.once.Do(func() {
		s.deadline <- deadline
		err = <-s.done
	})
	return err
}

// close kills the command, unless resume was called first.
func (s *ptraceStoppedCommand) close() { s.once.Do(func() { close(s.deadline) }) }
