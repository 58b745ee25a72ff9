package ui

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// A job can be configured to catch up: if machines are unreachable during a scheduled run, the cluster waits for them
// to return, and then runs the job on them. That later run is a catch-up run.

// CatchUpRuns returns the runs that made up for a scheduled run on machines that had missed it. It omits runs that are
// no longer in the history.
func (p *page) CatchUpRuns(status *api.CatchUpStatus) (runs []api.Run) {
	for _, id := range status.Runs {
		if r, ok := p.state.View.RunByID(id); ok {
			runs = append(runs, summary.RunOf(r))
		}
	}
	return runs
}

// CanCancelCatchUp reports whether the run has finished, but the cluster is still waiting to run the job on machines
// that were unreachable. The page then offers a "Stop waiting" button.
func (r *runData) CanCancelCatchUp() bool { return r.Final && r.Detail.Run.CatchUpStatus.IsWaiting() }
