package server

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

func (c *call) getOverview() error {
	since := c.instant("new_since", time.Time{})
	return c.watch(func(v summary.View) (any, error) {
		return c.s.summaries.At(v).Overview(c.r.Context(), c.params["group"], since)
	})
}

func (c *call) getJobSummaries() error {
	f := summary.JobFilter{Query: c.params["q"], State: c.params["state"], Group: c.params["group"]}
	if f.State != "" && !slices.Contains(summary.JobStates, f.State) {
		return badParam("state", f.State, "one of "+strings.Join(summary.JobStates, ", "))
	}
	limit, after := c.place(cursorJobs)
	return c.watch(func(v summary.View) (any, error) {
		list, err := c.s.summaries.At(v).Jobs(c.r.Context(), f, after, limit)
		if list.NextCursor != "" {
			list.NextCursor = encodeCursor(cursorJobs, list.NextCursor)
		}
		return list, err
	})
}

func (c *call) getMachineSummaries() error {
	state := c.params["state"]
	if state != "" && !slices.Contains(summary.MachineStates, state) {
		return badParam("state", state, "one of "+strings.Join(summary.MachineStates, ", "))
	}
	return c.watch(func(v summary.View) (any, error) {
		return c.s.summaries.At(v).Machines(c.r.Context(), c.params["q"], state, c.params["group"])
	})
}

func (c *call) listWindowDetails() error {
	return c.watch(func(v summary.View) (any, error) {
		return listing[api.WindowDetail]{Items: c.s.summaries.At(v).Maintenance(c.r.Context()), Index: v.Index()}, nil
	})
}

// Of a timeline without times.
const (
	timelineBack = 24 * time.Hour
	timelineOn   = time.Hour
)

func (c *call) getTimeline() error {
	from := c.instant("from", c.s.cfg.Now().Add(-timelineBack))
	to := c.instant("to", c.s.cfg.Now().Add(timelineOn))
	f := summary.JobFilter{Query: c.params["q"], Group: c.params["group"]}
	return c.watch(func(v summary.View) (any, error) { return c.s.summaries.At(v).Timeline(c.r.Context(), from, to, f) })
}

func (c *call) getPlan() error {
	from := c.instant("from", c.s.cfg.Now().Truncate(time.Hour))
	to := c.instant("to", from.Add(24*time.Hour))
	f := summary.JobFilter{Query: c.params["q"], Group: c.params["group"]}
	return c.once(func(v summary.View) (any, error) { return c.s.summaries.At(v).Plan(c.r.Context(), from, to, f) })
}

func (c *call) getImpact() error {
	scope, name, err := c.named()
	if err != nil {
		return err
	}
	until := c.instant("until", time.Time{})
	common := saltpeter.Window{Scope: scope}
	if !until.IsZero() { // else somebody ends it
		common.UntilMillis = until.UnixMilli()
	}
	return c.once(func(v summary.View) (any, error) {
		windows, err := windowsLike(v, common, name)
		if err != nil {
			return api.Impact{Next: []api.Next{}, Warnings: []string{api.NewProblem(err).Detail}}, nil // no maintenance can have such a name
		}
		return c.s.summaries.At(v).Impact(c.r.Context(), windows), nil
	})
}
