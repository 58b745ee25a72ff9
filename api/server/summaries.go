package server

import (
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// Helpers such as timeParam and parsePagination return no error. They record it in the apiCall, and the respond methods
// then fail with it.

func (c *apiCall) getJobsOverview() error {
	since := c.timeParam("new_since", time.Time{})
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		return c.summarizerFor(view).Overview(c.ctx(), c.params["group"], since)
	})
}

func (c *apiCall) getJobSummaries() error {
	filter := summary.JobFilter{
		Query: c.params["q"], State: c.params["state"], Group: c.params["group"],
		Machines: summary.SplitNames(c.params["machine"]),
	}
	if filter.State != "" && !slices.Contains(summary.JobStates, filter.State) {
		return invalidParamError("state", filter.State, "one of "+strings.Join(summary.JobStates, ", "))
	}
	limit, after := c.parsePagination(cursorJobs)
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		list, err := c.summarizerFor(view).Jobs(c.ctx(), filter, after, limit)
		if list.NextCursor != "" {
			// The summarizer returns a bare job name. Turn it into an opaque cursor.
			list.NextCursor = encodeCursor(cursorJobs, list.NextCursor)
		}
		return list, err
	})
}

func (c *apiCall) getMachineSummaries() error {
	state := c.params["state"]
	if state != "" && !slices.Contains(summary.MachineStates, state) {
		return invalidParamError("state", state, "one of "+strings.Join(summary.MachineStates, ", "))
	}
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		return c.summarizerFor(view).Machines(c.ctx(), c.params["q"], state, c.params["group"])
	})
}

func (c *apiCall) listMaintenanceDetails() error {
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		return pageWithETag[api.WindowDetail]{
			Items: c.summarizerFor(view).Maintenance(c.ctx()), Index: view.Index(),
		}, nil
	})
}

// The default range of a timeline, relative to the current time.
const (
	defaultTimelinePast   = 24 * time.Hour
	defaultTimelineFuture = time.Hour
)

func (c *apiCall) getJobTimeline() error {
	from := c.timeParam("from", c.now().Add(-defaultTimelinePast))
	to := c.timeParam("to", c.now().Add(defaultTimelineFuture))
	filter := summary.JobFilter{Query: c.params["q"], Group: c.params["group"]}
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		return c.summarizerFor(view).Timeline(c.ctx(), from, to, filter)
	})
}

// getRunForecast lists the runs that are scheduled in a time range, by default for 24 hours from the start of this
// hour.
func (c *apiCall) getRunForecast() error {
	from := c.timeParam("from", c.now().Truncate(time.Hour))
	to := c.timeParam("to", from.Add(24*time.Hour))
	filter := summary.JobFilter{Query: c.params["q"], Group: c.params["group"]}
	return c.respondFromView(func(view summary.View) (any, error) {
		summarizer := c.summarizerFor(view)
		plan, err := summarizer.ForecastRuns(c.ctx(), from, to, filter)
		isEmpty := plan.Jobs == 0
		plan.Notes = summarizer.CheckFilterNames(c.ctx(), &summary.RunQuery{Group: filter.Group}, isEmpty)
		return plan, err
	})
}

// previewMaintenanceImpact responds with the runs that a maintenance window would block, without setting the window.
func (c *apiCall) previewMaintenanceImpact() error {
	scope, name, err := c.requireMaintenanceScopeAndName()
	if err != nil {
		return err
	}
	until := c.timeParam("until", time.Time{})
	template := model.Window{Scope: scope}
	if !until.IsZero() { // otherwise the window is open-ended
		template.UntilMillis = until.UnixMilli()
	}

	return c.respondFromView(func(view summary.View) (any, error) {
		windows, err := maintenanceWindowPerName(view, template, name)
		if err != nil {
			// No maintenance can have such a name, so report an empty impact with a warning.
			return api.Impact{Next: []api.Next{}, Warnings: []string{api.NewErrorBody(err).Detail}}, nil
		}
		return c.summarizerFor(view).MaintenanceImpact(c.ctx(), windows), nil
	})
}
