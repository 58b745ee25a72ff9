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

// reapOrphansOnce reaps the zombie processes that this process has inherited. It returns the zombies that it left alone
// because they may be this process's own children. Pass that result to the next call as previousZombies.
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

		// A zombie in another session is certainly an orphan. One in this session may be a child that other code is
		// about to wait for, so reap it only if the previous call saw it too. Its stat text identifies it, because that
		// text no longer changes.
		if p.session != ownSession || previousZombies[stat] {
			_, _ = syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil)
		} else {
			zombies[stat] = true
		}
	}
	return zombies
}

// procStat holds some fields of a process's /proc/PID/stat file.
type procStat struct {
	pid, parent, session int
	state                string // "Z" for a zombie
}

// parseProcStat parses the contents of a /proc/PID/stat file. They begin with the PID, the command name, the state, the
// parent's PID, the process group and the session:
//
//	4242 (sp_wrapper) Z 1 4242 4242 ...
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
