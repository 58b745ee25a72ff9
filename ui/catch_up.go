package ui

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// CatchUpRuns looks up the catch-up runs whose IDs are listed in status, skipping those that are no longer in the
// history. A catch-up run executes a job on machines that its scheduled run did not reach.
func (p *page) CatchUpRuns(status *api.CatchUpStatus) (runs []api.Run) {
	for _, id := range status.Runs {
		if r, ok := p.state.View.RunByID(id); ok {
			runs = append(runs, summary.RunOf(r))
		}
	}
	return runs
}

// CanStopWaiting reports whether the page offers the "Stop waiting" button. It does so if the run has finished, but the
// cluster is still waiting for unreachable machines to come back so that it can run the job on them.
func (r *runData) CanStopWaiting() bool { return r.Final && r.Detail.Run.CatchUpStatus.IsWaiting() }
