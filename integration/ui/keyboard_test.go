//go:build system

package ui

import "testing"

func TestTabStaysInDialog(t *testing.T) {
	cluster := sharedCluster(t)
	run := startRun(t, cluster.Nodes[0], "patient")
	defer killRun(t, cluster.Nodes[0], run)
	for _, dialog := range []struct{ path, id string }{
		{"/ui/jobs/uneven", "start"},
		{"/ui/jobs/patient", "start"}, // its button is disabled while the job runs
		{"/ui/jobs/fine", "pause"},
		{"/ui/runs/" + run, "kill"},
	} {
		page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
		page.open(nodeURL(cluster.Nodes[0], dialog.path))
		page.click("[popovertarget=" + dialog.id + "]")
		page.waitForFocus("#" + dialog.id + ":popover-open *")
		for name, key := range map[string]string{"Tab": "\t", "Shift-Tab": "⇤"} {
			eval[bool](page, "!!(window.visited = [document.activeElement])")
			for isBack := false; !isBack; {
				page.pressKeys(key)
				if !eval[bool](page, "!!document.activeElement.closest(':popover-open')") {
					t.Fatalf("%s leaves the dialog %s of %s", name, dialog.id, dialog.path)
				}
				isBack = eval[bool](page,
					"visited.includes(document.activeElement) || !visited.push(document.activeElement)")
			}
			if !eval[bool](page, "visited.length > 1 && document.activeElement === visited[0]") {
				t.Errorf("%s does not go all the way around the dialog %s of %s", name, dialog.id, dialog.path)
			}
		}
		page.assertNoErrors()
	}
}

func TestArrowKeyInGroupMenuWaitsForEnter(t *testing.T) {
	cluster := sharedCluster(t)
	page := sharedBrowser(t).newTab(t, displayMode{width: 1440})
	page.open(nodeURL(cluster.Nodes[0], "/ui/jobs"))
	eval[bool](page, "!navigation.addEventListener('navigate', () => { window.hasNavigated = true; })")
	eval[bool](page, "window.hasNavigated = false")
	page.tabTo("#group")
	page.pressKeys("↓↓")
	page.waitFor("the second group to be chosen", "document.getElementById('group').value === 'db'")
	if eval[bool](page, "window.hasNavigated ?? true") {
		t.Fatal("an arrow key loaded another page")
	}

	page.pressKeys("\r")
	page.waitFor("only the jobs of db",
		"location.search === '?group=db' && document.getElementById('j-broken') && !document.getElementById('j-fine')")
	page.assertNoErrors()
}
