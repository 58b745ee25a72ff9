package spawn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
)

// rlimitResources maps the names of per-process limits, as used in limits.conf, to their resource numbers.
var rlimitResources = map[string]int{
	"as":         unix.RLIMIT_AS,
	"core":       unix.RLIMIT_CORE,
	"cpu":        unix.RLIMIT_CPU,
	"data":       unix.RLIMIT_DATA,
	"fsize":      unix.RLIMIT_FSIZE,
	"memlock":    unix.RLIMIT_MEMLOCK,
	"nofile":     unix.RLIMIT_NOFILE,
	"nproc":      unix.RLIMIT_NPROC,
	"sigpending": unix.RLIMIT_SIGPENDING,
	"stack":      unix.RLIMIT_STACK,
}

// rlimit is the value of one per-process limit. Name is a key of rlimitResources.
type rlimit struct {
	Name  string `json:"name"`
	Value uint64 `json:"most"`
}

// rlimitsFromJobLimits returns the per-process limits among a job's limits, sorted by name. The "memory" and "cpus"
// limits are omitted, because applyCgroupLimits sets them.
func rlimitsFromJobLimits(limits saltpeter.Limits) (rlimits []rlimit, err error) {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if name == saltpeter.LimitMemory || name == saltpeter.LimitCPUs {
			continue
		}
		if _, ok := rlimitResources[name]; !ok {
			return nil, fmt.Errorf("limit %s is not known to this sp_wrapper", name)
		}
		value := uint64(limits[name])
		if limits[name] == saltpeter.Unlimited {
			value = unix.RLIM_INFINITY
		}
		rlimits = append(rlimits, rlimit{name, value})
	}
	return rlimits, nil
}

// setRlimits sets the limits of a process whose command has not started running yet.
func setRlimits(pid int, rlimits []rlimit) error {
	for _, limit := range rlimits {
		if err := setRlimit(pid, limit, unix.Prlimit); err != nil {
			return fmt.Errorf("set limit %s: %w", limit.Name, err)
		}
	}
	return nil
}

// applyCgroupLimits moves a process into a new systemd unit that has the job's memory and cpus limits. It must be
// called before the command starts running, so that the command's children belong to the unit too. It does nothing if
// the job has neither limit.
func applyCgroupLimits(ctx context.Context, pid int, spec *saltpeter.CommandSpec) error {
	var properties [][]string
	if maxBytes, ok := spec.Limits[saltpeter.LimitMemory]; ok {
		properties = append(properties,
			[]string{"MemoryMax", "t", strconv.FormatInt(maxBytes, 10)},
			[]string{"MemorySwapMax", "t", "0"})
	}
	if milliCPUs, ok := spec.Limits[saltpeter.LimitCPUs]; ok {
		properties = append(properties, []string{"CPUQuotaPerSecUSec", "t", strconv.FormatInt(milliCPUs*1000, 10)})
	}
	if len(properties) == 0 {
		return nil
	}
	if _, err := os.Stat(systemdDir); err != nil {
		return errors.New("limits for memory and cpus need systemd, which is not running here")
	}
	ctx, cancel := context.WithTimeout(ctx, systemdUnitTimeout)
	defer cancel()
	unit := commandUnitName(spec.Run, pid)
	out, err := startSystemdScope(ctx, unit, strconv.Itoa(pid), properties...)
	if err == nil {
		err = awaitProcessInUnit(ctx, strconv.Itoa(pid), unit)
	}
	if err != nil {
		return fmt.Errorf("set limits for memory and cpus: %w: %s", err, bytes.TrimSpace(out))
	}
	for name, controller := range map[string]string{saltpeter.LimitMemory: "memory", saltpeter.LimitCPUs: "cpu"} {
		if _, limited := spec.Limits[name]; !limited {
			continue
		}
		if err := awaitCgroupController(ctx, pid, unit, controller); err != nil {
			return fmt.Errorf("set limit %s: %w", name, err)
		}
	}
	return nil
}

// cgroupControllerTimeout is how long to wait for a cgroup limit to take effect on a process. Some systems have one
// cgroup hierarchy per controller, and systemd needs time to update them all.
const cgroupControllerTimeout = 500 * time.Millisecond

// awaitCgroupController waits until the kernel enforces the limits of a cgroup controller on the process.
func awaitCgroupController(ctx context.Context, pid int, unit, controller string) error {
	ctx, cancel := context.WithTimeout(ctx, cgroupControllerTimeout)
	defer cancel()
	for {
		cgroups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		if err != nil || isCgroupLimitEnforced(string(cgroups), unit, controller, "/sys/fs/cgroup") {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.New("its cgroup controller is not enabled for systemd units on this machine")
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// commandUnitName returns the name of the systemd unit for a run's command. The name includes the run ID so that
// operators can find the unit, and has only the characters and length that systemd allows.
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
	return fmt.Sprintf("sp_command-%s-%d.scope", name[max(0, len(name)-maxRunLength):], pid)
}

// isCgroupLimitEnforced reports whether the kernel enforces a cgroup controller's limits on a systemd unit. In some
// containers, systemd accepts limits that have no effect.
//
// The cgroups argument is the content of /proc/PID/cgroup for a process in the unit. The root argument is the cgroup
// mount point.
func isCgroupLimitEnforced(cgroups, unit, controller, root string) bool {
	for line := range strings.Lines(cgroups) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) < 3 || !strings.Contains(parts[2], unit) {
			continue
		}
		// cgroup v1 has a separate hierarchy for each controller.
		if slices.Contains(strings.Split(parts[1], ","), controller) {
			return true
		}
		_, err := os.Stat(filepath.Join(root, parts[2], controller+".max"))
		if parts[1] == "" && err == nil {
			return true
		}
	}
	return false
}
