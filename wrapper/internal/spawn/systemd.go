package spawn

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// This file puts a running process into a systemd unit of its own. Such a unit is called a scope. The request is the
// same as that of `systemd-run --scope`.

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
	go func() {
		defer close(done)
		if err := EnterOwnScope(ctx, launch); err != nil {
			log.Info("staying in the caller's systemd unit", "err", err)
		}
	}()
	return done
}

// EnterOwnScope moves this process into a new scope, whose name includes label. It does nothing without systemd.
func EnterOwnScope(ctx context.Context, label string) error {
	if _, err := os.Stat(systemdDir); err != nil {
		return nil //nolint:nilerr // without systemd, there is no unit to leave
	}
	ctx, cancel := context.WithTimeout(ctx, systemdUnitTimeout)
	defer cancel()
	return moveToNewScope(ctx, fmt.Sprintf("sp_wrapper-%s-%d.scope", label, os.Getpid()), os.Getpid(), nil)
}

// unitProperty is a setting of a systemd unit. The Go type of its value must match the setting's D-Bus type.
type unitProperty struct {
	Name  string
	Value any
}

// moveToNewScope asks systemd to create a scope with the given limits, and waits until the process is in it.
func moveToNewScope(ctx context.Context, unit string, pid int, limits []unitProperty) error {
	conn, err := connectToSystemd(ctx)
	if err != nil {
		return fmt.Errorf("connect to systemd: %w", err)
	}
	defer func() { _ = conn.Close() }()

	manager := conn.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1")
	for _, properties := range scopePropertySets(pid, limits) {
		const mode = "fail" // don't replace a conflicting systemd job
		var noAuxiliaryUnits []struct {
			Name       string
			Properties []unitProperty
		}
		err = manager.CallWithContext(ctx, "org.freedesktop.systemd1.Manager.StartTransientUnit", 0,
			unit, mode, properties, noAuxiliaryUnits).Err
		if err == nil {
			return awaitProcessInUnit(ctx, pid, unit)
		}
	}
	return fmt.Errorf("start %s: %w", unit, err)
}

// scopePropertySets returns the properties of a scope, followed by the subsets that older versions of systemd accept.
func scopePropertySets(pid int, limits []unitProperty) [][]unitProperty {
	all := slices.Concat(limits, []unitProperty{
		{"Description", "Saltpeter command"},
		{"PIDs", []uint32{uint32(pid)}},
		// With this order, a shutdown stops the scope while the network is still up. The command's result can then
		// reach a node, and the shutdown doesn't wait for a disconnected wrapper.
		{"After", []string{"network.target"}},
		// Since systemd 236: forget a scope that has failed, for example because its process exited too early. The
		// host would otherwise stay "degraded".
		{"CollectMode", "inactive-or-failed"},
		// Since systemd 253: keep the scope when the kernel kills one of its processes for lack of memory. By default
		// systemd would stop it, possibly before the wrapper has reported the result.
		{"OOMPolicy", "continue"},
	})
	return [][]unitProperty{all, all[:len(all)-1], all[:len(all)-2]}
}

// connectToSystemd prefers systemd's own socket, because a lean installation has no bus. The connection ends with ctx.
func connectToSystemd(ctx context.Context) (*dbus.Conn, error) {
	runtimeDir := "/run"
	bus := cmp.Or(os.Getenv("DBUS_SYSTEM_BUS_ADDRESS"), "unix:path=/run/dbus/system_bus_socket")
	if os.Geteuid() != 0 {
		runtimeDir = dbus.EscapeBusAddressValue(os.Getenv("XDG_RUNTIME_DIR"))
		bus = cmp.Or(os.Getenv("DBUS_SESSION_BUS_ADDRESS"), "unix:path="+runtimeDir+"/bus")
	}

	conn, directErr := dbus.Dial("unix:path="+runtimeDir+"/systemd/private", dbus.WithContext(ctx))
	if directErr == nil {
		if directErr = conn.Auth(nil); directErr == nil {
			return conn, nil
		}
	}
	conn, err := dbus.Connect(bus, dbus.WithContext(ctx))
	if err != nil {
		return nil, cmp.Or(ctx.Err(), errors.Join(directErr, err))
	}
	return conn, nil
}

// awaitProcessInUnit waits until systemd has moved the process into the unit, which may happen some time after the
// request.
func awaitProcessInUnit(ctx context.Context, pid int, unit string) error {
	for {
		cgroups, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
		if err != nil || bytes.Contains(cgroups, []byte(unit)) {
			return err
		}
		if !sleep.For(ctx, 2*time.Millisecond) {
			return ctx.Err()
		}
	}
}
