package server

import "github.com/syscollective/saltpeter/api/summary"

func (c *apiCall) listFleetMachines() error {
	return c.respondFromView(func(view summary.View) (any, error) {
		machines, err := c.summarizerFor(view).Fleet(c.ctx())
		if err != nil {
			return nil, err
		}
		return paginate(c, view, cursorFleet, machines)
	})
}
