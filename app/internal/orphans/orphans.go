// Package orphans removes the dead that nobody waits for. In a container a node may be the first process: then all that lose their parent
// become its children, such as wrappers and what jobs leave in the background, and stay in the table of processes until no more can be started.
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

// lookEvery is how often it looks. A child of this process's own session that was dead at the look before counts as an orphan too: whoever
// started one waits for it. One of another session can only have been inherited.
const lookEvery = 10 * time.Second

// Reap removes orphans until ctx ends, if this process is the first one.
func Reap(ctx context.Context) {
	if os.Getpid() != 1 {
		return
	}
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for dead := map[string]bool{}; ; {
		select {
		case <-tick.C:
			dead = reap(dead)
		case <-ctx.Done():
			return
		}
	}
}

// reap removes the orphans, and gives the dead that may not be any, by their stat: it changes no more. Before are those of the last look.
func reap(before map[string]bool) map[string]bool {
	dead := map[string]bool{}
	own := 0
	if text, err := os.ReadFile("/proc/self/stat"); err == nil {
		own = parse(string(text)).session
	}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // its only error is about the pattern
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // gone meanwhile
		}
		stat := string(text)
		p := parse(stat)
		switch {
		case p.state != "Z" || p.parent != os.Getpid():
		case p.session != own || before[stat]:
			_, _ = syscall.Wait4(p.pid, nil, syscall.WNOHANG, nil)
		default:
			dead[stat] = true
		}
	}
	return dead
}

type process struct {
	pid, parent, session int
	state                string
}

func parse(stat string) (p process) {
	first, _, _ := strings.Cut(stat, " ")
	p.pid, _ = strconv.Atoi(first)
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:]) // the name before may hold anything
	if len(fields) > 3 {
		p.state = fields[0]
		p.parent, _ = strconv.Atoi(fields[1])
		p.session, _ = strconv.Atoi(fields[3])
	}
	return p
}
