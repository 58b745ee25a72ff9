package rig

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// CheckAllAlive returns an error if any node's process has exited.
func (c *Cluster) CheckAllAlive() error {
	for _, n := range c.Nodes {
		if !n.Alive() {
			return fmt.Errorf("%s ended by itself: %s", n.Name, n.Proc.ProcessState)
		}
	}
	return nil
}

// CheckOnlyNodesRunning returns an error if the cluster has any process other than its nodes and idle standby wrappers.
// docs/salt.md: "The wrapper waits for commands (sp_wrapper wait, about 10 MB of memory) and exits after 5 idle
// minutes."
func (c *Cluster) CheckOnlyNodesRunning() error {
	nodePIDs := make(map[int]bool)
	for _, n := range c.Nodes {
		if n.Alive() {
			nodePIDs[n.Pid()] = true
			nodePIDs[n.Proc.Process.Pid] = true
		}
	}
	for _, pid := range findProcesses(c.Dir) {
		if !nodePIDs[pid] && !isIdleStandbyWrapper(pid) {
			return fmt.Errorf("process %d still runs", pid)
		}
	}
	return nil
}

// isIdleStandbyWrapper reports whether the process is a standby wrapper that has no child processes.
func isIdleStandbyWrapper(pid int) bool {
	procDir := filepath.Join("/proc", strconv.Itoa(pid))
	cmdline, err := os.ReadFile(filepath.Join(procDir, "cmdline"))
	args := strings.Split(string(cmdline), "\x00")
	if err != nil || len(args) < 2 || args[1] != "waiting" {
		return false
	}
	childLists, err := filepath.Glob(filepath.Join(procDir, "task", "*", "children"))
	for _, list := range childLists {
		children, readErr := os.ReadFile(list) // a thread that has exited has no such file
		if readErr == nil && len(children) > 0 {
			return false
		}
	}
	return err == nil
}

// LogErrors returns a violation for each panic, data race or error in the nodes' logs. The time of a violation is the
// most recent timestamp in the log up to that line.
func (c *Cluster) LogErrors() []Violation {
	var violations []Violation
	for _, n := range c.Nodes {
		log, err := os.ReadFile(n.logPath())
		if err != nil {
			continue
		}
		at := time.Now()
		for text := range strings.Lines(string(log)) {
			if stamp, ok := strings.CutPrefix(text, "time="); ok {
				stamp, _, _ = strings.Cut(stamp, " ")
				if t, err := time.Parse(time.RFC3339, stamp); err == nil {
					at = t
				}
			}
			if strings.HasPrefix(text, "panic:") || strings.HasPrefix(text, "error:") ||
				strings.Contains(text, "DATA RACE") || strings.Contains(text, "level=ERROR") {
				violations = append(violations, Violation{"log", at, n.Name + ": " + strings.TrimSpace(text)})
			}
		}
	}
	return violations
}

// LogTails returns the end of each node's log. If a node panicked, it returns the start of the last panic instead.
func (c *Cluster) LogTails() string {
	var b strings.Builder
	for _, n := range c.Nodes {
		text, err := os.ReadFile(n.logPath())
		if err != nil {
			continue
		}
		from := max(0, len(text)-600)
		if i := bytes.LastIndex(text, []byte("\npanic:")); i >= 0 {
			from = i
		}
		fmt.Fprintf(&b, "\n%s: …%s", n.Name, text[from:min(len(text), from+2000)])
	}
	return b.String()
}
