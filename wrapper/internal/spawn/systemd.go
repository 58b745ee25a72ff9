package spawn

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/internal/bounded"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// This file puts a running process into a systemd unit of its own. Such a unit is called a scope. It is created with
// busctl, which calls systemd's D-Bus interface from the command line.

const (
	// systemdDir is a directory that exists if and only if systemd is running.
	systemdDir = "/run/systemd/system"
	// systemdUnitTimeout is how long systemd may take to create a unit and move a process into it.
	systemdUnitTimeout = 2 * time.Second
)

// moveToOwnSystemdUnit moves the wrapper out of the Salt minion's systemd unit, in the background. Otherwise an upgrade
// of the minion would stop the wrapper and its commands too.
//
// The returned channel is closed when the attempt is over. If it fails or there is no systemd, the wrapper stays where
// it is.
func moveToOwnSystemdUnit(ctx context.Context, launch string, log *slog.Logger) <-chan struct{} {
	done := make(chan struct{})
	if _, err := os.Stat(systemdDir); err != nil {
		close(done)
		return done
	}
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, systemdUnitTimeout)
		defer cancel()
		pid := strconv.Itoa(os.Getpid())
		unit := fmt.Sprintf("sp_wrapper-%s-%s.scope", launch, pid)
		out, err := startSystemdScope(ctx, unit, pid)
		if err != nil {
			log.Info("staying in the caller's systemd unit", "err", err, "text", string(bytes.TrimSpace(out)))
			return
		}
		_ = awaitProcessInUnit(ctx, "self", unit)
	}()
	return done
}

// oomPolicyContinue is the property that keeps a systemd unit running when the kernel kills one of its processes for
// lack of memory. By default systemd would stop the whole unit, possibly before the wrapper has reported the result.
var oomPolicyContinue = []string{"OOMPolicy", "s", "continue"}

// collectIfFailed makes systemd forget a scope that has failed, as one does whose process exits too early. The host
// would otherwise stay "degraded".
var collectIfFailed = []string{"CollectMode", "s", "inactive-or-failed"}

// startSystemdScope asks systemd to create a scope that contains the process pid, and returns the output of busctl.
// Each property is a name, a D-Bus type and a value.
func startSystemdScope(ctx context.Context, unit, pid string, extraProperties ...[]string) ([]byte, error) {
	start := func(properties [][]string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, "busctl", busctlArgsToStartScope(unit, pid, properties)...)
		return bounded.CombinedOutput(cmd)
	}

	// Scopes support CollectMode since systemd 236, and OOMPolicy since 253.
	for _, newer := range [][][]string{{collectIfFailed, oomPolicyContinue}, {collectIfFailed}} {
		if out, err := start(slices.Concat(extraProperties, newer)); err == nil {
			return out, nil
		}
	}
	return start(extraProperties)
}

// busctlArgsToStartScope returns the busctl arguments that create a systemd scope for the process pid. They make the
// same call as `systemd-run --scope`.
func busctlArgsToStartScope(unit, pid string, extraProperties [][]string) []string {
	bus := "--system"
	if os.Geteuid() != 0 {
		bus = "--user"
	}

	// Each property is a name, a D-Bus type and a value. An array value starts with its length.
	properties := [][]string{
		{"Description", "s", "Saltpeter command"},
		{"PIDs", "au", "1", pid},
		// With this order, a shutdown stops the scope while the network is still up. The command's result can then
		// reach a node, and the shutdown doesn't wait for a disconnected wrapper.
		{"After", "as", "1", "network.target"},
	}
	properties = append(properties, extraProperties...)

	args := []string{
		bus, "--quiet", "call",
		"org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager",
		"StartTransientUnit", "ssa(sv)a(sa(sv))", // the method, and the types of its four arguments
		unit,
		"fail", // the mode: don't replace a conflicting systemd job
		strconv.Itoa(len(properties)),
	}
	args = append(args, slices.Concat(properties...)...)
	return append(args, "0") // no auxiliary units
}

// awaitProcessInUnit waits until systemd has moved the process into the unit, which may happen some time after the
// request. pid may be "self".
func awaitProcessInUnit(ctx context.Context, pid, unit string) error {
	for {
		cgroups, err := os.ReadFile("/proc/" + pid + "/cgroup")
		if err != nil || bytes.Contains(cgroups, []byte(unit)) {
			return err
		}
		if !sleep.For(ctx, 2*time.Millisecond) {
			return ctx.Err()
		}
	}
}
