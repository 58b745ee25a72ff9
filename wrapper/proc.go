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

// bootTime is the time since the machine's boot, suspend included: what the 20 s between ask and start are measured on.
func bootTime() time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &ts); err != nil {
		return 0 // can't happen on a kernel that Go runs on
	}
	return time.Duration(ts.Nano())
}

// bootID tells this boot of the machine from any other.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(b))
}

// procStat is what is read of /proc/<pid>/stat.
type procStat struct {
	state   byte
	group   int
	session int
	start   uint64 // ticks since boot: with the pid it names a process for ever
	// cpuTime is user and system time, including that of the children that the process waited for.
	cpuTime time.Duration
}

// clockTick is the unit of times in /proc, on all architectures that Go supports.
const clockTick = 10 * time.Millisecond

// readStat reads a process's state; it works for zombies too.
func readStat(pid int) (procStat, error) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return procStat{}, err
	}
	return parseStat(b)
}

// parseStat reads what follows the name, which stands in parentheses and may hold spaces and parentheses itself.
func parseStat(b []byte) (procStat, error) {
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(fields) < 20 || len(fields[0]) != 1 {
		return procStat{}, fmt.Errorf("parse stat %q: %d fields", b, len(fields))
	}
	group, err1 := strconv.Atoi(fields[2])
	session, err2 := strconv.Atoi(fields[3])
	start, err3 := strconv.ParseUint(fields[19], 10, 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return procStat{}, fmt.Errorf("parse stat: %w", err)
	}
	stat := procStat{state: fields[0][0], group: group, session: session, start: start}
	for _, field := range fields[11:15] { // utime, stime, cutime, cstime
		ticks, _ := strconv.ParseInt(field, 10, 64)
		stat.cpuTime += time.Duration(ticks) * clockTick
	}
	return stat, nil
}

func (s procStat) dead() bool { return s.state == 'Z' || s.state == 'X' }

// alive reports whether the process with this pid and start time runs; a start of 0 means that any will do.
func alive(pid int, start uint64) bool {
	if pid <= 0 {
		return false
	}
	s, err := readStat(pid)
	return err == nil && !s.dead() && (start == 0 || s.start == start)
}

// groupsIn lists the process groups of a session that have a member which is not a zombie.
func groupsIn(session int) []int {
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
		if s, err := readStat(pid); err == nil && s.session == session && !s.dead() && !slices.Contains(groups, s.group) {
			groups = append(groups, s.group)
		}
	}
	return groups
}
