//go:build system

package ui

import (
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// numbered reads the lines that a page shows of a command that counts.
const numbered = `document.getElementById('out').textContent.split('\n').filter(Boolean)`

// everyLineOnce fails unless the lines count from 1 without a gap.
func everyLineOnce(t *testing.T, lines []string) {
	t.Helper()
	for i, line := range lines {
		if line != fmt.Sprint("line ", i+1) {
			t.Fatalf("line %d is %q, after %q", i+1, line, lines[max(i-1, 0)])
		}
	}
}

// TestOutputThroughChangeOfLeader follows output on a page while the leader is killed: it costs a notice at most, never a line.
func TestOutputThroughChangeOfLeader(t *testing.T) {
	c := nodes(t)
	lead, follower := leader(t, c)
	run := start(t, follower, "counting")
	defer kill(t, follower, run)
	p := openBrowser(t).tab(t, look{width: 1440})
	p.open(address(follower, "/ui/runs/"+run))
	p.says("#out", "line 50\n")
	eval[bool](p, "window.marked = true")
	if err := lead.End(syscall.SIGKILL, 10*time.Second); err != nil {
		t.Fatal(err)
	}
	p.says("h1", "Ok on its only machine")
	lines := eval[[]string](p, numbered)
	everyLineOnce(t, lines)
	if len(lines) != 500 || !eval[bool](p, "!!window.marked") {
		t.Errorf("%d lines; the page was loaded anew: %t", len(lines), !eval[bool](p, "!!window.marked"))
	}
}

// TestOutputThroughLoadBalancer follows output through something that gives each connection to any node that lives, and kills the one that the
// browser is on.
func TestOutputThroughLoadBalancer(t *testing.T) {
	c := nodes(t)
	front := balance(t, c)
	run := start(t, c.Nodes[0], "counting")
	p := openBrowser(t).tab(t, look{width: 1440})
	p.open(front.address + "/ui/runs/" + run)
	p.says("#out", "line 50\n")
	eval[bool](p, "window.marked = true")
	on := front.busiest()
	if err := on.End(syscall.SIGKILL, 10*time.Second); err != nil {
		t.Fatal(err)
	}
	p.says("h1", "Ok on its only machine")
	lines := eval[[]string](p, numbered)
	everyLineOnce(t, lines)
	if len(lines) != 500 || !eval[bool](p, "!!window.marked") {
		t.Errorf("%d lines; the page was loaded anew: %t", len(lines), !eval[bool](p, "!!window.marked"))
	}
}

// TestTenTabs opens ten tabs on a node without TLS, where a browser has six connections: all of them stay new.
func TestTenTabs(t *testing.T) {
	c := nodes(t)
	b := openBrowser(t)
	var tabs []*tab
	for range 10 {
		p := b.tab(t, look{width: 1440})
		p.open(address(c.Nodes[0], "/ui/jobs/patient"))
		tabs = append(tabs, p)
	}
	defer kill(t, c.Nodes[1], start(t, c.Nodes[1], "patient"))
	for i, p := range tabs {
		p.says("main", "running")
		if i == 0 {
			p.clean()
		}
	}
}

// TestNothingMovesUnderThePointer changes a page while the pointer is on a button of it: that stays where it is until the pointer has left.
func TestNothingMovesUnderThePointer(t *testing.T) {
	c := nodes(t)
	p := openBrowser(t).tab(t, look{width: 390}) // where everything stands in one column
	p.open(address(c.Nodes[0], "/ui/maintenance"))
	p.until("the script runs", "!document.getElementById('keys').hidden")
	p.point("#begin button")
	const top = "document.querySelector('#begin button').getBoundingClientRect().top"
	before, asked := eval[float64](p, top), eval[float64](p, "performance.now()")
	pause(t, c.Nodes[1], "fine", "pause")
	defer pause(t, c.Nodes[1], "fine", "resume")
	p.until("the page has heard of it", fmt.Sprintf("performance.getEntriesByType('resource').some((e) => e.initiatorType === 'fetch' && e.startTime > %f)", asked+500))
	if after := eval[float64](p, top); after != before {
		t.Errorf("the button moved from %v to %v", before, after)
	}
	p.point("h1")
	p.says("main", "Job fine")
}

// pause pauses or resumes a job.
func pause(t *testing.T, n *rig.Node, job, what string) {
	t.Helper()
	answer, err := http.Post(address(n, "/api/v1/jobs/"+job+"/"+what), "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s", what, job, answer.Status)
	}
}
