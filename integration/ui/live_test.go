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

// outputLinesJS is a JavaScript expression for the non-empty lines of output that the page shows.
const outputLinesJS = `document.getElementById('out').textContent.split('\n').filter(Boolean)`

// assertConsecutiveLines fails the test unless the lines are "line 1", "line 2" and so on, without gaps or duplicates.
func assertConsecutiveLines(t *testing.T, lines []string) {
	t.Helper()
	for i, line := range lines {
		if line != fmt.Sprint("line ", i+1) {
			t.Fatalf("line %d is %q after %q, want consecutive line numbers", i+1, line, lines[max(i-1, 0)])
		}
	}
}

// The leader is killed while a page follows a run's output. The page may show a notice, but must not lose a line.
func TestLiveOutputSurvivesLeaderChange(t *testing.T) {
	cluster := sharedCluster(t)
	leader, follower := leaderAndFollower(t, cluster)
	run := startRun(t, follower, "counting")
	defer killRun(t, follower, run)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(nodeURL(follower, "/ui/runs/"+run))
	page.waitForText("#out", "line 50\n")
	eval[bool](page, "window.marked = true")
	if err := leader.Stop(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	releaseRun(t, cluster, run)
	page.waitForText("h1", "succeeded on m1")
	page.waitForText("#out", "line 500\n") // the output comes on another connection than the headline
	lines := eval[[]string](page, outputLinesJS)
	assertConsecutiveLines(t, lines)
	if len(lines) != 500 || !eval[bool](page, "!!window.marked") {
		t.Errorf("got %d lines, page reloaded = %t; want 500 and false",
			len(lines), !eval[bool](page, "!!window.marked"))
	}
}

// A page follows a run's output through a load balancer, and the node that serves the page is killed. The page must not
// lose a line.
func TestLiveOutputThroughLoadBalancer(t *testing.T) {
	cluster := sharedCluster(t)
	proxy := startBalancer(t, cluster)
	run := startRun(t, cluster.Nodes[0], "counting")
	defer releaseRun(t, cluster, run)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(proxy.address + "/ui/runs/" + run)
	page.waitForText("#out", "line 50\n")
	eval[bool](page, "window.marked = true")
	servingNode := proxy.busiestNode()
	if err := servingNode.Stop(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	releaseRun(t, cluster, run)
	page.waitForText("h1", "succeeded on m1")
	page.waitForText("#out", "line 500\n") // the output comes on another connection than the headline
	lines := eval[[]string](page, outputLinesJS)
	assertConsecutiveLines(t, lines)
	if len(lines) != 500 || !eval[bool](page, "!!window.marked") {
		t.Errorf("got %d lines, page reloaded = %t; want 500 and false",
			len(lines), !eval[bool](page, "!!window.marked"))
	}
}

// Without TLS a browser opens at most six connections to a node. Ten tabs must still all receive live updates.
func TestTenTabsStayLive(t *testing.T) {
	cluster := sharedCluster(t)
	b := sharedBrowser(t)
	var tabs []*tab
	for range 10 {
		page := b.newTab(t, displayMode{width: 1440})
		page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs/patient"))
		tabs = append(tabs, page)
	}
	defer killRun(t, cluster.Nodes[1], startRun(t, cluster.Nodes[1], "patient"))
	for i, page := range tabs {
		page.waitForText("main", "running")
		if i == 0 {
			page.assertNoErrors()
		}
	}
}

// While the pointer is on a button, a live update must not move that button. The update appears after the pointer
// leaves.
func TestLiveUpdateWaitsWhileHovering(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 390}) // narrow enough for a single column
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/maintenance"))
	page.waitFor("the script runs", "!document.getElementById('keys').hidden")
	page.hover("#begin button")
	const top = "document.querySelector('#begin button').getBoundingClientRect().top"
	before, pausedAt := eval[float64](page, top), eval[float64](page, "performance.now()")
	postJobAction(t, cluster.Nodes[1], "fine", "pause")
	defer postJobAction(t, cluster.Nodes[1], "fine", "resume")
	page.waitFor("the page has heard of it",
		fmt.Sprintf(
			"performance.getEntriesByType('resource').some((e) => e.initiatorType === 'fetch' && e.startTime > %f)",
			pausedAt+500))
	if after := eval[float64](page, top); after != before {
		t.Errorf("the button moved from %v to %v", before, after)
	}
	page.hover("h1")
	page.waitForText("main", "Job fine")
}

