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

// historyFrom gives when the history of a job begins, or the whole history. It is 0 if there is none, or if the node is too old to say.
func historyFrom(ctx context.Context, cl *client.Client, job string) (api.Time, error) {
	counts, err := cl.CountRuns(ctx, queryOf(map[string]string{"job": job, "state": saltpeter.RunClaimed.String()})) // a state with few runs to count
	if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
		return 0, nil
	}
	return counts.HistoryFrom, err
}

// timeIn gives a time of a query that pastSpan made, 0 if it is not there.
func timeIn(query url.Values, name string) api.Time {
	t, err := time.Parse(time.RFC3339, query.Get(name))
	if err != nil {
		return 0
	}
	return api.TimeOf(t)
}

// explainEmpty looks for the reason why a query found no runs: a job that doesn't exist is an error, and a period before the history gets a note.
func (c *cli) explainEmpty(ctx context.Context, cl *client.Client, query url.Values) error {
	job := query.Get("job")
	if job != "" && !saltpeter.IsPattern(job) && !strings.Contains(job, ",") {
		if _, err := cl.Job(ctx, job); err != nil {
			return missingJob(ctx, cl, job, err)
		}
	}
	if !query.Has("since") && !query.Has("until") {
		return nil
	}
	from, err := historyFrom(ctx, cl, job)
	if since := timeIn(query, "since"); from > since && (since != 0 || from > timeIn(query, "until")) {
		c.printHistoryFrom(from)
	}
	return err
}

// printHistoryFrom warns that the requested period begins before the history.
func (c *cli) printHistoryFrom(from api.Time) {
	c.stderr("the history begins at %s; older runs may be missing\n", c.stamp(from))
}

// trendLines tell when a job last succeeded and how long it takes. Older nodes give no trend.
func (c *cli) trendLines(t *api.Trend) (lastOK, takes string) {
	switch {
	case t == nil:
		return "", ""
	case t.LastOK == nil:
		return "none is known", ""
	}
	show := func(words string, millis int64) string {
		if millis == 0 {
			return ""
		}
		return words + took(time.Duration(millis)*time.Millisecond)
	}
	takes = joined(", ", show("", t.NowMillis), show("a week ago ", t.WeekAgoMillis), show("a month ago ", t.MonthAgoMillis))
	if t.SlowerThan != "" {
		takes += " · slower than a " + t.SlowerThan + " ago"
	}
	return t.LastOK.ID + " " + c.when(t.LastOK.Started), takes
}
