package server

import "github.com/syscollective/saltpeter/api/summary"

func (c *call) countRuns() error {
	_, before := c.numberedPlace(cursorRuns, 64)
	q := c.runQuery()
	return c.once(func(v summary.View) (any, error) {
		counts, next := summary.CountRuns(v, &q, before, maxScan)
		if next != 0 {
			counts.NextCursor = numberCursor(cursorRuns, next)
		}
		return counts, nil
	})
}

func (c *call) rankMachines() error {
	q, limit := c.runQuery(), c.limit()
	return c.once(func(v summary.View) (any, error) { return summary.RankMachines(v, q, limit), nil })
}
