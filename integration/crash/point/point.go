// Package point parses and tracks the crash point at which a test build kills or stops itself. A setting has the form
// "name[:n]:action". The action is "kill" (SIGKILL) or "stop" (SIGSTOP), and is taken when the process reaches the
// point for the nth time. The default for n is 1.
//
// The package starts no goroutines.
package point

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// Point is an armed crash point. The zero value never fires.
type Point struct {
	Signal syscall.Signal

	name         string
	fireAt, hits int
}

// Parse parses a crash point of the form "name[:n]:action", such as "exec.before:2:kill". The point fires when it is
// reached for the nth time, by default the first. The action is "kill" or "stop". An empty setting returns the zero
// Point.
func Parse(setting string) (Point, error) {
	if setting == "" {
		return Point{}, nil
	}
	parts := strings.Split(setting, ":")
	p := Point{name: parts[0], fireAt: 1}
	switch parts[len(parts)-1] {
	case "kill":
		p.Signal = syscall.SIGKILL
	case "stop":
		p.Signal = syscall.SIGSTOP
	default:
		return Point{}, fmt.Errorf("set crash point %q: want name[:n]:kill or name[:n]:stop", setting)
	}
	if len(parts) == 3 {
		n, err := strconv.Atoi(parts[1])
		if err != nil {
			return Point{}, fmt.Errorf("set crash point %q: %w", setting, err)
		}
		p.fireAt = n
	}
	return p, nil
}

// Hit records that the process has reached the named point, and reports whether p fires now.
func (p *Point) Hit(name string) bool {
	if p.name == "" || name != p.name {
		return false
	}
	p.hits++
	return p.hits == p.fireAt
}

// Record appends the line "name n action pid" to the file at logPath, and ignores errors. If sync is true, the line is
// on disk when Record returns.
func (p *Point) Record(logPath string, sync bool) {
	f, err := os.OpenFile(logPath, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return
	}
	defer f.Close()
	action := map[syscall.Signal]string{syscall.SIGKILL: "kill", syscall.SIGSTOP: "stop"}[p.Signal]
	fmt.Fprintf(f, "%s %d %s %d\n", p.name, p.fireAt, action, os.Getpid())
	if sync {
		_ = f.Sync()
	}
}
