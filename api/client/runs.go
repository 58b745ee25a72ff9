package client

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// Runs lists runs, newest first. A limit of 0 means no limit.
//
// The query may contain the filters "job", "group", "machine", "state", "outcome", "cause", "person", "since" and
// "until". If the query selects a single machine, each run has that machine's result in its Machine field.
func (c *Client) Runs(ctx context.Context, query url.Values, limit int) (List[api.Run], error) {
	return listAll[api.Run](ctx, c, "runs", query, limit)
}

// Run returns the run with the given ID.
func (c *Client) Run(ctx context.Context, id string) (Answer[api.Run], error) {
	return getJSON[api.Run](ctx, c, "runs/"+pathEscape(id))
}

// RunDetail returns a run with its machines grouped by outcome and output.
func (c *Client) RunDetail(ctx context.Context, id string) (Answer[api.RunDetail], error) {
	return getJSON[api.RunDetail](ctx, c, "runs/"+pathEscape(id)+"/groups")
}

// WaitRun waits for a run to change, and returns the run and its new ETag. The tag argument is the ETag from the
// previous call, or "" to get the run immediately. If the wait times out, WaitRun returns an empty result and the same
// ETag.
func (c *Client) WaitRun(
	ctx context.Context, id, tag string, wait time.Duration,
) (result Answer[api.Run], newTag string, err error) {
	return longPoll[api.Run](ctx, c, "runs/"+pathEscape(id), url.Values{}, tag, wait)
}

// WaitNewestRun is like [Client.WaitRun], but watches the newest run of a job. The result is a list with that one run,
// or an empty list if the job has never run.
func (c *Client) WaitNewestRun(
	ctx context.Context, job, tag string, wait time.Duration,
) (result Answer[api.Page[api.Run]], newTag string, err error) {
	return longPoll[api.Page[api.Run]](ctx, c, "runs", url.Values{"job": {job}, "limit": {"1"}}, tag, wait)
}

// longPoll waits until the resource at the given path changes, and returns the decoded resource and its new ETag. The
// tag argument is the previous ETag, or "" to return immediately. If nothing changes in time, longPoll returns an empty
// result and the same tag.
func longPoll[T any](
	ctx context.Context, c *Client, path string, query url.Values, tag string, wait time.Duration,
) (result Answer[T], newTag string, err error) {
	r := request{method: http.MethodGet, path: path, query: query, header: http.Header{}, neverStale: true}
	if tag != "" {
		r.query.Set("wait", strconv.Itoa(int(wait.Seconds())))
		r.header.Set("If-None-Match", tag)
		r.extraTimeout = wait
	}

	resp, err := c.send(ctx, r)
	if err != nil {
		return result, tag, err
	}
	defer resp.Body.Close() //nolint:errcheck // the body was only read

	if resp.StatusCode == http.StatusNotModified {
		return result, tag, nil
	}
	result, err = decodeResponse[T](resp)
	return result, resp.Header.Get("Etag"), err
}

// Machines lists the machines of a run, in the order in which the run selected them.
func (c *Client) Machines(ctx context.Context, run string, query url.Values, limit int) (List[api.Machine], error) {
	return listAll[api.Machine](ctx, c, "runs/"+pathEscape(run)+"/machines", query, limit)
}

// Machine returns the state of one machine in a run.
func (c *Client) Machine(ctx context.Context, run, machine string) (Answer[api.Machine], error) {
	return getJSON[api.Machine](ctx, c, "runs/"+pathEscape(run)+"/machines/"+pathEscape(machine))
}

// Start is a request for a manual run.
type Start struct {
	Job            string
	IdempotencyKey string // idempotency key; without one, a request with an unknown outcome is not retried
	Note           string
	Machines       []string // nil means all; an empty list is rejected
	Parent         string   // ID of the run that this run repeats
	RerunFailedOf  string   // ID of a run to repeat on its failed machines; replaces Machines and Parent

	Parameters map[string]string // values for the job's parameters
}

// Start starts a manual run of a job.
func (c *Client) Start(ctx context.Context, s Start) (Answer[api.Run], error) {
	return doJSONRequest[api.Run](ctx, c, newStartRequest(s, nil))
}

// newStartRequest returns the API request for a manual run. at is the time to start the run, or nil to start it now.
func newStartRequest(s Start, at *api.Time) request {
	body := api.StartBody{
		Note: s.Note, Machines: s.Machines, Parent: s.Parent, FailedOf: s.RerunFailedOf, Parameters: s.Parameters,
		At: at,
	}
	return newPostWithKey("jobs/"+pathEscape(s.Job)+"/runs", body, s.IdempotencyKey)
}

// newPostWithKey returns a POST request with an idempotency key. If key is empty, the request is not safe to repeat.
func newPostWithKey(path string, body any, key string) request {
	r := request{method: http.MethodPost, path: path, body: body, nonIdempotent: key == ""}
	if key != "" {
		r.header = http.Header{"Idempotency-Key": {key}}
	}
	return r
}

// Exec runs a one-off command that belongs to no job.
//
// key is an optional idempotency key: requests with the same key return the same run. Without a key, Exec does not
// retry a request that may have taken effect.
func (c *Client) Exec(ctx context.Context, body api.ExecBody, key string) (Answer[api.Run], error) {
	return doJSONRequest[api.Run](ctx, c, newPostWithKey("exec", body, key))
}

// Resources lists the shared resources, each with the runs that use it or wait for it. A resource has a number of
// slots, which limits how many commands may use it at the same time.
func (c *Client) Resources(ctx context.Context) (List[api.ResourceUse], error) {
	return listAll[api.ResourceUse](ctx, c, "resources", nil, noLimit)
}

// Kill kills a run on the named machines. Pass nil for all machines; an empty list is rejected. If run is the ID of a
// planned start, Kill cancels that start.
func (c *Client) Kill(ctx context.Context, run string, machines []string) (Answer[api.Killed], error) {
	return sendJSON[api.Killed](ctx, c, http.MethodPost, "runs/"+pathEscape(run)+"/kill",
		api.MachinesBody{Machines: machines})
}
