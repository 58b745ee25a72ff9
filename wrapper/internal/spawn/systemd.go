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
	systemdDir  = "/run/systemd/system" // exists if and only if systemd is running
	unitTimeout = 2 * time.Second
)

// moveToOwnUnit moves the wrapper into its own systemd scope, in the background. Upgrading the minion stops the
// minion's whole unit, which would otherwise end running commands. The returned channel is closed when the move has
// finished or failed, or at once without systemd. After a failure, the wrapper stays in its unit.
//
// This is the call that `systemd-run --scope` makes before it starts a process. Making it with busctl for a running
// process means that a rejection by systemd does no harm.
func moveToOwnUnit(ctx context.Context, launch string, log *slog.Logger) <-chan struct{} {
	done := make(chan struct{})
	if _, err := os.Stat(systemdDir); err != nil {
		close(done)
		return done
	}
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, unitTimeout)
		defer cancel()
		pid := strconv.Itoa(os.Getpid())
		unit := fmt.Sprintf("sp_wrapper-%s-%s.scope", launch, pid)
		out, err := startUnit(ctx, unit, pid)
		if err != nil {
			log.Info("staying in the caller's systemd unit", "err", err, "text", string(bytes.TrimSpace(out)))
			return
		}
		_ = awaitUnit(ctx, "self", unit)
	}()
	return done
}

// oomPolicyContinue makes systemd leave a unit's other processes running when the OOM killer kills one of them. By
// default, systemd would stop the rest of the command, and also the wrapper, possibly before it has reported the
// result.
var oomPolicyContinue = []string{"OOMPolicy", "s", "continue"}

// startUnit requests a new systemd scope that contains pid, and returns the output of busctl. Scopes support OOMPolicy
// only since systemd 253, so startUnit retries without that property if the first call fails.
func startUnit(ctx context.Context, unit, pid string, extraProperties ...[]string) (out []byte, err error) {
	for _, policy := range [][]string{oomPolicyContinue, nil} {
		properties := extraProperties
		if policy != nil {
			properties = append(slices.Clip(extraProperties), policy)
		}
		cmd := exec.CommandContext(ctx, "busctl", startUnitArgs(unit, pid, properties...)...)
		if out, err = bounded.CombinedOutput(cmd); err == nil {
			return out, nil
		}
	}
	return out, err
}

// startUnitArgs returns the busctl arguments that create a scope. extraProperties are added to those that every scope
// has.
//
// The scope is ordered after network.target, so that at shutdown it is stopped before the network. The result can then
// still reach a node, and the shutdown doesn't wait for a wrapper that has no network.
func startUnitArgs(unit, pid string, extraProperties ...[]string) []string {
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

// awaitUnit waits until the process is in the unit. startUnit only requests the move.
func awaitUnit(ctx context.Context, pid, unit string) error {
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
