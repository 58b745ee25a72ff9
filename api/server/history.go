package server

import "github.com/syscollective/saltpeter/api/summary"

func (c *apiCall) countRuns() error {
	_, before := c.parseNumericPagination(cursorRuns, 64)
	query := c.parseRunQuery()
	return c.respondFromView(func(view summary.View) (any, error) {
		counts, next := summary.CountRuns(view, &query, before, maxScannedRuns)
		if next != 0 {
			counts.NextCursor = encodeNumericCursor(cursorRuns, next)
		}
		counts.Notes = c.notesOnUnknownNames(view, &query, len(counts.States) == 0)
		return counts, nil
	})
}

func (c *apiCall) groupFailedRuns() error {
	query := c.parseRunQuery()
	return c.respondFromView(func(view summary.View) (any, error) {
		return c.srv.summaries.SummarizerFor(view).FailedRuns(c.r.Context(), query)
	})
}

func (c *apiCall) rankMachinesByFailures() error {
	query := c.parseRunQuery()
	limit := c.limitParam()
	return c.respondFromView(func(view summary.View) (any, error) {
		ranking := summary.RankMachines(view, query, limit)
		ranking.Notes = c.notesOnMissingResults(view, &query, ranking.Total == 0, ranking.CutAt == 0)
		return ranking, nil
	})
}
