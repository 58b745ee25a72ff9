package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// Jobs lists the jobs in the active configuration. A limit of 0 means no limit.
func (c *Client) Jobs(ctx context.Context, query url.Values, limit int) (List[api.Job], error) {
	return listAll[api.Job](ctx, c, "jobs", query, limit)
}

// Job returns the named job.
func (c *Client) Job(ctx context.Context, name string) (Answer[api.Job], error) {
	return getJSON[api.Job](ctx, c, "jobs/"+pathEscape(name))
}

// NextStarts returns the next n scheduled times of a job after the given time. The result also lists days that match
// the schedule but are excluded from it, for example by a calendar.
func (c *Client) NextStarts(ctx context.Context, job string, after time.Time, n int) (Answer[api.NextStarts], error) {
	query := url.Values{"after": {after.UTC().Format(time.RFC3339)}, "n": {strconv.Itoa(n)}}
	return getJSONWithQuery[api.NextStarts](ctx, c, "jobs/"+pathEscape(job)+"/next", query)
}

// Skips lists the scheduled times of a job that did not become runs.
func (c *Client) Skips(ctx context.Context, job string, limit int) (List[api.Skip], error) {
	return listAll[api.Skip](ctx, c, "jobs/"+pathEscape(job)+"/skips", nil, limit)
}

// AllSkips lists the skipped starts of all jobs, newest first. A limit of 0 means no limit.
func (c *Client) AllSkips(ctx context.Context, query url.Values, limit int) (List[api.JobSkip], error) {
	return listAll[api.JobSkip](ctx, c, "skips", query, limit)
}

// FailingMachines returns the machines on which a job is failing. If the job is not failing, it returns an error with
// the code [model.CodeConflict].
func (c *Client) FailingMachines(ctx context.Context, job string) (Answer[api.FailingMachines], error) {
	return getJSON[api.FailingMachines](ctx, c, "jobs/"+pathEscape(job)+"/failing")
}

// Pause pauses a job, so that its scheduled starts are skipped.
func (c *Client) Pause(ctx context.Context, job string, s WindowOptions) (Answer[api.Pause], error) {
	return sendJSON[api.Pause](ctx, c, http.MethodPost, "jobs/"+pathEscape(job)+"/pause",
		api.PauseBody{For: api.Duration(max(s.For, 0)), Reason: s.Reason})
}

// Resume ends the caller's pause of a job, or with force everybody's.
func (c *Client) Resume(ctx context.Context, job string, force bool) (Answer[api.Lifted], error) {
	path := "jobs/" + pathEscape(job) + "/resume"
	return c.endWindows(ctx, request{method: http.MethodPost, path: path, body: struct{}{}}, force)
}

// MarkKnown marks a failing job as a known failure, which shows that a user is aware of the problem. The mark covers
// the problems that are open now, each until it ends.
func (c *Client) MarkKnown(ctx context.Context, job, remark string) (Answer[api.KnownJob], error) {
	return c.MarkKnownFor(ctx, job, remark, 0)
}

// MarkKnownFor is like MarkKnown, but the mark lasts at most for the given duration. 0 means no limit.
func (c *Client) MarkKnownFor(
	ctx context.Context, job, remark string, duration time.Duration,
) (Answer[api.KnownJob], error) {
	body := api.KnownBody{Remark: remark, For: api.Duration(duration)}
	return sendJSON[api.KnownJob](ctx, c, http.MethodPut, "jobs/"+pathEscape(job)+"/known", body)
}

// UnmarkKnown removes the mark that MarkKnown set.
func (c *Client) UnmarkKnown(ctx context.Context, job string) (Answer[api.KnownJob], error) {
	return sendJSON[api.KnownJob](ctx, c, http.MethodDelete, "jobs/"+pathEscape(job)+"/known", nil)
}
