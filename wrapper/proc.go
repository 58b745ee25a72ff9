package wrapper

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// bootTime returns CLOCK_BOOTTIME, the time since boot including any suspend. The deadline between a start request and
// the exec is measured on this clock.
func bootTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return 0 // can't happen on a kernel that Go supports
	}
	return time.Duration(ts.Nano())
}

// bootID returns an ID that is unique to the current boot of the machine.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(b))
}

// procStat holds the fields of /proc/PID/stat that the wrapper uses.
type procStat struct {
	state     byte
	group     int
	session   int
	startTime uint64 // in clock ticks since boot; distinguishes processes that reuse a PID
	// cpuTime is user and system time, including that of the children that the process waited for.
	cpuTime time.Duration
}

// clockTick is the unit of times in /proc, on all architectures that Go supports.
const clockTick = 10 * time.Millisecond

// readStat reads /proc/PID/stat. It also works for zombies.
func readStat(pid int) (procStat, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return procStat{}, err
	}
	return parseStat(b)
}

// parseStat parses the content of /proc/PID/stat. It starts after the process name, which is in parentheses and may
// itself contain spaces and parentheses.
func parseStat(b []byte) (procStat, error) {
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 20 || len(fields[0]) != 1 {
		return procStat{}, fmt.Errorf("parse stat %q: %d fields", b, len(fields))
	}
	group, err1 := strconv.Atoi(fields[2])
	session, err2 := strconv.Atoi(fields[3])
	startTime, err3 := strconv.ParseUint(fields[19], 10, 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return procStat{}, fmt.Errorf("parse stat: %w", err)
	}
	stat := procStat{state: fields[0][0], group: group, session: session, startTime: startTime}
	for _, field := range fields[11:15] { // utime, stime, cutime, cstime
		ticks, _ := strconv.ParseInt(field, 10, 64)
		stat.cpuTime += time.Duration(ticks) * clockTick
	}
	return stat, nil
}

func (s procStat) isDead() bool { return s.state == 'Z' || s.state == 'X' }

// processAlive reports whether the process with this PID and start time is running. A startTime of 0 matches any
// process.
func processAlive(pid int, startTime uint64) bool {
	if pid <= 0 {
		return false
	}
	stat, err := readStat(pid)
	if err != nil || stat.isDead() {
		return false
	}
	return startTime == 0 || stat.startTime == startTime
}

// sessionGroups returns the process groups in a session that have at least one process that is not a zombie.
func sessionGroups(session int) []int {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil
	}
	var groups []int
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		stat, err := readStat(pid)
		if err == nil && stat.session == session && !stat.isDead() && !slices.Contains(groups, stat.group) {
			groups = append(groups, stat.group)
		}
	}
	return groups
}
