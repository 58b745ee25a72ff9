package server

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// listResourceUsage lists the shared resources, with the runs that hold or wait for their slots. A resource limits how
// many commands may run at the same time.
func (c *apiCall) listResourceUsage() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		found := map[string]api.ResourceUse{}
		for _, r := range view.Resources() {
			found[r.Name] = api.ResourceUse{
				Name:       r.Name,
				Slots:      r.Slots, // number of slots
				PerMachine: r.PerMachine,
				Used:       r.Used,
				Holders:    toAPIResourceSlots(r.Holders),
				Waiting:    toAPIResourceSlots(r.Waiting),
			}
		}
		return paginate(c, view, cursorResources, found)
	})
}

func toAPIResourceSlots(list []model.SlotUsage) []api.PlacesOf {
	out := make([]api.PlacesOf, len(list))
	for i, usage := range list {
		out[i] = api.PlacesOf(usage)
	}
	return out
}
