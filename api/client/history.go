package client

import (
	"context"
	"maps"
	"net/http"
	"net/url"

	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the runs that match a query like that of Runs, and tells how far back the history reaches.
func (c *Client) CountRuns(ctx context.Context, query url.Values) (api.RunCounts, error) {
	asked, states := url.Values{}, map[string]int{}
	maps.Copy(asked, query)
	for {
		part, err := call[api.RunCounts](ctx, c, request{method: http.MethodGet, path: "summaries/runs", query: asked})
		for state, n := range part.Value.States {
			states[state] += n
		}
		if err != nil || part.Value.NextCursor == "" {
			part.Value.States = states
			return part.Value, err
		}
		asked.Set("cursor", part.Value.NextCursor)
	}
}

// RankMachines lists the machines that fail where others don't. The query is like that of Runs, and may have a limit.
func (c *Client) RankMachines(ctx context.Context, query url.Values) (Answer[api.MachineRanking], error) {
	return call[api.MachineRanking](ctx, c, request{method: http.MethodGet, path: "summaries/failures", query: query})
}

// JobDetail tells how a job has been doing, with its trend.
func (c *Client) JobDetail(ctx context.Context, job string) (Answer[api.JobDetail], error) {
	return get[api.JobDetail](ctx, c, "summaries/jobs/"+seg(job))
}
