package server

import (
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// postKillRun kills a run on the machines that the body names, or on all of them.
func (c *apiCall) postKillRun(body api.MachinesBody) error {
	machines, err := checkMachineSelection(body.Machines)
	if err != nil {
		return err
	}
	return c.serveKillRequest(machines)
}

func (c *apiCall) serveKillRequest(machines []string) error {
	killed, err := c.killRunOnMachines(c.r.PathValue("run"), machines)
	if err != nil {
		return err
	}
	return c.respond(http.StatusAccepted, killed)
}

// killRunOnMachines kills a run on the given machines, or on all of its machines if the list is empty. If the run is
// planned for later and has not started yet, it is canceled instead.
func (c *apiCall) killRunOnMachines(runID string, machines []string) (api.Killed, error) {
	view, err := c.readStateForRequest()
	if err != nil {
		return api.Killed{}, err
	}
	if _, isPlanned := view.PlannedStart(runID); isPlanned {
		return c.cancelPlannedStart(runID, machines)
	}
	run, err := summary.FindRun(view, runID)
	if err != nil {
		return api.Killed{}, err
	}
	return c.killExistingRun(view, run, machines)
}

// killExistingRun kills a run on the given machines. An empty list means all of the run's machines. The caller must
// have read the run from the given view.
func (c *apiCall) killExistingRun(view summary.View, run *model.Run, machines []string) (api.Killed, error) {
	for _, machine := range machines {
		if _, err := summary.FindMachine(view, run, machine); err != nil {
			return api.Killed{}, err
		}
	}

	killedCount, err := c.node.Kill(c.ctx(), c.actor, run.Num, slices.Clip(machines))
	if err != nil {
		return api.Killed{}, err
	}
	out := api.Killed{Run: run.ID, Killed: killedCount}
	for _, p := range run.Reboots {
		if p.Step == model.StepBoot && (len(machines) == 0 || slices.Contains(machines, p.Machine)) {
			out.StillRebooting = append(out.StillRebooting, p.Machine)
		}
	}
	viewAfter, err := c.readStateAfterWrite()
	killedWholeRun := len(machines) == 0
	if err != nil || !killedWholeRun {
		return out, err
	}

	// A job may be waiting for unreachable machines to catch up, that is, to run it late. Killing the whole run can end
	// that wait. If it did, report the number of those machines.
	before := c.summarizerFor(view).CatchUpStatusOfJob(run.Job)
	if before.IsWaiting() {
		after := c.summarizerFor(viewAfter).CatchUpStatusOfJob(run.Job)
		if !after.IsWaiting() {
			out.NoLongerAwaited = before.AwaitedCount
		}
	}
	return out, nil
}
