package client

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"strconv"

	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the runs that match query, which takes the same filters as [Client.Runs]. The result also reports
// how far back the history goes.
func (c *Client) CountRuns(ctx context.Context, query url.Values) (api.RunCounts, error) {
	params := url.Values{}
	maps.Copy(params, query)

	// A node counts a long history in several parts. Add up their counts, and keep the first notes.
	states := map[string]int{}
	var notes *api.FilterNotes
	for {
		part, err := getJSONWithQuery[api.RunCounts](ctx, c, "summaries/runs", params)
		for state, n := range part.Value.States {
			states[state] += n
		}
		notes = cmp.Or(notes, part.Value.Notes)

		if err != nil || part.Value.NextCursor == "" {
			part.Value.Notes = notes
			part.Value.States = states
			return part.Value, err
		}
		params.Set("cursor", part.Value.NextCursor)
	}
}

// FailedRuns returns the failed runs that match query, grouped by job and by error message. The query takes the same
// filters as [Client.Runs].
func (c *Client) FailedRuns(ctx context.Context, query url.Values) (Answer[api.FailedRuns], error) {
	return getJSONWithQuery[api.FailedRuns](ctx, c, "summaries/failed-runs", query)
}

// Departures lists the machines that have left jobs. The query may contain "since", "until" and "group".
func (c *Client) Departures(ctx context.Context, query url.Values) (Answer[api.Departures], error) {
	return getJSONWithQuery[api.Departures](ctx, c, "summaries/departures", query)
}

// JobSummaries lists the summaries of the jobs that match query. The query may contain the filters "q", "state" and
// "group".
func (c *Client) JobSummaries(ctx context.Context, query url.Values) ([]api.JobSummary, error) {
	params := url.Values{"limit": {strconv.Itoa(maxPageSize)}}
	maps.Copy(params, query)
	var jobs []api.JobSummary
	for {
		page, err := getJSONWithQuery[api.JobList](ctx, c, "summaries/jobs", params)
		jobs = append(jobs, page.Value.Jobs...)
		if err != nil || page.Value.NextCursor == "" {
			return jobs, err
		}
		params.Set("cursor", page.Value.NextCursor)
	}
}

// RankMachines lists the machines on which runs failed. At the top are the machines that failed while others in the
// same run succeeded. The query takes the same filters as [Client.Runs], and an optional "limit".
func (c *Client) RankMachines(ctx context.Context, query url.Values) (Answer[api.MachineRanking], error) {
	return getJSONWithQuery[api.MachineRanking](ctx, c, "summaries/failures", query)
}

// JobDetail returns a job's recent history, and how its duration has changed over time.
func (c *Client) JobDetail(ctx context.Context, job string) (Answer[api.JobDetail], error) {
	return getJSON[api.JobDetail](ctx, c, "summaries/jobs/"+pathEscape(job))
}

// JobWarnings returns the configuration warnings for a job. They are based on the files on the node that responds, so
// the job need not be in the active configuration.
func (c *Client) JobWarnings(ctx context.Context, job string) (Answer[api.JobWarnings], error) {
	return getJSON[api.JobWarnings](ctx, c, "summaries/jobs/"+pathEscape(job)+"/warnings")
}

// Activity lists the actions of users, newest first. A limit of 0 means no limit. The query may contain the filters
// "person", "kind" and "group".
func (c *Client) Activity(ctx context.Context, query url.Values, limit int) (List[api.Action], error) {
	return listAll[api.Action](ctx, c, "activity", query, limit)
}

// Plan returns a forecast of the runs in a period, by default the next 24 hours. The query may contain the parameters
// "from", "to", "q" and "group".
func (c *Client) Plan(ctx context.Context, query url.Values) (Answer[api.Plan], error) {
	return getJSONWithQuery[api.Plan](ctx, c, "summaries/plan", query)
}
