package server

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

func (c *call) listMachines() error {
	limit, from := c.numberedPlace(cursorMachines, 32)
	passes := states(c, "state", saltpeter.ParseTargetState, api.MachineWords())
	return c.watch(func(v summary.View) (any, error) {
		r, err := c.run(v)
		if err != nil {
			return nil, err
		}
		page := listing[api.Machine]{Items: []api.Machine{}, Index: v.Index()}
		v.TargetsOf(r.Num, uint32(from), func(t saltpeter.Target) bool {
			if passes != nil && !passes(t.State) {
				return true
			}
			if len(page.Items) == limit {
				page.NextCursor = numberCursor(cursorMachines, uint64(t.Ref.Target))
				return false
			}
			page.Items = append(page.Items, summary.MachineOf(&t))
			return true
		})
		return page, nil
	})
}

// target reads the machine of a run that the path names.
func (c *call) target(v summary.View) (*saltpeter.Run, saltpeter.Target, error) {
	r, err := c.run(v)
	if err != nil {
		return nil, saltpeter.Target{}, err
	}
	t, err := summary.FindMachine(v, r, c.r.PathValue("machine"))
	return r, t, err
}

func (c *call) getMachine() error {
	return c.once(func(v summary.View) (any, error) {
		_, t, err := c.target(v)
		return summary.MachineOf(&t), err
	})
}

func (c *call) killMachine() error { return c.killSome([]string{c.r.PathValue("machine")}) }
