package server

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/departures"
)

// countRuns counts the matching runs by state. One request scans at most maxScannedRuns, and returns a cursor for the
// rest.
func (c *apiCall) countRuns() error {
	_, before := c.parseNumericPagination(cursorRuns, uint64Key)
	query := c.parseRunQuery()
	return c.respondFromView(func(view summary.View) (any, error) {
		counts, next := summary.CountRuns(view, &query, before, maxScannedRuns)
		if next != 0 {
			counts.NextCursor = encodeNumericCursor(cursorRuns, next)
		}
		isEmpty := len(counts.States) == 0
		counts.Notes = c.notesOnUnknownNames(view, &query, isEmpty)
		return counts, nil
	})
}

// groupFailedRuns responds with the matching failed runs, grouped by job and message.
func (c *apiCall) groupFailedRuns() error {
	query := c.parseRunQuery()
	return c.respondFromView(func(view summary.View) (any, error) {
		return c.summarizerFor(view).FailedRuns(c.ctx(), query)
	})
}

func (c *apiCall) listDepartures() error {
	query := c.parseRunQuery()
	return c.respondFromView(func(view summary.View) (any, error) {
		out := api.Departures{Jobs: map[string][]string{}}
		view.Jobs("", func(status model.JobStatus) bool {
			if job := status.Job; query.Group == "" || job.Group == query.Group {
				for _, machine := range departures.InPeriod(view, job, query.SinceMillis, query.UntilMillis) {
					out.Jobs[machine] = append(out.Jobs[machine], job.Name)
				}
			}
			return c.ctx().Err() == nil
		})
		return out, c.ctx().Err()
	})
}

// rankMachinesByFailures responds with a list of machines, worst first. A machine ranks worse if jobs fail on it while
// they succeed on other machines.
func (c *apiCall) rankMachinesByFailures() error {
	query := c.parseRunQuery()
	limit := c.limitParam()
	return c.respondFromView(func(view summary.View) (any, error) {
		ranking := summary.RankMachines(view, query, limit)
		isEmpty := ranking.Total == 0
		countedAllRuns := ranking.CutAt == 0
		ranking.Notes = c.notesOnMissingResults(view, &query, isEmpty, countedAllRuns)
		return ranking, nil
	})
}
