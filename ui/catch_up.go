package ui

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// CatchUpRuns returns the runs that status names.
func (p *page) CatchUpRuns(status *api.CatchUpStatus) (runs []api.Run) {
	for _, id := range status.Runs {
		if r, ok := p.state.View.RunByID(id); ok {
			runs = append(runs, summary.RunOf(r))
		}
	}
	return runs
}

// CanStopWaiting reports whether the run is finished, and machines may still catch up on it.
func (r *runData) CanStopWaiting() bool { return r.Final && r.Detail.Run.CatchUpStatus.IsWaiting() }
