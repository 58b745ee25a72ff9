package wrapper

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/keys"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/fields"
	"github.com/syscollective/saltpeter/internal/wire"
	"github.com/syscollective/saltpeter/wrapper/internal/procfs"
)

// printUnsetDependenciesAndExit prints what Main has left unset, and ends the process before it dials anything.
func printUnsetDependenciesAndExit(deps Dependencies) Dependencies {
	unset := fields.Unset(deps)
	for _, part := range []struct {
		dependency any
		field      string
	}{
		{deps.Executor, "minion"}, {deps.Executor, "stateDir"}, {deps.Journal, "bootID"}, {deps.Locker, "dir"},
		{deps.Handover, "path"}, {deps.Handover, "args"},
	} {
		if reflect.Indirect(reflect.ValueOf(part.dependency)).FieldByName(part.field).IsZero() {
			unset = append(unset, fmt.Sprintf("%T.%s", part.dependency, part.field))
		}
	}
	dial := runtime.FuncForPC(reflect.ValueOf(deps.Dialer.(*webSocketDialer).dial).Pointer())
	if !strings.Contains(dial.Name(), "withDNSCache") {
		unset = append(unset, "the cache of addresses")
	}
	fmt.Print("unset: ", unset)
	os.Exit(0)
	return deps
}

// A session accepts many nil dependencies, and silently does without their safeguards. A standby wrapper of a Salt
// minion needs them all.
func TestProgramSetsEveryDependency(t *testing.T) {
	dir := t.TempDir()
	cluster := "wiring-test-" + strconv.Itoa(os.Getpid())
	t.Setenv("XDG_STATE_HOME", dir)
	if _, err := os.Stat(stateBaseDir()); os.IsNotExist(err) { // root's state directory is always in /var/lib
		t.Cleanup(func() { os.Remove(stateBaseDir()) })
	}
	t.Cleanup(func() { os.Remove(filepath.Dir(defaultStateDir(cluster, "m1"))) })
	key := writePEM(t, &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(testSaltKey())})
	cmd := exec.Command(os.Args[0], modeWaiting, "--machine", "m1", "--cluster", cluster,
		"--urls", "wss://node.invalid", "--pin", keys.Pin{1}.String(), "--identity", identitySalt, "--key", key,
		"--state", dir, "--program", "sp_wrapper")
	cmd.Env = append(os.Environ(), wire.MinionEventsEnv+"="+dir)

	out, err := cmd.CombinedOutput()

	if err != nil || !strings.HasSuffix(string(out), "unset: []") {
		t.Errorf("the wrapper printed %q (%v), want nothing unset", out, err)
	}
}

// The nodes tell a reboot, and two hosts with one name, from these facts.
func TestBinaryDescribesItsHost(t *testing.T) {
	spec := defaultSpec()
	spec.Command = "true"
	machine := newTestMachine(t, "", spec)

	machine.launch(t)
	machine.waitForFinalUpdate(t)
	machine.waitForExit(t)

	machine.gateway.node.state.mu.Lock()
	defer machine.gateway.node.state.mu.Unlock()
	hello := machine.gateway.node.lastHello
	host, _ := os.Hostname()
	_, initErr := procfs.ReadStat(1) // hidepid conceals it
	hasInitStart := hello.PID1Start != model.UnknownPID1Start || initErr != nil
	if hello.BootID != procfs.BootID() || hello.Host != host || hello.WrapperVersion == "" || !hasInitStart {
		t.Errorf("hello = %+v, want the boot ID, host name, version and start time of init", hello)
	}
}

// G8: a signal to the process group of the minion or node that has launched a wrapper must not reach the wrapper.
func TestBinaryLeavesSessionOfItsLauncher(t *testing.T) {
	spec := defaultSpec()
	spec.Command = `echo $PPID $(cut -d' ' -f6 /proc/$PPID/stat)`
	machine := newTestMachine(t, "", spec)

	machine.launch(t)
	target := machine.waitForFinalUpdate(t)
	machine.waitForExit(t)

	pid, session, _ := strings.Cut(strings.TrimSpace(string(target.out)), " ")
	if pid == "" || pid != session {
		t.Errorf("wrapper %s is in session %s, want its own", pid, session)
	}
}
