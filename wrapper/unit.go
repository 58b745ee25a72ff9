package wrapper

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
	systemdDir = "/run/systemd/system" // there exactly if systemd runs
	unitLimit  = 2 * time.Second
)

// moveToUnit moves this process into a scope of its own where systemd runs, so that an upgrade of the minion, which ends its
// whole unit, ends no command. The channel is closed when the move is over, or has failed: then things stay as they are.
//
// This is the call that `systemd-run --scope` makes for a process that is still to be started; here it is made by busctl for the one
// that runs already, so that a systemd that refuses costs nothing.
func moveToUnit(ctx context.Context, launch string, log *slog.Logger) <-chan struct{} {
	done := make(chan struct{})
	if _, err := os.Stat(systemdDir); err != nil {
		close(done)
		return done
	}
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, unitLimit)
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

// oomContinue has systemd leave the others alone when the kernel kills one process of a unit for its memory. By default it ends them
// all: the rest of the command, and the wrapper if that has not told its result in time.
var oomContinue = []string{"OOMPolicy", "s", "continue"}

// startUnit asks for the move. Scopes have an OOMPolicy since systemd 253: an older one refuses the first call.
func startUnit(ctx context.Context, unit, pid string, more ...[]string) (out []byte, err error) {
	for _, policy := range [][]string{oomContinue, nil} {
		properties := more
		if policy != nil {
			properties = append(slices.Clip(more), policy)
		}
		cmd := exec.CommandContext(ctx, "busctl", unitCall(unit, pid, properties...)...)
		if out, err = bounded.CombinedOutput(cmd); err == nil {
			return out, nil
		}
	}
	return out, err
}

// unitCall gives the arguments of busctl; more are properties beside those that every unit has. What stands after the network is ended before it at a machine's
// shutdown: the result still finds a node, and nobody waits for one in vain.
func unitCall(unit, pid string, more ...[]string) []string {
	bus := "--system"
	if os.Geteuid() != 0 {
		bus = "--user"
	}
	return slices.Concat([]string{
		bus, "--quiet", "call", "org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager",
		"StartTransientUnit", "ssa(sv)a(sa(sv))", unit, "fail",
		strconv.Itoa(3 + len(more)), "Description", "s", "Saltpeter command", "PIDs", "au", "1", pid,
		"After", "as", "1", "network.target",
	}, slices.Concat(more...), []string{"0"})
}

// awaitUnit waits until the move has happened: the call only asks for it.
func awaitUnit(ctx context.Context, pid, unit string) error {
	for {
		b, err := os.ReadFile("/proc/" + pid + "/cgroup")
		if err != nil || bytes.Contains(b, []byte(unit)) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * time.Millisecond):
		}
	}
}