func TestDialogStaysOpenWhenNoticeGoes(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/jobs/fine"))
	page.click("[popovertarget=pause]")
	page.waitForFocus("#pause:popover-open *")

	eval[bool](page, `!document.getElementById('main').insertAdjacentHTML('beforebegin', '<div id="gone"></div>\n')`)
	page.waitFor("the next refresh", "!document.getElementById('gone')")

	if !page.isTrue("document.activeElement.closest('#pause:popover-open')") {
		t.Error("the refresh has closed the dialog, or taken its focus")
	}
}

// postJobAction pauses or resumes a job through the API. The action is "pause" or "resume".
func postJobAction(t *testing.T, n *rig.Node, job, action string) {
	t.Helper()
	if status, body := post(t, n, "jobs/"+job+"/"+action); status != http.StatusOK {
		t.Fatalf("%s %s: status %d, want 200: %s", action, job, status, body)
	}
}

// The result of Diagnose is in no refreshed view. It must stay under its button while the page changes.
func TestDiagnosisStaysInPlace(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/machines?machine=m1"))
	page.click("main .head form button")
	page.waitForText("#diagnosis", "Checked at")
	page.hover("h1")
	run := startRun(t, cluster.Nodes[1], "patient")
	defer killRun(t, cluster.Nodes[1], run)
	page.waitFor("the new run", fmt.Sprintf(`document.querySelector('#latest a[href*="%s"]')`, run))
	const underButtonJS = "document.querySelector('main .head').nextElementSibling.textContent"
	if text := eval[string](page, underButtonJS); !strings.HasPrefix(text, "Checked at") {
		t.Errorf("the text under the button is %q, want the diagnosis", text)
	}
}

// The overview is open through a load balancer when the leader, which served it, is killed. The page must show the
// failover without a reload or a warning about its connection.
func TestOverviewShowsFailoverThroughLoadBalancer(t *testing.T) {
	cluster := sharedCluster(t)
	leader, _ := leaderAndFollower(t, cluster)
	proxy := startBalancer(t, cluster)
	proxy.prefer(leader)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(proxy.address + "/ui/")
	page.waitUntil(leader.Name+" to lead", func() bool {
		err := cluster.TransferLeadership(t.Context(), leader) // in case of an election
		return err == nil && page.isTrue(hasTextJS("main", "The leader is "+leader.Name))
	})
	page.waitForText(".foot", "Served by "+leader.Name)
	eval[bool](page, `(() => {
		window.warnings = 0;
		const notice = document.getElementById('cut');
		new MutationObserver(() => { window.warnings += !notice.hidden; }).observe(notice, { attributes: true });
		return true;
	})()`)

	killedAt := time.Now()
	if err := leader.Stop(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	page.waitFor("the footer to name another node", "!"+hasTextJS(".foot .node", leader.Name))
	page.waitForText("#live", "live")
	disconnected := time.Since(killedAt)
	page.waitForText("#health", leader.Name+" is down")
	page.waitUntil("the new leader", func() bool {
		newLeader, _ := leaderAndFollower(t, cluster)
		return page.isTrue(hasTextJS("main", "The leader is "+newLeader.Name))
	})
	page.waitFor("a connection", "document.getElementById('cut').hidden")
	const warningDelay = 5 * time.Second // a slow host may need longer to reconnect
	warnings := eval[int](page, "window.warnings ?? -1")
	if warnings < 0 || warnings > 0 && disconnected < warningDelay {
		t.Errorf("%d warnings (-1 after a reload) about a connection that was back after %s", warnings, disconnected)
	}
}
