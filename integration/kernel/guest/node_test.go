//go:build kernel

package guest

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

const (
	packagedWrapper = "/usr/bin/sp_wrapper"
	// wrapperPath has a copy that tests can replace. The node prefers it to the packaged program.
	wrapperPath = "/usr/local/bin/sp_wrapper"

	// holdCommand records its PID, and then copies a named pipe to its output. It forks nothing, so a test can inspect
	// the very process that the wrapper has started.
	holdCommand = "echo $$ > /run/rig/pid; exec cat /run/rig/gate"
)

// manualJob returns the YAML of a job without a schedule. Each of the keys is a line such as "user: nobody".
func manualJob(name, command string, keys ...string) string {
	lines := []string{name + ":", "schedule: never", "targets: app-1", "command: " + strconv.Quote(command)}
	return strings.Join(append(lines, keys...), "\n  ") + "\n"
}

// startNode starts a node without history from the package's unit, and removes it when the test ends. The node has the
// given jobs and the job "hold". Each setting is a line for the unit's section [Service].
func startNode(t *testing.T, jobs string, settings ...string) {
	t.Helper()
	t.Cleanup(func() { removeNode(t) })
	shell(t, `mkdir -p /etc/systemd/system/saltpeter.service.d
		mkdir -m 777 /run/rig
		mkfifo -m 666 /run/rig/gate
		cp `+packagedWrapper+" "+wrapperPath)
	writeFile(t, "/etc/systemd/system/saltpeter.service.d/test.conf", "[Service]\n"+strings.Join(settings, "\n"))
	writeFile(t, "/etc/saltpeter/jobs.yaml",
		"saltpeter_config: {launcher: local, local_minions: [app-1]}\n"+manualJob("hold", holdCommand)+jobs)

	shell(t, "systemctl daemon-reload; systemctl start saltpeter")
	waitFor(t, "the node's jobs", func() bool {
		_, err := tryShell("spctl jobs show hold")
		return err == nil
	})
}

func removeNode(t *testing.T) {
	if t.Failed() {
		logs, _ := tryShell(`journalctl -b -o cat -n 10 -u saltpeter
			find /var/lib/sp_wrapper -name wrapper.log -exec tail -n 10 {} +`)
		t.Logf("the logs of the node and the wrappers end with:\n%s", logs)
	}
	// Wrappers outlive the node, and may still be in its unit.
	shell(t, `systemctl stop saltpeter
		systemctl kill -s KILL saltpeter 'sp_*.scope' || true
		systemctl stop 'sp_*.scope'
		systemctl reset-failed
		rm -rf /run/rig /etc/saltpeter/* /var/lib/saltpeter /var/lib/sp_wrapper /tmp/sp_wrapper_* `+wrapperPath)
}

// startRun starts a job, and returns the ID of the run.
func startRun(t *testing.T, job string) string {
	t.Helper()
	return shell(t, "spctl start --yes -o name "+job)
}

// A result is what the node has recorded about a run's only machine.
type result struct {
	State  string
	Code   int
	Output string
}

// waitForResult waits until a run has ended.
func waitForResult(t *testing.T, run string) result {
	t.Helper()
	output := shell(t, "spctl logs --follow --raw "+run)
	var machines struct{ Items []result }
	text := shell(t, "spctl runs machines -o json "+run)
	if err := json.Unmarshal([]byte(text), &machines); err != nil || len(machines.Items) != 1 {
		t.Fatalf("the machines of %s are %s (error %v), want one", run, text, err)
	}
	machines.Items[0].Output = output
	return machines.Items[0]
}

// A process is a PID.
type process int

// read returns a file of the process in /proc.
func (p process) read(t *testing.T, name string) string {
	t.Helper()
	return readFile(t, fmt.Sprintf("/proc/%d/%s", p, name))
}

