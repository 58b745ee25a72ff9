package spawn

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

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

// PID implements Process.
func (p *localProcess) PID() int { return p.proc.Pid }

// Start implements Process.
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
	const maxStatusSize = 4096
	text, err := io.ReadAll(io.LimitReader(p.status, maxStatusSize))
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
func (p *localProcess) StopReading() {
	longAgo := time.Unix(1, 0)
	_ = p.out.SetReadDeadline(longAgo)
}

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
