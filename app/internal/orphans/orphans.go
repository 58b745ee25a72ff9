// Package orphans reaps zombie processes that nothing else waits for. In a container a node may run as PID 1, and then
// it inherits every process that loses its parent, such as wrappers and the background processes of jobs. Unless they
// are reaped, they fill the process table until no new process can start.
//
// The package starts no goroutines; the caller runs [Reap].
package orphans

import (
	"context"
	"os"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// scanInterval is how often Reap looks for zombie processes. Code that starts a child process must call Wait within
// this time after the child exits. Otherwise Reap may mistake the child for an orphan.
const scanInterval = 10 * time.Second

// Reap removes the zombie processes that this process has inherited, until ctx is done. It returns immediately unless
// this process is PID 1.
func Reap(ctx context.Context) {
	if os.Getpid() != 1 {
		return
	}
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()
	var zombies map[procfs.ProcStat]bool
	for {
		select {
		case <-ticker.C:
			zombies = reapOrphansOnce(zombies)
		case <-ctx.Done():
			return
		}
	}
}

// reapOrphansOnce reaps the zombie processes that this process has inherited. It returns the zombies that it left alone
// because they may be this process's own children. Pass that result to the next call as previousZombies.
func reapOrphansOnce(previousZombies map[procfs.ProcStat]bool) map[procfs.ProcStat]bool {
	zombies := map[procfs.ProcStat]bool{}
	ownSession, _ := unix.Getsid(0)
	processes, _ := procfs.AllProcs() // without /proc, there is nothing to find
	for _, process := range processes {
		stat, err := process.Stat()
		isOwnZombie := err == nil && stat.State == "Z" && stat.PPID == os.Getpid()
		if !isOwnZombie {
			continue
		}

		// A zombie in another session is certainly an orphan. One in this session may be a child that other code is
		// about to wait for, so reap it only if the previous call saw it too. Its stat identifies it, because that no
		// longer changes.
		if stat.Session != ownSession || previousZombies[stat] {
			_, _ = unix.Wait4(stat.PID, nil, unix.WNOHANG, nil)
		} else {
			zombies[stat] = true
		}
	}
	return zombies
}
