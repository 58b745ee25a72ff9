package spawn

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"

	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// In a container, the wrapper usually can't read a timer slack. A daemon under su then shows neither mark (see
// descendants.go), and only its cgroup says where it came from. Such a stray is the command's if it is in the wrapper's
// own unit, and the wrapper has run nothing else meanwhile. Otherwise it is spared, and named in the result.

// commandCounter counts the commands of one wrapper.
type commandCounter struct{ started, ended atomic.Int64 }

// add counts a new command. The result reports, until the command's end, whether no other has run beside it.
func (c *commandCounter) add() (isAlone func() bool) {
	endedBefore := c.ended.Load()
	c.started.Add(1)
	return func() bool { return c.started.Load() == endedBefore+1 }
}

func readCgroups(pid int) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
	return string(text)
}

// findStrays returns the orphans that may come from the command, but whose marks are lost or unreadable.
func findStrays(command processID, isAlone bool) (certain map[int]procfs.Stat, possible []int) {
	certain = map[int]procfs.Stat{}
	ownCgroups := readCgroups(os.Getpid())
	hasOwnUnit := strings.Contains(ownCgroups, "/sp_wrapper-") &&
		strings.Contains(ownCgroups, fmt.Sprintf("-%d.scope", os.Getpid()))
	for pid, stat := range procfs.ProcessesStartedSince(command.Start) {
		if stat.Parent != 1 || procfs.FileLockLimit(pid) >= minLimitMark {
			continue
		}
		if _, err := os.ReadFile(timerSlackPath(pid)); err == nil {
			continue
		}
		switch cgroups := readCgroups(pid); {
		case cgroups == ownCgroups && hasOwnUnit && isAlone:
			certain[pid] = stat
		case cgroups == ownCgroups || strings.Contains(cgroups, "/session-"): // where pam_systemd moves it
			possible = append(possible, pid)
		}
	}
	return certain, possible
}
