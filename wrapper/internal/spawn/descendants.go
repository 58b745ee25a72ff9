package spawn

import "github.com/syscollective/saltpeter/wrapper/internal/procfs"

// findWork returns, by PID, the running processes that a kill of a command must end: those in its session, their
// children in other sessions, as under "su -c", and so on. That leaves out a daemon, which is in another session and
// whose parent has exited by itself.
//
// signaled is an earlier result. Its processes still count, because the signal may have ended their parents.
func findWork(commandPID int, startTime uint64, signaled map[int]procfs.Stat) map[int]procfs.Stat {
	candidates := procfs.ProcessesStartedSince(startTime)
	// A session can only be inherited, so if one of its processes is a descendant, all of them are.
	sessions := map[int]bool{commandPID: true}
	for pid, earlier := range signaled {
		if stat, ok := candidates[pid]; ok && stat.StartTime == earlier.StartTime {
			sessions[earlier.Session] = true
		}
	}

	found := map[int]procfs.Stat{}
	for hasGrown := true; hasGrown; {
		hasGrown = false
		for pid, stat := range candidates {
			if _, isChild := found[stat.Parent]; isChild || sessions[stat.Session] {
				found[pid] = stat
				sessions[stat.Session] = true
				delete(candidates, pid)
				hasGrown = true
			}
		}
	}
	return found
}
