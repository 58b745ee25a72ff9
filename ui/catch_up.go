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

// CanCancelCatchUp reports whether the page offers the "Stop waiting" button. After a run has finished, the cluster may
// wait to run the job on machines that were unreachable. The button cancels that wait.
func (r *runData) CanCancelCatchUp() bool { return r.Final && r.Detail.Run.CatchUpStatus.IsWaiting() }
