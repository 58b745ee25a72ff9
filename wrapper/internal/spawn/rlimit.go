package spawn

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/syscollective/saltpeter"
)

// prlimitFunc is the signature of unix.Prlimit, which tests replace.
type prlimitFunc func(pid, resource int, limit, old *unix.Rlimit) error

// setRlimit sets both the soft and the hard value of one resource limit of a process.
//
// Linux does not allow an unlimited number of open files. For open files, "unlimited" therefore becomes the kernel's
// maximum, fs.nr_open. Without CAP_SYS_RESOURCE, it becomes the current hard limit.
func setRlimit(pid int, limit rlimit, prlimit prlimitFunc) error {
	resource := rlimitResources[limit.Name]
	set := func(value uint64) error { return prlimit(pid, resource, &unix.Rlimit{Cur: value, Max: value}, nil) }
	err := set(limit.Value)
	var current unix.Rlimit
	if !errors.Is(err, unix.EPERM) || prlimit(pid, resource, nil, &current) != nil {
		return err
	}
	if resource == unix.RLIMIT_NOFILE {
		ceiling := maxOpenFiles()
		if limit.Value == unix.RLIM_INFINITY {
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

// maxOpenFiles returns fs.nr_open, or the kernel's default if that can't be read.
func maxOpenFiles() uint64 {
	text, _ := os.ReadFile("/proc/sys/fs/nr_open")
	if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
		return n
	}
	return 1 << 20
}

// ExplainExceededLimit returns a message that says which resource limit probably ended a command, or "" if the exit
// code points to none. cpuTime must include the children that the command waited for.
//
// The result is a guess. The kernel does not report why it sent a signal, and a shell passes on a child's signal only
// as 128 plus its number.
func ExplainExceededLimit(limits saltpeter.Limits, code int, cpuTime time.Duration) string {
	isSet := func(name string) bool {
		value, ok := limits[name]
		return ok && value != saltpeter.Unlimited
	}
	switch syscall.Signal(code - 128) {
	case syscall.SIGKILL:
		// The limit applies to sampled time, which differs a little from the time that /proc reports.
		allowed := time.Duration(limits["cpu"]) * time.Second
		if isSet("cpu") && cpuTime >= allowed-max(allowed/20, time.Second/2) {
			return fmt.Sprintf("killed, probably for using up its CPU time of %v (limits: cpu)", allowed)
		}
		if isSet(saltpeter.LimitMemory) {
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
