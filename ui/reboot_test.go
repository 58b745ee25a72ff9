package ui

import (
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestPagesShowRebootingMachines(t *testing.T) {
	f := newUpdateJobFleet()
	run := f.AddRebootingRun("update")
	h := newHandler(t, f)

	assertPageContains(t, h, "/ui/", "1 rebooting")
	assertPageContains(t, h, "/ui/machines?machine=web-3", "web-3 is rebooting", "has not booted yet")
	page := assertPageContains(t, h, "/ui/runs/"+run.ID, "1 rebooting", "has not booted yet", "rebooted, ok")
	assertOmits(t, page, "exit code")
}

func TestStartDialogsWarnOfRebootsInTheChain(t *testing.T) {
	f := newUpdateJobFleet()
	f.AddJob("restart", func(s *model.JobStatus) {
		s.Job.AfterFailure = "update"
		s.Job.Reboot = &model.Reboot{Command: "go down"}
	})
	run := f.AddRebootingRun("update")
	f.UpdateTarget(run.Num, 2, func(t *model.Target) { t.State = model.OK })
	f.UpdateRun(run.Num, func(r *model.Run) { r.State = model.RunFailed })
	h := newHandler(t, f)

	for _, path := range []string{"/ui/jobs/update", "/ui/runs/" + run.ID} {
		assertPageContains(t, h, path, "can reboot the machines of restart", "followed by restart")
	}
}
