package server

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// listRunMachines lists the machines of a run, with the state of each. The pagination cursor is the index of a machine
// within the run.
func (c *apiCall) listRunMachines() error {
	limit, from := c.parseNumericPagination(cursorMachines, uint32Key)
	matchesState := stateFilterParam(c, "state", model.ParseTargetState, api.TargetStateNames())
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		run, err := c.runFromPath(view)
		if err != nil {
			return nil, err
		}

		page := newEmptyPage[api.Machine](view)
		view.TargetsOf(run.Num, uint32(from), func(target model.Target) bool {
			if matchesState != nil && !matchesState(target.State) {
				return true
			}
			if len(page.Items) == limit {
				page.NextCursor = encodeNumericCursor(cursorMachines, uint64(target.Ref.Target))
				return false
			}
			page.Items = append(page.Items, summary.MachineOf(&target))
			return true
		})
		return page, nil
	})
}

// targetFromPath looks up the run and the machine that the request path names. The returned Target is the machine's
// state in that run.
func (c *apiCall) targetFromPath(view summary.View) (*model.Run, model.Target, error) {
	run, err := c.runFromPath(view)
	if err != nil {
		return nil, model.Target{}, err
	}
	target, err := summary.FindMachine(view, run, c.r.PathValue("machine"))
	return run, target, err
}

func (c *apiCall) getRunMachine() error {
	return c.respondFromView(func(view summary.View) (any, error) {
		_, target, err := c.targetFromPath(view)
		return summary.MachineOf(&target), err
	})
}

// killRunOnOneMachine kills a run on a single machine. The request path names both.
func (c *apiCall) killRunOnOneMachine() error {
	return c.serveKillRequest([]string{c.r.PathValue("machine")})
}
