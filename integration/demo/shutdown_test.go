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

// A second Ctrl-C exits without waiting for the graceful shutdown.
func TestDemoSecondInterrupt(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitUntilReady()
	d.signal(syscall.SIGSTOP, d.nodePIDs("")...) // otherwise the shutdown could end before the second Ctrl-C

	d.interrupt()
	d.waitForOutput("stopping runs")
	d.interrupt()

	d.assertExitCode(130)
	d.assertCleanedUp()
}

// If a majority of the nodes was killed, the demo can't stop its runs gracefully. It must still clean up everything.
func TestDemoInterruptWithoutMajority(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitUntilReady()
	d.waitFor("commands", func() bool { return len(d.pidsMatching("sp_wrapper")) > 0 })
	nodes := d.nodePIDs("")
	if len(nodes) != 3 {
		t.Fatalf("nodes = %v, want 3", nodes)
	}
	d.signal(syscall.SIGKILL, nodes[:2]...)
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}

// In "make demo | tee FILE", Ctrl-C ends tee first. The demo must clean up although it can't print.
func TestDemoOutlivesReaderOfItsOutput(t *testing.T) {
	t.Parallel()
	d := startDemoOn(t, vnet.ReserveLoopbackSubnet(), "| sed '/Ctrl-C stops/q'")
	d.waitUntilReady()
	d.interrupt()
	d.waitFor("the demo to exit", func() bool { return len(d.pidsMatching("saltpeter demo")) == 0 })
	d.waitForExit()
	d.assertCleanedUp()
}

func TestDemoPortInUse(t *testing.T) {
	t.Parallel()
	subnet := vnet.ReserveLoopbackSubnet()
	for _, port := range []string{"8888", "8889", "8890"} {
		ln, err := net.Listen("tcp", subnet+".12:"+port)
		if err != nil {
			t.Fatal(err)
		}
		startTime := time.Now()
		d := startDemoOn(t, subnet, "--port 8888 --wrapper-port 8889 --node-port 8890")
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

func TestDemoAddressInUse(t *testing.T) {
	t.Parallel()
	subnet := vnet.ReserveLoopbackSubnet()
	ln, err := net.Listen("tcp", subnet+".1:8888")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	d := startDemoOn(t, subnet, "--port 8888")
	d.assertExitCode(1)
	assertContains(t, "the output", d.output(), "8888: bind: address already in use", "--net")
	d.assertCleanedUp()
}

func TestDemoAvoidsTakenPorts(t *testing.T) {
	t.Parallel()
	subnet := vnet.ReserveLoopbackSubnet()
	for _, address := range []string{".1:8888", ".12:8889", ".13:8892"} {
		ln, err := net.Listen("tcp", subnet+address)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
	}

	d := startDemoOn(t, subnet, "")

	d.waitForOutput("Ctrl-C stops")
	assertContains(t, "the output", d.output(), subnet+".1:8893")
	d.interrupt()
	d.assertExitCode(0)
}

func TestDemoInterruptDuringStartup(t *testing.T) {
	t.Parallel()
	d := startDemo(t)
	d.waitFor("a node", func() bool { return len(d.pidsMatching("/saltpeter -c ")) > 0 })
	d.interrupt()
	d.assertExitCode(0)
	d.assertCleanedUp()
}
