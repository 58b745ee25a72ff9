package spawn

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// A kill must find all of a command's descendants. Parents and sessions identify most of them, but not a daemon, which
// has a new session and whose parent has exited. So the command gets two marks that all its descendants inherit:
//   - Its soft limit on file locks, which Linux doesn't enforce, is a number that identifies the command. Any user can
//     set and read this mark, but Debian's PAM resets it in su.
//   - Its timer slack, which is how late the kernel may wake it, rises from 50 µs to a value below 100 µs that depends
//     on its PID. PAM keeps this mark. But reading it needs CAP_SYS_NICE, and one in 49,999 commands has the same
//     value, so it decides only for orphans that have lost the first mark.
//
// A service that a manager starts for the command inherits the manager's values, and so keeps running.
//
// A cgroup would need privileges, and pam_systemd moves processes out of it. A subreaper would cost one more process
// for each command, because a shared one can't tell whose orphans it has adopted.

const (
	// minLimitMark is the lowest limit on file locks that counts as a mark.
	minLimitMark = 1 << 62
	// pidBits is the number of bits that Linux needs for a PID.
	pidBits = 22
	// defaultTimerSlack is the kernel's default, in nanoseconds.
	defaultTimerSlack = 50_000
)

// processID identifies a process even after its PID has been reused.
type processID struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // in clock ticks since boot
}

func (id processID) limitMark() uint64 { return minLimitMark | id.Start<<pidBits | uint64(id.PID) }

func (id processID) slackMark() string {
	return strconv.Itoa(defaultTimerSlack + 1 + id.PID%(defaultTimerSlack-1))
}

// setMarks marks the thread that will run the command, as far as the machine allows. It fails only if the thread could
// do better by marking itself.
func (id processID) setMarks(tid int) error {
	_ = os.WriteFile(timerSlackPath(tid), []byte(id.slackMark()), 0)
	if err := id.setLimitMark(); errors.Is(err, unix.EPERM) && id.PID != os.Getpid() {
		return fmt.Errorf("mark the command: %w", err)
	}
	return nil
}

// setLimitMark sets the process's soft limit on file locks. It fails if the hard limit is lower than the mark.
func (id processID) setLimitMark() error {
	var limit unix.Rlimit
	if err := unix.Prlimit(id.PID, unix.RLIMIT_LOCKS, nil, &limit); err != nil {
		return err
	}
	limit.Cur = id.limitMark()
	return unix.Prlimit(id.PID, unix.RLIMIT_LOCKS, &limit, nil)
}

func timerSlackPath(pid int) string { return fmt.Sprintf("/proc/%d/timerslack_ns", pid) }

// sharesSlackMarkWith reports whether the process pid has this command's timer slack.
func (id processID) sharesSlackMarkWith(pid int) bool {
	slack, _ := os.ReadFile(timerSlackPath(pid))
	return strings.TrimSpace(string(slack)) == id.slackMark()
}

// findDescendants returns the running processes of a command by PID, including the command's own. known is an earlier
// result. Its processes still count, even if the parent that identified them has exited since.
func findDescendants(command processID, known map[int]procfs.Stat) map[int]procfs.Stat {
	candidates := procfs.ProcessesStartedSince(command.Start)
	found := map[int]procfs.Stat{}
	// A session can only be inherited, so if one of its processes is a descendant, all of them are.
	sessions := map[int]bool{command.PID: true}
	unmarked := map[int]bool{}
	for pid, stat := range candidates {
		limit := procfs.FileLockLimit(pid)
		unmarked[pid] = limit < minLimitMark
		_, hasRecentParent := candidates[stat.Parent]
		isMarkedOrphan := unmarked[pid] && !hasRecentParent &&
			command.sharesSlackMarkWith(pid) && !command.sharesSlackMarkWith(stat.Parent)
		earlier, isKnown := known[pid]
		isKnown = isKnown && earlier.StartTime == stat.StartTime
		if limit == command.limitMark() || isMarkedOrphan || isKnown {
			sessions[stat.Session] = true
		}
	}

	for hasGrown := true; hasGrown; {
		hasGrown = false
		for pid, stat := range candidates {
			_, isChild := found[stat.Parent]
			if sessions[stat.Session] || (isChild && unmarked[pid]) {
				found[pid] = stat
				sessions[stat.Session] = true
				delete(candidates, pid)
				hasGrown = true
			}
		}
	}
	return found
}
