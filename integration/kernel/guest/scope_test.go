//go:build kernel

package guest

import (
	"regexp"
	"testing"
)

func withAndWithoutDBus(t *testing.T, test func(*testing.T)) {
	t.Run("with D-Bus", func(t *testing.T) {
		shell(t, "busctl status org.freedesktop.systemd1")
		test(t)
	})
	t.Run("without D-Bus", func(t *testing.T) {
		stopDBus(t)
		test(t)
	})
}

// stopDBus makes the machine like one without the package dbus, until the test ends.
func stopDBus(t *testing.T) {
	t.Helper()
	t.Cleanup(func() {
		shell(t, `systemctl unmask --runtime dbus.socket dbus.service
			systemctl start dbus.socket dbus.service systemd-logind`)
	})
	shell(t, `systemctl stop systemd-logind
		systemctl mask --runtime --now dbus.socket dbus.service
		rm -f /run/dbus/system_bus_socket`)
	if out, err := tryShell("busctl status org.freedesktop.systemd1"); err == nil {
		t.Fatalf("D-Bus still answers: %s", out)
	}
}

// The node's unit replaces that of the Salt minion, whose packages have KillMode=mixed.
func TestCommandSurvivesRestartOfUnit(t *testing.T) {
	withAndWithoutDBus(t, func(t *testing.T) {
		startNode(t, "", "KillMode=mixed")

		t.Run("new wrapper", restartUnitDuringCommand)

		startWaitingWrapper(t)
		t.Run("waiting wrapper", restartUnitDuringCommand)
	})
}

func restartUnitDuringCommand(t *testing.T) {
	run := hold(t, "hold")
	t.Logf("the command is in %s", run.command.read(t, "cgroup"))

	shell(t, "systemctl restart saltpeter; spctl cluster wait")

	run.finish(t)
}

// Each run asks systemd for two scopes: one for its wrapper, and one for its limit.
func TestEveryRunGetsScopesWithoutDBus(t *testing.T) {
	stopDBus(t)
	startNode(t, manualJob("where", "cat /proc/$PPID/cgroup /proc/self/cgroup", "limits: {memory: 64MiB}"))
	want := regexp.MustCompile(`(?s)/sp_wrapper-\S+\.scope\n.*/sp_command-\S+\.scope\n`)

	for i := range 30 {
		out, err := tryShell("spctl start --follow where")

		if err != nil || !want.MatchString(out+"\n") {
			t.Fatalf("run %d: error %v, want a scope for the wrapper and one for the command:\n%s", i+1, err, out)
		}
	}
}
