package ui

import "testing"

func TestPagesShowRebootingMachines(t *testing.T) {
	f := newUpdateJobFleet()
	run := f.AddRebootingRun("update")
	h := newHandler(t, f)

	assertPageContains(t, h, "/ui/", "1 rebooting")
	assertPageContains(t, h, "/ui/machines?machine=web-3", "1 machine is rebooting", "has not booted yet")
	page := assertPageContains(t, h, "/ui/runs/"+run.ID, "1 rebooting", "has not booted yet", "rebooted, ok")
	assertOmits(t, page, "exit code")
}
