package wrapper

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

// resources are the limits that the kernel has for each process, by their names in limits.conf.
var resources = map[string]int{
	"as": unix.RLIMIT_AS, "core": unix.RLIMIT_CORE, "cpu": unix.RLIMIT_CPU, "data": unix.RLIMIT_DATA, "fsize": unix.RLIMIT_FSIZE, "memlock": unix.RLIMIT_MEMLOCK,
	"nofile": unix.RLIMIT_NOFILE, "nproc": unix.RLIMIT_NPROC, "sigpending": unix.RLIMIT_SIGPENDING, "stack": unix.RLIMIT_STACK,
}

// limit is one of them with its value.
type limit struct {
	Name string `json:"name"`
	Most uint64 `json:"most"`
}

// processLimits gives those that are set for each process.
func processLimits(all saltpeter.Limits) (list []limit, err error) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if name == saltpeter.LimitMemory || name == saltpeter.LimitCPUs {
			continue
		}
		if _, ok := resources[name]; !ok {
			return nil, fmt.Errorf("limit %s is not known to this sp_wrapper", name)
		}
		most := uint64(all[name])
		if all[name] == saltpeter.Unlimited {
			most = unix.RLIM_INFINITY
		}
		list = append(list, limit{name, most})
	}
	return list, nil
}

// setLimits sets limits of a process that is about to become the command.
func setLimits(pid int, list []limit) error {
	for _, l := range list {
		if err := setLimit(pid, l, unix.Prlimit); err != nil {
			return fmt.Errorf("set limit %s: %w", l.Name, err)
		}
	}
	return nil
}

// confine moves a process that is about to become the command into a systemd unit that has its limits for memory and processors. What it starts
// belongs to that too.
func confine(ctx context.Context, pid int, spec *saltpeter.Spec) error {
	var properties [][]string
	if most, ok := spec.Limits[saltpeter.LimitMemory]; ok {
		properties = append(properties, []string{"MemoryMax", "t", strconv.FormatInt(most, 10)}, []string{"MemorySwapMax", "t", "0"})
	}
	if thousandths, ok := spec.Limits[saltpeter.LimitCPUs]; ok {
		properties = append(properties, []string{"CPUQuotaPerSecUSec", "t", strconv.FormatInt(thousandths*1000, 10)})
	}
	if len(properties) == 0 {
		return nil
	}
	if _, err := os.Stat(systemdDir); err != nil {
		return errors.New("limits for memory and cpus need systemd, which is not running here")
	}
	ctx, cancel := context.WithTimeout(ctx, unitLimit)
	defer cancel()
	unit := unitName(spec.Run, pid)
	out, err := startUnit(ctx, unit, strconv.Itoa(pid), properties...)
	if err == nil {
		err = awaitUnit(ctx, strconv.Itoa(pid), unit)
	}
	if err != nil {
		return fmt.Errorf("set limits for memory and cpus: %w: %s", err, bytes.TrimSpace(out))
	}
	for name, controller := range map[string]string{saltpeter.LimitMemory: "memory", saltpeter.LimitCPUs: "cpu"} {
		if _, limited := spec.Limits[name]; !limited {
			continue
		}
		if err := awaitLimit(ctx, pid, unit, controller); err != nil {
			return fmt.Errorf("set limit %s: %w", name, err)
		}
	}
	return nil
}

// holdLimit is how long systemd may take from the first to the last tree of groups, where each controller has its own.
const holdLimit = 500 * time.Millisecond

// awaitLimit waits until the kernel holds a process to the limits of a controller.
func awaitLimit(ctx context.Context, pid int, unit, controller string) error {
	ctx, cancel := context.WithTimeout(ctx, holdLimit)
	defer cancel()
	for {
		groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		if err != nil || counts(string(groups), unit, controller, "/sys/fs/cgroup") {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.New("the kernel does not count it for units here")
		case <-time.After(2 * time.Millisecond):
		}
	}
}

// unitName gives a name by which people find the unit of a run, in the letters and the length that systemd allows.
func unitName(run string, pid int) string {
	allowed := func(r rune) rune {
		if r < 128 && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("_.-", r)) {
			return r
		}
		return '_'
	}
	const most = 200
	name := strings.Map(allowed, run)
	return fmt.Sprintf("sp_command-%s-%d.scope", name[max(0, len(name)-most):], pid)
}

// counts reports whether the kernel holds a unit to the limits of a controller, by the groups of a process in it: systemd takes them also where it
// does not, as in some containers.
func counts(groups, unit, controller, root string) bool {
	for line := range strings.Lines(groups) {
		parts := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(parts) < 3 || !strings.Contains(parts[2], unit) {
			continue
		}
		if slices.Contains(strings.Split(parts[1], ","), controller) { // the first version of groups has a tree for each
			return true
		}
		if _, err := os.Stat(filepath.Join(root, parts[2], controller+".max")); parts[1] == "" && err == nil {
			return true
		}
	}
	return false
}
