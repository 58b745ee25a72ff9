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
)

const (
	systemdDir         = "/run/systemd/system" // exists if and only if systemd is running
	systemdUnitTimeout = 2 * time.Second
)

// moveToOwnSystemdUnit moves the wrapper into its own systemd scope, in the background. Otherwise an upgrade of the
// Salt minion would stop the minion's whole unit, and with it the running commands.
//
// The returned channel is closed when the move has finished or failed, or at once if there is no systemd. After a
// failure, the wrapper just stays in its current unit. The move uses busctl to make the same call as `systemd-run
// --scope`.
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

// oomPolicyContinue makes systemd leave a unit's other processes running when the OOM killer kills one of them. By
// default, systemd would stop the rest of the command, and also the wrapper, possibly before it has reported the
// result.
var oomPolicyContinue = []string{"OOMPolicy", "s", "continue"}

// startSystemdScope requests a new systemd scope that contains pid, and returns the output of busctl. If the first call
// fails, it retries without the OOMPolicy property, which scopes support only since systemd 253.
func startSystemdScope(ctx context.Context, unit, pid string, extraProperties ...[]string) (out []byte, err error) {
	for _, policy := range [][]string{oomPolicyContinue, nil} {
		properties := extraProperties
		if policy != nil {
			properties = append(slices.Clip(extraProperties), policy)
		}
		cmd := exec.CommandContext(ctx, "busctl", busctlArgsToStartScope(unit, pid, properties...)...)
		if out, err = bounded.CombinedOutput(cmd); err == nil {
			return out, nil
		}
	}
	return out, err
}

// busctlArgsToStartScope returns the busctl arguments that create a systemd scope with the standard properties plus
// extraProperties.
//
// The scope is ordered after network.target, so that a shutdown stops the scope while the network is still up. The
// command's result can then reach a node, and the shutdown doesn't wait for a disconnected wrapper.
func busctlArgsToStartScope(unit, pid string, extraProperties ...[]string) []string {
	bus := "--system"
	if os.Geteuid() != 0 {
		bus = "--user"
	}
	return slices.Concat([]string{
		bus, "--quiet", "call",
		"org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager",
		"StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "fail",
		strconv.Itoa(3 + len(extraProperties)), "Description", "s", "Saltpeter command", "PIDs", "au", "1", pid,
		"After", "as", "1", "network.target",
	}, slices.Concat(extraProperties...), []string{"0"})
}

// awaitProcessInUnit waits until systemd has moved the process into the unit. startSystemdScope only requests the move.
func awaitProcessInUnit(ctx context.Context, pid, unit string) error {
	for {
		cgroups, err := os.ReadFile("/proc/" + pid + "/cgroup")
		if err != nil || bytes.Contains(cgroups, []byte(unit)) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * time.Millisecond):
		}
	}
}
