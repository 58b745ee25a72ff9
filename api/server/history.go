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
		return counts, nil
	})
}

func (c *apiCall) rankMachinesByFailures() error {
	query := c.parseRunQuery()
	limit := c.limitParam()
	return c.respondFromView(func(view summary.View) (any, error) {
		return summary.RankMachines(view, query, limit), nil
	})
}
