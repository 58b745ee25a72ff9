// Package orphans reaps zombie processes that nothing else waits for. In a container a node may run as PID 1, and then
// it inherits every process that loses its parent, such as wrappers and the background processes of jobs. Unless they
// are reaped, they fill the process table until no new process can start.
//
// The package starts no goroutines; the caller runs [Reap].
package orphans

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// scanInterval is how often Reap scans for zombies. Code that starts a child process must call Wait within this time
// after the child exits. Otherwise Reap may take the child for an orphan.
const scanInterval = 10 * time.Second

// Reap reaps orphaned zombies until ctx is done. It returns immediately unless this process is PID 1.
func Reap(ctx context.Context) {
	if os.Getpid() != 1 {
		return
	}
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()
	zombies := map[string]bool{}
	for {
		select {
		case <-ticker.C:
			zombies = reapOrphansOnce(zombies)
		case <-ctx.Done():
			return
		}
	}
}

// reapOrphansOnce reaps the zombie processes that this process has inherited. A zombie in another session is certainly
// an orphan, so it is reaped immediately. A zombie in this process's session may be a child that other code is about to
// wait for. It is reaped only if the previous call saw it too (previousZombies).
//
// The result is the set of zombies that were left, to be passed to the next call. Each is identified by the contents of
// its /proc/PID/stat, which don't change for a zombie.
func reapOrphansOnce(previousZombies map[string]bool) map[string]bool {
	zombies := map[string]bool{}
	ownSession := 0
	if text, err := os.ReadFile("/proc/self/stat"); err == nil {
		ownSession = parseProcStat(string(text)).session
	}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // Glob fails only for a malformed pattern
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // the process is already gone
		}
		stat := string(text)
		p := parseProcStat(stat)
		isOwnZombie := p.state == "Z" && p.parent == os.Getpid()
		if !isOwnZombie {
			continue
		}
		if p.session != ownSession || previousZombies[stat] {
			_, _ = syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil)
		} else {
			zombies[stat] = true
		}
	}
	return zombies
}

type procStat struct {
	pid, parent, session int
	state                string
}

func parseProcStat(stat string) (p procStat) {
	pidText, _, _ := strings.Cut(stat, " ")
	p.pid, _ = strconv.Atoi(pidText)
	// Skip the command name, which may contain any character.
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	const stateField, parentField, sessionField = 0, 1, 3
	if len(fields) > sessionField {
		p.state = fields[stateField]
		p.parent, _ = strconv.Atoi(fields[parentField])
		p.session, _ = strconv.Atoi(fields[sessionField])
	}
	return p
}
