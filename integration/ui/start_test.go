//go:build system

package ui

import (
	"fmt"
	"testing"
)

func TestStartDialogUsesTypedMachines(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1280})
	waitForButtonLabel := func(text string) {
		t.Helper()
		const label = "document.querySelector('#start .primary').innerText.trim()"
		page.waitFor("the button says "+text, fmt.Sprintf("%s === %q", label, text))
	}
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/runs/"+startRun(t, cluster.Nodes[0], "uneven")))
	page.waitForText("h1", "1 of 3 machines failed")
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs/uneven"))
	page.waitForText("#start", "the machine that failed last time: m2")
	page.click("[popovertarget=start]")
	waitForButtonLabel("Start on 1 machine")
	page.click("#start [value=all]")
	waitForButtonLabel("Start on 3 machines")

	page.typeInto("#machines", "m1, m3 m1")
	waitForButtonLabel("Start on 2 machines")
	page.click("#start [value=all]")
	page.click("#start .primary")
	page.waitForText("#start [role=alert]", "“only these” is not chosen")

	page.click("#start [value=some]")
	page.click("#start .primary")
	page.waitForText("h1", "Ok on both machines")
	page.navigate(nodeURL(cluster.Nodes[0], "/ui/jobs/uneven"))
	page.waitForText("#start", "all its machines (3 last time)")
}
