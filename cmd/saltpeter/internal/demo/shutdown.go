package demo

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// shutdown kills the runs and then stops the nodes gracefully. Either step can fail or time out, for example if most
// nodes are down, so the caller must call killAllProcesses afterward.
func (d *demo) shutdown(ctx context.Context) {
	if d.initialized {
		d.printf("\nstopping runs … (press Ctrl-C again to stop immediately)\n")
		d.killRuns(ctx)
	}

	// Ask the nodes to stop, and wait up to ten seconds for them.
	for _, pid := range d.nodePIDs() {
		_ = syscall.Kill(pid, syscall.SIGTERM) // the node may have just exited
	}
	for range 40 {
		if len(d.nodePIDs()) == 0 || !sleep.For(ctx, 250*time.Millisecond) {
			return
		}
	}
}

// killRuns asks the cluster to kill all runs, and waits for them to end. It gives up if the cluster does not respond.
func (d *demo) killRuns(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()

	// Prevent new runs from starting while the current ones are killed.
	maintenanceCtx, cancelMaintenance := context.WithTimeout(ctx, 5*time.Second)
	defer cancelMaintenance()
	if _, err := d.client.MaintenanceOn(maintenanceCtx, "all", "",
		client.WindowOptions{Reason: "demo shutdown"}); err != nil {
		return
	}

	const maxRuns = 1000
	runs, err := d.client.Runs(ctx, url.Values{"state": {"running"}}, maxRuns)
	if err != nil {
		return
	}
	var allMachines []string
	for i := range runs.Items {
		_, _ = d.client.Kill(ctx, runs.Items[i].ID, allMachines) // the run may have finished already
	}

	for {
		status, err := d.client.Status(ctx)
		if err != nil || status.Value.Runs.Unfinished == 0 {
			return
		}
		if !sleep.For(ctx, 250*time.Millisecond) {
			return
		}
	}
}

// killAllProcesses kills what remains of the demo: the nodes, the wrappers, and the wrappers' commands.
func (d *demo) killAllProcesses() {
	// Repeat for about five seconds, until no process is left.
	for range 50 {
		nodes := d.nodePIDs()
		wrappers := d.wrapperPIDs()
		if len(nodes)+len(wrappers) == 0 {
			return
		}

		for _, pid := range nodes {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		for _, pid := range wrappers {
			// Each command has its own process group, so it must be killed separately. A negative PID means the group.
			for _, command := range childPIDs(pid) {
				_ = syscall.Kill(-command, syscall.SIGKILL)
				_ = syscall.Kill(command, syscall.SIGKILL)
			}
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// nodePIDs finds the nodes by their --data-dir argument.
func (d *demo) nodePIDs() []int { return d.findPIDsByPathArgument(`/n[0-9]`) }

// wrapperPIDs returns the process IDs of the demo's wrappers. It looks for processes that have a simulated machine's
// state directory on their command line.
func (d *demo) wrapperPIDs() []int { return d.findPIDsByPathArgument(`/machines/.*/machines/[^/]*`) }

// findPIDsByPathArgument finds processes by a path on their command line. The path must be the demo's directory
// followed by pattern, a regular expression. For example, "/n[0-9]" finds a process with the argument DIR/n1.
func (d demoDir) findPIDsByPathArgument(pattern string) []int {
	argPattern := regexp.MustCompile("^" + regexp.QuoteMeta(d.dir) + pattern + "$")
	return findPIDs(func(dir string) bool {
		cmdline, _ := os.ReadFile(dir + "/cmdline")
		return slices.ContainsFunc(bytes.Split(cmdline, []byte{0}), argPattern.Match)
	})
}

// childPIDs returns the current child processes of parent.
func childPIDs(parent int) []int {
	ppidLine := []byte(fmt.Sprintf("\nPPid:\t%d\n", parent))
	return findPIDs(func(dir string) bool {
		status, _ := os.ReadFile(dir + "/status")
		return bytes.Contains(status, ppidLine)
	})
}

// findPIDs returns the IDs of all matching processes, except the current one. It tests each process by calling
// matchesProcDir with the process's /proc/PID directory.
func findPIDs(matchesProcDir func(dir string) bool) (pids []int) {
	dirs, _ := filepath.Glob("/proc/[0-9]*") // fails only for a malformed pattern
	for _, dir := range dirs {
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil || pid == os.Getpid() {
			continue
		}
		if matchesProcDir(dir) {
			pids = append(pids, pid)
		}
	}
	return pids
}
