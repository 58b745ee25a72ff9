// Package procfs reads what the wrapper needs to know about processes and the current boot from the Linux kernel,
// mostly from /proc. [Stat] describes one process. The package starts no goroutines.
package procfs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// TimeSinceBoot returns the time since the machine booted (CLOCK_BOOTTIME). Unlike Go's monotonic clock, it keeps
// counting while the machine is suspended.
func TimeSinceBoot() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return 0 // can't happen on a kernel that Go supports
	}
	return time.Duration(ts.Nano())
}

// BootID returns an ID that is unique to the current boot of the machine.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(b))
}

// MayHaveSystemCallFilter reports whether seccomp restricts this process, or whether that is unknown.
func MayHaveSystemCallFilter() bool {
	status, _ := os.ReadFile("/proc/self/status")
	return !bytes.Contains(status, []byte("\nSeccomp:\t0\n"))
}

// Stat holds the fields of /proc/PID/stat that the wrapper uses.
type Stat struct {
	// State is the one-letter process state, such as R for running or Z for a zombie.
	State byte
	// StartTime is in clock ticks since boot. It distinguishes processes that reuse a PID.
	StartTime uint64
	// CPUTime is user and system time, including that of the children that the process waited for.
	CPUTime time.Duration
	// Parent, Group and Session are the IDs of the parent process, the process group and the session.
	Parent, Group, Session int
	// ExitStatus is the wait status of a zombie.
	ExitStatus unix.WaitStatus

	threads int
}

// clockTick is the unit of the times in /proc. It is the same on all architectures that Go supports.
const clockTick = 10 * time.Millisecond

// ReadStat reads /proc/PID/stat. It also works for a zombie, which is a process that has exited but is not yet reaped.
func ReadStat(pid int) (Stat, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Stat{}, err
	}
	return parseStat(b)
}

// parseStat parses the content of /proc/PID/stat, which is one line such as "42 (my job) S 1 42 42 0 ...".
func parseStat(b []byte) (Stat, error) {
	// The indexes of the fields that follow the process name. See proc_pid_stat(5).
	const (
		stateField     = 0
		parentField    = 1
		groupField     = 2
		sessionField   = 3
		firstCPUField  = 11 // utime, followed by stime, cutime and cstime
		lastCPUField   = 14
		threadsField   = 17
		startTimeField = 19
		exitCodeField  = 49
	)

	// The name is in parentheses, and may itself contain spaces and parentheses.
	afterName := b[bytes.LastIndexByte(b, ')')+1:]
	fields := strings.Fields(string(afterName))
	if len(fields) <= startTimeField || len(fields[stateField]) != 1 {
		return Stat{}, fmt.Errorf("parse stat %q: %d fields", b, len(fields))
	}

	parent, parentErr := strconv.Atoi(fields[parentField])
	group, groupErr := strconv.Atoi(fields[groupField])
	session, sessionErr := strconv.Atoi(fields[sessionField])
	startTime, startTimeErr := strconv.ParseUint(fields[startTimeField], 10, 64)
	if err := errors.Join(parentErr, groupErr, sessionErr, startTimeErr); err != nil {
		return Stat{}, fmt.Errorf("parse stat: %w", err)
	}

	stat := Stat{State: fields[stateField][0], Parent: parent, Group: group, Session: session, StartTime: startTime}
	stat.threads, _ = strconv.Atoi(fields[threadsField])
	if len(fields) > exitCodeField {
		status, _ := strconv.ParseUint(fields[exitCodeField], 10, 32)
		stat.ExitStatus = unix.WaitStatus(status)
	}
	for _, field := range fields[firstCPUField : lastCPUField+1] {
		ticks, _ := strconv.ParseInt(field, 10, 64)
		stat.CPUTime += time.Duration(ticks) * clockTick
	}
	return stat, nil
}

// isDead reports whether the process has exited. It is shown as a zombie as soon as its main thread has.
func (s Stat) isDead() bool { return s.State == 'X' || (s.State == 'Z' && s.threads <= 1) }

// IsAlive reports whether the process with this PID and start time is running. The start time guards against reuse of
// the PID. If startTime is 0, only the PID is checked.
func IsAlive(pid int, startTime uint64) bool {
	if pid <= 0 {
		return false
	}
	stat, err := ReadStat(pid)
	if err != nil || stat.isDead() {
		return false
	}
	return startTime == 0 || stat.StartTime == startTime
}

// ProcessesStartedSince returns the running processes whose start time is at least startTime, by PID.
func ProcessesStartedSince(startTime uint64) map[int]Stat {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}

	processes := map[int]Stat{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue // not a process
		}
		stat, err := ReadStat(pid)
		if err == nil && stat.StartTime >= startTime && !stat.isDead() {
			processes[pid] = stat
		}
	}
	return processes
}