// status returns a field of /proc/PID/status.
func (p process) status(t *testing.T, field string) string {
	t.Helper()
	_, rest, found := strings.Cut(p.read(t, "status"), "\n"+field+":")
	if !found {
		t.Fatalf("the status of process %d lacks %s", p, field)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}

func (p process) hasArgument(t *testing.T, argument string) bool {
	t.Helper()
	return slices.Contains(strings.Split(p.read(t, "cmdline"), "\x00"), argument)
}

func parseNumber(t *testing.T, text string) int {
	t.Helper()
	number, err := strconv.Atoi(text)
	if err != nil {
		t.Fatal(err)
	}
	return number
}

// A heldRun is a run whose command waits until the test releases it.
type heldRun struct {
	id               string
	command, wrapper process
	gate             *os.File
}

// hold starts a job whose command begins like holdCommand, and waits until that command reads the named pipe.
func hold(t *testing.T, job string) *heldRun {
	t.Helper()
	os.Remove("/run/rig/pid")
	run := &heldRun{id: startRun(t, job)}
	waitFor(t, "the command of "+run.id, func() bool {
		run.gate, _ = os.OpenFile("/run/rig/gate", os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
		return run.gate != nil
	})
	t.Cleanup(func() { run.gate.Close() })

	run.command = process(parseNumber(t, readFile(t, "/run/rig/pid")))
	run.wrapper = process(parseNumber(t, run.command.status(t, "PPid")))
	return run
}

// release sends text to the command, and waits for the run's result.
func (r *heldRun) release(t *testing.T, text string) result {
	t.Helper()
	if _, err := r.gate.WriteString(text); err != nil {
		t.Fatalf("the command of %s is gone: %v", r.id, err)
	}
	r.gate.Close()
	return waitForResult(t, r.id)
}

// finish releases holdCommand, and checks that its output and its success arrive.
func (r *heldRun) finish(t *testing.T) {
	t.Helper()
	if got, want := r.release(t, "released"), (result{State: "ok", Output: "released"}); got != want {
		t.Fatalf("%s ended with %+v, want %+v", r.id, got, want)
	}
}

// waitForWrapper waits until commands get a waiting wrapper other than previous, and returns it. previous may be 0.
func waitForWrapper(t *testing.T, previous process) (wrapper process) {
	t.Helper()
	// Looking for the process first is much cheaper than running one command after another.
	waitFor(t, "a new waiting wrapper", func() bool {
		newest, err := tryShell("pgrep --newest -f '^sp_wrapper waiting'")
		return err == nil && newest != fmt.Sprint(previous)
	})
	waitFor(t, "a command of the new waiting wrapper", func() bool {
		run := hold(t, "hold")
		defer run.finish(t)
		wrapper = run.wrapper
		return wrapper != previous && wrapper.hasArgument(t, "waiting")
	})
	return wrapper
}

// startWaitingWrapper adds a frequent job, for which the node starts a waiting wrapper. It returns that wrapper once
// manual runs use it too.
func startWaitingWrapper(t *testing.T) process {
	t.Helper()
	writeFile(t, "/etc/saltpeter/frequent.yaml",
		"frequent: {schedule: '*/10 * * * * * *', targets: app-1, command: ':'}")
	shell(t, "spctl config reload")
	return waitForWrapper(t, 0)
}

// installWrapper replaces the wrapper's program with a new file, as an upgrade does.
func installWrapper(t *testing.T, program string) {
	t.Helper()
	shell(t, fmt.Sprintf("cp %s %[2]s.new; mv %[2]s.new %[2]s", program, wrapperPath))
}

// handOver makes a waiting wrapper hand over to the packaged program, and returns the successor.
func handOver(t *testing.T, predecessor process) process {
	t.Helper()
	installWrapper(t, packagedWrapper)
	return waitForSuccessor(t, predecessor)
}

func waitForSuccessor(t *testing.T, predecessor process) process {
	t.Helper()
	successor := waitForWrapper(t, predecessor)
	if !successor.hasArgument(t, "--ready") { // only a predecessor passes this option
		t.Fatalf("the node has started wrapper %d, so there was no handover", successor)
	}
	return successor
}
