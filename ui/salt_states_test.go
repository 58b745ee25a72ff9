package ui

import (
	"testing"
	"testing/synctest"
)

func TestRunPageListsSaltStates(t *testing.T) { synctest.Test(t, testRunPageListsSaltStates) }

func testRunPageListsSaltStates(t *testing.T) {
	f := newSampleFleet()
	_, run := f.AddStateRuns()
	h := newHandler(t, f)
	page := assertPageContains(t, h, "/ui/runs/"+run.ID, `id="states"`)
	assertInOrder(t, page, `id="states"`, "Rendering SLS", "?machine=web-3", "nginx<br>Job for &lt;nginx&gt;.service",
		"vhost-1", "2 machines", "</table>")
	assertOmits(t, page, "vhost-2", "Not all states")
	assertOmits(t, assertPageContains(t, h, "/ui/runs/backup_databases_1795399500"), `id="states"`, "Not all states")
}
