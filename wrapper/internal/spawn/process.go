package spawn

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// localProcess is the Process that LocalExecutor returns. The command does not run until Exec is called. Until then,
// either ptrace keeps the command stopped, or a helper process waits to execute it.
type localProcess struct {
	params    execParams
	proc      *os.Process
	startTime uint64                // in clock ticks since boot
	control   *os.File              // the pipe that sends params to the helper process
	status    *os.File              // the pipe on which the helper process reports errors
	out       *os.File              // the pipe that carries the command's output
	suspended *ptraceStoppedCommand // set instead of control and status if ptrace is used

	// signaled holds the processes that the last signal was sent to.
	signaled map[int]procfs.Stat
}

// PID implements Process.
func (p *localProcess) PID() int { return p.proc.Pid }

// StartTime implements Process. It returns the process's start time.
func (p *localProcess) StartTime() uint64 { return p.startTime }

// Exec implements Process. The deadline is a time since boot. If the process is killed at the very moment of the exec,
// Exec may still report success.
func (p *localProcess) Exec(deadline time.Duration) error {
	if p.suspended != nil {
		return p.suspended.resume(deadline)
	}

	// Send the parameters, for which the helper process is waiting.
	p.params.Deadline = deadline
	encoded, err := json.Marshal(p.params)
	if err != nil {
		return fmt.Errorf("encode instruction: %w", err)
	}
	p.params.Env = nil // no longer needed
	_, writeErr := p.control.Write(encoded)
	p.control.Close()

	// The helper writes statusReady just before the exec, and an error if the exec fails. So the command has started if
	// the pipe closes right after statusReady. A helper that was killed at that point looks the same.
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
	died := errors.New("child process died before executing the command: " + p.describeExit())
	return errors.Join(died, writeErr, err)
}

// describeExit waits for a helper process that has closed its pipes. It returns the exit status, and the first line of
// the output, where Go's runtime explains a crash.
func (p *localProcess) describeExit() string {
	p.Wait()
	stat, _ := procfs.ReadStat(p.proc.Pid)
	text := fmt.Sprint("exit code ", stat.ExitStatus.ExitStatus())
	if stat.ExitStatus.Signaled() {
		text = stat.ExitStatus.Signal().String()
	}
	output := make([]byte, 256)
	n, _ := p.ReadRest(output)
	firstLine, _, _ := strings.Cut(string(output[:n]), "\n")
	return strings.TrimSuffix(text+": "+firstLine, ": ")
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
	_ = p.out.SetReadDeadline(time.Time{}) // undoes StopReading

	// Read once from the file descriptor. Returning true keeps the runtime from waiting for more data.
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
		// WNOWAIT leaves the process unreaped, so that its PID stays reserved.
		err := unix.Waitid(unix.P_PID, p.proc.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

// SignalAll implements Process.
func (p *localProcess) SignalAll(sig syscall.Signal) {
	// Search first, because the signal may end the parents that identify other processes.
	p.signaled = p.findRemainingProcesses()
	// The oldest go first. Otherwise a shell could see its child end, and go on to its next command.
	byAge := func(a, b procfs.Stat) int { return cmp.Or(cmp.Compare(a.StartTime, b.StartTime), a.Group-b.Group) }
	groups := []int{p.proc.Pid}
	for _, stat := range slices.SortedFunc(maps.Values(p.signaled), byAge) {
		if !slices.Contains(groups, stat.Group) {
			groups = append(groups, stat.Group)
		}
	}
	for _, group := range groups {
		// Signaling a whole group also reaches the children that were forked after the search.
		if group > 1 { // kill(2) takes 0 for the wrapper's own group, and -1 for all processes
			_ = syscall.Kill(-group, sig)
		}
	}
}

// AnyAlive implements Process.
func (p *localProcess) AnyAlive() bool { return len(p.findRemainingProcesses()) > 0 }

func (p *localProcess) findRemainingProcesses() map[int]procfs.Stat {
	return findWork(p.proc.Pid, p.startTime, p.signaled)
}

// isOutputOpen reports whether any process can still write to the command's output.
func (p *localProcess) isOutputOpen() (isOpen bool) {
	if raw, err := p.out.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			hangups, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, 0)
			isOpen = hangups < 1
		})
	}
	return isOpen
}

// DescribeSurvivors implements Process.
func (p *localProcess) DescribeSurvivors() string {
	const maxPIDs = 10
	if pids := slices.Sorted(maps.Keys(p.findRemainingProcesses())); len(pids) > 0 {
		return fmt.Sprintf("still running: %d of its processes, which could not be killed: PID %v",
			len(pids), pids[:min(len(pids), maxPIDs)])
	}
	if p.isOutputOpen() {
		return "still running: a daemon, whose next write to the output will fail"
	}
	return ""
}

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
