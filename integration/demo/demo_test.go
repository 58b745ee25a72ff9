//go:build system

package demo

import (
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/vnet"
)

// TestDemoPrintedCommands runs the commands that the demo prints, in a different order. It then stops the demo with
// Ctrl-C while runs are active.
func TestDemoPrintedCommands(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitUntilReady()
	if out := d.mustRunPrinted("spctl status"); !strings.Contains(out, "3 nodes · leader n") ||
		!strings.Contains(out, "6 · 0 paused") {
		t.Errorf("status output lacks 3 nodes, a leader or \"6 · 0 paused\": %s", out)
	}
	if out := d.mustRunPrinted("spctl cluster status"); !strings.Contains(out, "(3 voters) · HEALTHY") {
		t.Errorf("cluster status does not show 3 healthy voters: %s", out)
	}
	if out := d.mustRunPrinted("spctl start hello --follow"); strings.Count(out, "hello from local-") != 3 {
		t.Errorf("start --follow does not show output from 3 machines: %s", out)
	}
	d.mustRunPrinted("spctl start long")
	if out := d.mustRunPrinted("spctl runs"); !strings.Contains(out, "long_") || !strings.Contains(out, "hello_") {
		t.Errorf("runs does not list both long and hello: %s", out)
	}
	follow := d.startInBackground(d.printedCommand("spctl logs long -f"))
	follow.waitForOutput("step 2")
	d.mustRunPrinted("kill -9")
	follow.waitForOutput("step 7") // the output continues after the leader is killed
	d.mustRunPrinted("/start ")
	d.waitUntilHealthy()
	d.mustRunPrinted("spctl cluster transfer-leader")
	d.waitUntilHealthy()
	d.mustRunPrinted("spctl kill")
	follow.waitForExit()
	if out := follow.output(); !stepsInOrder(out) {
		t.Errorf("followed output does not have every step once and in order:\n%s", out)
	}
	d.mustRunPrinted("spctl maintenance on --all")
	if out, code := d.runInShell("spctl start hello"); code == 0 || !strings.Contains(out, "maintenance") {
		t.Errorf("start under maintenance: exit code %d, %s; want a maintenance error", code, out)
	}
	d.mustRunPrinted("spctl maintenance off --all")
	for _, badCommand := range []string{
		"spctl kill nothing_1", "spctl start nothing", "spctl logs nothing", "spctl maintenance on", "spctl statsu",
	} {
		if out, code := d.runInShell(badCommand); code == 0 || !strings.HasPrefix(out, "error: ") {
			t.Errorf("%s: exit code %d, %s; want a failure with an error message", badCommand, code, out)
		}
	}
	d.mustRunPrinted("spctl start long")
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}

// stepsInOrder reports whether the output of the job "long" has each machine's steps in order, without gaps or
// duplicates. It returns false if there are no steps.
func stepsInOrder(out string) bool {
	lastStep := map[string]int{}
	for line := range strings.Lines(out) {
		machine, text, ok := strings.Cut(strings.TrimSpace(line), "step ")
		if !ok {
			continue
		}
		lastStep[machine]++
		if strings.TrimSpace(text) != itoa(lastStep[machine]) {
			return false
		}
	}
	return len(lastStep) > 0
}

// A second Ctrl-C exits without waiting for the graceful shutdown.
func TestDemoSecondInterrupt(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitUntilReady()
	d.mustRunPrinted("spctl start long")
	d.interrupt()
	d.waitForMessage("stopping runs")
	d.interrupt()
	d.assertExitCode(130)
	d.assertCleanedUp()
}

// If a majority of the nodes was killed, the demo can't stop its runs gracefully. It must still clean up everything.
func TestDemoInterruptWithoutMajority(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitUntilReady()
	d.mustRunPrinted("spctl start long")
	d.waitFor("commands", func() bool { return len(d.pidsMatching("sp_wrapper")) > 0 })
	nodes := d.pidsMatching("/saltpeter -c ")
	if len(nodes) != 3 {
		t.Fatalf("nodes = %v, want 3", nodes)
	}
	for _, pid := range nodes[:2] {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
	}
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}

func TestDemoPortInUse(t *testing.T) {
	t.Parallel()
	subnet := vnet.ReserveLoopbackSubnet()
	for _, port := range []string{"8888", "8889", "8890"} {
		ln, err := net.Listen("tcp", subnet+".2:"+port)
		if err != nil {
			t.Fatal(err)
		}
		startTime := time.Now()
		d := startDemoOn(t, subnet)
		d.assertExitCode(1)
		if out := d.output(); !strings.Contains(out, "n2 did not start; its log:") ||
			!strings.Contains(out, "address already in use") || !strings.Contains(out, port) {
			t.Errorf("the output does not report that n2 failed because port %s is in use: %s", port, out)
		}
		d.assertCleanedUp()
		t.Logf("port %s: %s", port, time.Since(startTime).Round(time.Millisecond))
		ln.Close()
	}
}

func TestDemoInterruptDuringStartup(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitFor("a node", func() bool { return len(d.pidsMatching("/saltpeter -c ")) > 0 })
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}

func TestStepsInOrder(t *testing.T) {
	for text, want := range map[string]bool{
		"":                                  false,
		"m1 step 1\nm2 step 1\nm1 step 2\n": true,
		"m1 step 1\nm1 step 3\n":            false,
		"m1 step 1\nm1 step 1\n":            false,
	} {
		if stepsInOrder(text) != want {
			t.Errorf("stepsInOrder(%q) = %v, want the opposite", text, !want)
		}
	}
}
