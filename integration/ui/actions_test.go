//go:build system

package ui

import (
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/test/await"
)

// TestActionsWithMouse performs the operator's actions with the mouse, and checks that the page shows each effect.
func TestActionsWithMouse(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs/patient"))
	page.click("[popovertarget=start]")
	page.click("#start [value=some]")
	page.typeInto("#machines", "m2 m3")
	page.typeInto("#start [name=note]", "trying <b>it")
	page.click("#start .primary")
	page.waitForText("h1", "is running on both machines")
	page.waitForText("main", "“trying <b>it”")
	page.waitForText("#out", "begun")
	page.click("[popovertarget=kill]")
	page.click("#kill .danger")
	page.waitForText("h1", "was killed by")

	page.navigate(nodeURL(cluster.Nodes[1], "/ui/jobs/fine"))
	page.click("[popovertarget=pause]")
	page.typeInto("#pause [name=reason]", "a release")
	page.click("#pause .primary")
	page.waitForText("main", "a release")
	page.click("[popovertarget=resume]")
	page.click("#resume .primary")
	page.waitFor("the job to be resumed", "!document.querySelector('[popovertarget=resume]')")
	page.waitForText("main", "Next start")

	page.navigate(nodeURL(cluster.Nodes[2], "/ui/maintenance"))
	page.typeInto("#begin [name=name]", "db")
	page.click("#begin [value=group]")
	page.waitForText("#covers", "will be skipped")
	page.click("#begin .primary")
	page.waitForText("h1", "Group db is in maintenance until")
	page.click("#now button")
	page.click("[popover]:popover-open .primary")
	page.waitForText("h1", "Nothing is paused or in maintenance")

	page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs/broken"))
	page.click("[popovertarget=known]")
	page.typeInto("#known [name=remark]", "a disk is ordered")
	page.click("#known .primary")
	page.waitForText("main", "a disk is ordered")
	page.navigate(nodeURL(cluster.Nodes[1], "/ui/"))
	page.waitForText("#old", "1 known")
	page.assertNoErrors()
}

// The start dialog is opened while the job is running. It must allow the start as soon as that run has ended, and must
// keep the text that was typed.
func TestStartDialogWhileJobIsRunning(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	run := startRun(t, cluster.Nodes[1], "patient")
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs/patient"))
	page.waitForText("main", "running")
	page.click("[popovertarget=start]")
	page.typeInto("#start [name=note]", "once more")
	page.waitForText("#start", "It can start again when that run has ended")
	page.hover("#start .primary")
	killRun(t, cluster.Nodes[1], run)
	page.click("#start .primary")
	page.waitForText("h1", "is running on all 3 machines")
	page.waitForText("main", "“once more”")
	page.click("[popovertarget=kill]")
	page.click("#kill .danger")
	page.waitForText("h1", "was killed by")
	page.assertNoErrors()
}

// The test inspects a run that is retried and the notifications of another failed run, and then sends test
// notifications.
func TestRetryAndNotificationPages(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 390, dark: true})
	run := startRun(t, cluster.Nodes[0], "tried")
	page.navigate(nodeURL(cluster.Nodes[1], "/ui/runs/"+run))
	page.waitForText("h1", "tried failed on m1")
	page.waitForText("h2", "1 of 1 machine is ok so far")
	page.click("#attempts tr:nth-child(2) a")
	page.waitForText("h1", "succeeded on m1")
	page.waitForText("#attempts tr[aria-current]", "2nd")
	page.click(".crumb a + a")
	page.waitForText("main", "Tried twice")
	page.waitForText("#words", "http://127.0.0.1:9/… is called")
	if strings.Contains(eval[string](page, "document.documentElement.innerHTML"), "secret") {
		t.Error("the page reveals the full heartbeat URL")
	}

	page.navigate(nodeURL(cluster.Nodes[2], "/ui/cluster"))
	page.waitForText("#pages summary", "has a problem")
	page.click("#pages summary")
	page.click("#pages a[href='/ui/notifications']")
	page.waitForText("h1", "1 of 2 channels is failing")
	page.waitForText("#c-chat", "returned HTTP 502: the chat <b>is away")
	page.waitForText("#told", "Waiting for chat")
	page.tabTo("#c-ops button")
	page.pressKeys("\r")
	page.waitForText("#tested-ops", "n3 sent it")
	page.tabTo("#c-chat button")
	page.pressKeys("\r")
	page.waitForText("#tested-chat", "could not send")
	page.assertNoErrors()
}

// TestActionsWithKeyboard starts and kills a run, and pauses a job, without a mouse.
func TestActionsWithKeyboard(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/"))
	page.waitFor("keys work", "!document.getElementById('keys').hidden")
	await.True(t, "two keys within the 1.5 seconds that the page allows", func() bool {
		start := time.Now()
		page.pressKeys("gj")
		return time.Since(start) < 1500*time.Millisecond
	})
	page.waitForText("h1", "12 jobs")
	page.waitFor("keys work", "!document.getElementById('keys').hidden")
	page.pressKeys("/")
	page.pressKeys("patient")
	page.waitFor("one row is left", "document.querySelectorAll('#jobs tbody tr:not(.gr):not([hidden])').length === 1")
	page.tabTo("#jobs td a")
	page.pressKeys("\r")
	page.waitFor("the job's page", "location.pathname === '/ui/jobs/patient'")
	page.tabTo("[popovertarget=start]")
	page.pressKeys("\r")
	page.tabTo("#start .primary")
	page.pressKeys("\r")
	page.waitForText("h1", "is running on all 3 machines")
	page.tabTo("[popovertarget=kill]")
	page.pressKeys("\r")
	page.waitFor("the safe answer has the focus", "document.activeElement.textContent === 'Let it run'")
	page.pressKeys("\x1b")
	page.waitFor("Escape closes it", "!document.querySelector(':popover-open')")
	page.pressKeys("\r")
	page.tabTo("#kill .danger")
	page.pressKeys("\r")
	page.waitForText("h1", "was killed by")
	page.tabTo(".crumb a + a")
	page.pressKeys("\r")
	page.tabTo("[popovertarget=pause]")
	page.pressKeys("\r")
	page.tabTo("#pause .primary")
	defer postJobAction(t, cluster.Nodes[0], "patient", "resume") // other tests share the cluster
	page.pressKeys("\r")
	page.waitForText("main", "paused until")
	page.assertNoErrors()
}

func TestJobRowOpensDialogs(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 390})
	for _, dialog := range []string{"#start", "#pause"} {
		page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs"))
		page.click("#j-uneven a[href$='" + dialog + "']")
		page.waitForText(dialog+":popover-open", "uneven")
	}
	page.assertNoErrors()
}

func TestMaintenanceIsPreviewedAgainAfterEdit(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/maintenance?name=m&for=2h"))
	page.typeInto("#begin [name=name]", "*")
	page.click("#begin .primary")
	page.waitForText("#covers", "Nothing has begun")
	page.waitForText("h1", "Nothing is paused or in maintenance")
	page.assertNoErrors()
}
