package spawn

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter/internal/model"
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

// rlimitsFromJobLimits converts a job's limits to rlimits, sorted by name. It omits "memory" and "cpus", because those
// are not per-process limits.
func rlimitsFromJobLimits(limits model.Limits) (rlimits []rlimit, err error) {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		if name == model.LimitMemory || name == model.LimitCPUs {
			continue
		}
		if _, ok := rlimitResources[name]; !ok {
			return nil, fmt.Errorf("limit %s is not known to this sp_wrapper", name)
		}
		value := uint64(limits[name])
		if limits[name] == model.Unlimited {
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

// leaveMemoryLimitsToShell makes a shell lower the limits "as" and "data" just before the command. The helper process
// can't lower them itself, because the Go runtime already exceeds most values, and crashes when it needs more memory.
func (p *execParams) leaveMemoryLimitsToShell() {
	ulimitOptions := map[string]string{"as": "-v", "data": "-d"}
	var script string
	var remaining []rlimit
	for _, limit := range p.Limits {
		var current unix.Rlimit
		_ = unix.Getrlimit(rlimitResources[limit.Name], &current) // after a failure, setRlimits gets the limit
		if option := ulimitOptions[limit.Name]; option != "" && limit.Value < current.Max {
			script += fmt.Sprintf("ulimit %s %d && ", option, limit.Value>>10)
		} else {
			remaining = append(remaining, limit)
		}
	}
	if script != "" {
		p.Limits = remaining
		p.Argv = append([]string{"/bin/sh", "-c", script + `exec "$@"`, "sh"}, p.Argv...)
	}
}

// prlimitFunc is the signature of unix.Prlimit. Tests pass a fake in its place.
type prlimitFunc func(pid, resource int, limit, old *unix.Rlimit) error

// setRlimit sets both the soft and the hard value of one resource limit of a process.
func setRlimit(pid int, limit rlimit, prlimit prlimitFunc) error {
	resource := rlimitResources[limit.Name]
	set := func(value uint64) error { return prlimit(pid, resource, &unix.Rlimit{Cur: value, Max: value}, nil) }
	err := set(limit.Value)
	if !errors.Is(err, unix.EPERM) {
		return err // nil if the limit was set
	}

	// The kernel did not permit the value. Read the current limit, to find a value that works or to explain the error.
	var current unix.Rlimit
	if prlimit(pid, resource, nil, &current) != nil {
		return err
	}
	if resource == unix.RLIMIT_NOFILE {
		ceiling := maxOpenFiles()
		if limit.Value == unix.RLIM_INFINITY {
			// Linux does not allow an unlimited number of open files, so use the kernel's maximum. Without
			// CAP_SYS_RESOURCE that may fail too, and the current hard limit is the most that can be set.
			if set(ceiling) == nil {
				return nil
			}
			return set(min(ceiling, current.Max))
		}
		if limit.Value > ceiling {
			return fmt.Errorf("%w: the machine's fs.nr_open is %d", err, ceiling)
		}
	}
	if limit.Value > current.Max {
		return fmt.Errorf("%w: raising it above the minion's hard limit of %d needs CAP_SYS_RESOURCE", err, current.Max)
	}
	return err
}

// maxOpenFiles returns the highest limit on open files that the kernel allows (fs.nr_open). If that setting can't be
// read, it returns the kernel's default.
func maxOpenFiles() uint64 {
	text, _ := os.ReadFile("/proc/sys/fs/nr_open")
	if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
		return n
	}
	const kernelDefault = 1 << 20
	return kernelDefault
}

// ExplainExceededLimit guesses from a command's exit code which resource limit ended it, and returns a message for the
// user. It returns "" if no limit seems responsible. cpuTime must include the children that the command waited for.
func ExplainExceededLimit(limits model.Limits, code int, cpuTime time.Duration) string {
	isSet := func(name string) bool {
		value, ok := limits[name]
		return ok && value != model.Unlimited
	}

	// The kernel does not report why it sent a signal, so this is a guess. A shell reports a signal as 128 plus its
	// number.
	switch syscall.Signal(code - 128) {
	case syscall.SIGKILL:
		// The kernel enforces the limit on sampled CPU time, which differs a little from the time that /proc reports.
		allowed := time.Duration(limits["cpu"]) * time.Second
		tolerance := max(allowed/20, time.Second/2) // 5%, but at least half a second
		if isSet("cpu") && cpuTime >= allowed-tolerance {
			return fmt.Sprintf("killed, probably for using up its CPU time of %v (limits: cpu)", allowed)
		}
		if isSet(model.LimitMemory) {
			return "killed, probably for using too much memory (limits: memory)"
		}
	case syscall.SIGXFSZ:
		if isSet("fsize") {
			return "killed for writing too large a file (limits: fsize)"
		}
	case syscall.SIGSEGV:
		for _, name := range []string{"stack", "as", "data"} {
			if isSet(name) {
				return fmt.Sprintf("segmentation fault, possibly for lack of memory (limits: %s)", name)
			}
		}
	}
	return ""
}
