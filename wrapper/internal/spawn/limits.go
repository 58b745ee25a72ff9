package spawn

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A job's "memory" and "cpus" limits apply to all of its processes together. The kernel enforces them through a control
// group (cgroup), which the wrapper gets by putting the command into a systemd unit of its own. The limits that apply
// to each process separately are in rlimit.go.

// applyCgroupLimits moves a process into a new systemd unit that enforces the job's "memory" and "cpus" limits, if it
// has any. Call it before the command starts running, so that the command's children belong to the unit too.
func applyCgroupLimits(ctx context.Context, pid int, spec *model.CommandSpec) error {
	properties := cgroupProperties(spec.Limits)
	if len(properties) == 0 {
		return nil
	}
	if _, err := os.Stat(systemdDir); err != nil {
		return errors.New("limits for memory and cpus need systemd, which is not running here")
	}

	ctx, cancel := context.WithTimeout(ctx, systemdUnitTimeout)
	defer cancel()
	unit := commandUnitName(spec.Run, pid)
	if err := moveToNewScope(ctx, unit, pid, properties); err != nil {
		return fmt.Errorf("set limits for memory and cpus: %w", err)
	}

	// In some containers, systemd accepts limits that have no effect. So check that the kernel enforces them.
	controllerByLimit := map[string]string{model.LimitMemory: "memory", model.LimitCPUs: "cpu"}
	for name, controller := range controllerByLimit {
		if _, limited := spec.Limits[name]; !limited {
			continue
		}
		if err := awaitCgroupController(ctx, pid, unit, controller); err != nil {
			return fmt.Errorf("set limit %s: %w", name, err)
		}
	}
	return nil
}

// cgroupProperties returns the properties of a systemd unit that enforce a job's memory and cpus limits.
func cgroupProperties(limits model.Limits) (properties []unitProperty) {
	if maxBytes, ok := limits[model.LimitMemory]; ok {
		properties = []unitProperty{{"MemoryMax", uint64(maxBytes)}, {"MemorySwapMax", uint64(0)}}
	}
	if milliCPUs, ok := limits[model.LimitCPUs]; ok {
		microsPerSecond := milliCPUs * 1000
		properties = append(properties, unitProperty{"CPUQuotaPerSecUSec", uint64(microsPerSecond)})
	}
	return properties
}

// cgroupControllerTimeout is how long to wait for a cgroup limit to take effect on a process. Some systems have one
// cgroup hierarchy per controller, and systemd needs time to update them all.
const cgroupControllerTimeout = 500 * time.Millisecond

// awaitCgroupController waits until a cgroup controller, such as "memory", is active for the process in the given
// systemd unit. It returns an error if that takes longer than cgroupControllerTimeout.
func awaitCgroupController(ctx context.Context, pid int, unit, controller string) error {
	ctx, cancel := context.WithTimeout(ctx, cgroupControllerTimeout)
	defer cancel()
	for {
		cgroups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		if err != nil || isCgroupLimitEnforced(string(cgroups), unit, controller, "/sys/fs/cgroup") {
			return err
		}
		if !sleep.For(ctx, 2*time.Millisecond) {
			return errors.New("its cgroup controller is not enabled for systemd units on this machine")
		}
	}
}

// commandUnitName returns a valid name for the systemd unit of a run's command. The name includes the run ID, so that
// operators can find the unit.
func commandUnitName(run string, pid int) string {
	sanitize := func(r rune) rune {
		allowed := unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("_.-", r)
		if r <= unicode.MaxASCII && allowed {
			return r
		}
		return '_'
	}

	const maxRunLength = 200
	name := strings.Map(sanitize, run)
	if len(name) > maxRunLength {
		name = name[len(name)-maxRunLength:]
	}
	return fmt.Sprintf("sp_command-%s-%d.scope", name, pid)
}

// isCgroupLimitEnforced reports whether a cgroup controller, such as "memory", is active for a systemd unit. cgroups is
// the content of /proc/PID/cgroup for a process in the unit, and root is where the cgroup file system is mounted.
func isCgroupLimitEnforced(cgroups, unit, controller, root string) bool {
	for line := range strings.Lines(cgroups) {
		// A line has the form "ID:CONTROLLERS:PATH", such as "4:cpu,cpuacct:/system.slice/x.scope".
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) < 3 {
			continue
		}
		controllers, path := parts[1], parts[2]
		if !strings.Contains(path, unit) {
			continue
		}

		// With cgroup v1, the line lists the active controllers.
		if slices.Contains(strings.Split(controllers, ","), controller) {
			return true
		}
		// With cgroup v2, the list is empty. An active controller has a file such as memory.max.
		_, err := os.Stat(filepath.Join(root, path, controller+".max"))
		if controllers == "" && err == nil {
			return true
		}
	}
	return false
}
