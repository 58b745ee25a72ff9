package main

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

// fetchHistoryStart returns when the stored run history of a job begins. An empty job name means all jobs. It returns 0
// if there is no history, or if the node's version is too old to report it.
func fetchHistoryStart(ctx context.Context, cl *client.Client, job string) (api.Time, error) {
	// Filter by a rare state, so that the node has few runs to count.
	counts, err := cl.CountRuns(ctx, buildQuery(map[string]string{"job": job, "state": saltpeter.RunClaimed.String()}))
	if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
		return 0, nil
	}
	return counts.HistoryFrom, err
}

// timeFromQuery returns the RFC 3339 time in the named query parameter, or 0 if the parameter is missing.
func timeFromQuery(query url.Values, name string) api.Time {
	t, err := time.Parse(time.RFC3339, query.Get(name))
	if err != nil {
		return 0
	}
	return api.TimeOf(t)
}

// explainNoRuns tells the user why a query matched no runs. It returns an error if the job does not exist. It prints a
// note if the requested period is older than the stored history.
func (c *cli) explainNoRuns(ctx context.Context, cl *client.Client, query url.Values) error {
	job := query.Get("job")
	if job != "" && !saltpeter.IsPattern(job) && !strings.Contains(job, ",") {
		if _, err := cl.Job(ctx, job); err != nil {
			return withJobHint(ctx, cl, job, err)
		}
	}
	if !query.Has("since") && !query.Has("until") {
		return nil
	}
	from, err := fetchHistoryStart(ctx, cl, job)
	if since := timeFromQuery(query, "since"); from > since && (since != 0 || from > timeFromQuery(query, "until")) {
		c.warnHistoryIncomplete(from)
	}
	return err
}

// warnHistoryIncomplete warns that runs before the given time may be missing, because the stored history begins then.
func (c *cli) warnHistoryIncomplete(from api.Time) {
	c.stderr("the history begins at %s; older runs may be missing\n", c.formatTime(from))
}

// describeJobTrend describes a job's last success and its usual duration. Both results are empty if t is nil, as it is
// in responses from older node versions.
func (c *cli) describeJobTrend(t *api.Trend) (lastOK, duration string) {
	switch {
	case t == nil:
		return "", ""
	case t.LastOK == nil:
		return "none recorded", ""
	}
	format := func(label string, millis int64) string {
		if millis == 0 {
			return ""
		}
		return label + formatDuration(time.Duration(millis)*time.Millisecond)
	}
	duration = joinNonEmpty(", ",
		format("", t.NowMillis), format("a week ago ", t.WeekAgoMillis), format("a month ago ", t.MonthAgoMillis))
	if t.SlowerThan != "" {
		duration += " · slower than a " + t.SlowerThan + " ago"
	}
	return t.LastOK.ID + " " + c.relativeTime(t.LastOK.Started), duration
}
