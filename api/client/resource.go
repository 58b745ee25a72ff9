package client

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// List holds the items from all fetched pages of a list, both decoded and as raw JSON.
type List[T any] struct {
	Items []T
	Raw   []json.RawMessage
	Next  string // cursor of the next page; empty at the end of the list
	Index uint64
	Notes *api.FilterNotes // combined from all pages; nil if there are none
}

// Where returns a copy of the list with only the items for which keep returns true.
func (l List[T]) Where(keep func(*T) bool) List[T] {
	kept := List[T]{Items: []T{}, Raw: []json.RawMessage{}, Next: l.Next, Index: l.Index, Notes: l.Notes}
	for i := range l.Items {
		if keep(&l.Items[i]) {
			kept.Items = append(kept.Items, l.Items[i])
			kept.Raw = append(kept.Raw, l.Raw[i])
		}
	}
	return kept
}

// listAll fetches pages until it has limit items or the list ends. A limit of 0 means no limit.
func listAll[T any](ctx context.Context, c *Client, path string, query url.Values, limit int) (List[T], error) {
	params := url.Values{}
	maps.Copy(params, query)
	result := List[T]{Items: []T{}, Raw: []json.RawMessage{}}
	for {
		pageSize := 1000
		if limit > 0 {
			pageSize = min(pageSize, limit-len(result.Raw))
		}
		params.Set("limit", strconv.Itoa(pageSize))
		page, err := doJSONRequest[api.Page[json.RawMessage]](ctx, c,
			request{method: http.MethodGet, path: path, query: params})
		if err != nil {
			return result, err
		}
		result.Raw = append(result.Raw, page.Value.Items...)
		result.Next = page.Value.NextCursor
		result.Index = page.Value.Index
		if notes := page.Value.Notes; notes != nil { // the first page has the names, and the last has HistoryFrom
			result.Notes = cmp.Or(result.Notes, notes)
			result.Notes.HistoryFrom = notes.HistoryFrom
		}
		if result.Next == "" || (limit > 0 && len(result.Raw) >= limit) {
			break
		}
		params.Set("cursor", result.Next)
	}
	for _, raw := range result.Raw {
		var item T
		if err := json.Unmarshal(raw, &item); err != nil {
			return result, saltpeter.Errorf(saltpeter.CodeInternal, "can't decode an item of %s: %w", path, err)
		}
		result.Items = append(result.Items, item)
	}
	return result, nil
}

func getJSON[T any](ctx context.Context, c *Client, path string) (Answer[T], error) {
	return doJSONRequest[T](ctx, c, request{method: http.MethodGet, path: path})
}

func pathEscape(name string) string { return api.PathEscape(name) }

// Status returns the status of the responding node.
func (c *Client) Status(ctx context.Context) (Answer[api.Status], error) {
	return getJSON[api.Status](ctx, c, "status")
}

// Version returns the version of the responding node.
func (c *Client) Version(ctx context.Context) (Answer[api.Version], error) {
	return getJSON[api.Version](ctx, c, "version")
}

// Jobs lists the jobs in the active configuration. A limit of 0 means no limit.
func (c *Client) Jobs(ctx context.Context, query url.Values, limit int) (List[api.Job], error) {
	return listAll[api.Job](ctx, c, "jobs", query, limit)
}

// Job returns the named job.
func (c *Client) Job(ctx context.Context, name string) (Answer[api.Job], error) {
	return getJSON[api.Job](ctx, c, "jobs/"+pathEscape(name))
}

// NextOf returns the next n scheduled times of a job after the given time. The result also lists days that match the
// schedule but are excluded from it, for example by a calendar.
func (c *Client) NextOf(ctx context.Context, job string, after time.Time, n int) (Answer[api.NextStarts], error) {
	return doJSONRequest[api.NextStarts](ctx, c, request{
		method: http.MethodGet,
		path:   "jobs/" + pathEscape(job) + "/next",
		query:  url.Values{"after": {after.UTC().Format(time.RFC3339)}, "n": {strconv.Itoa(n)}},
	})
}

// Skips lists the scheduled times of a job that did not become runs.
func (c *Client) Skips(ctx context.Context, job string, limit int) (List[api.Skip], error) {
	return listAll[api.Skip](ctx, c, "jobs/"+pathEscape(job)+"/skips", nil, limit)
}

// History lists the revisions of the configuration, newest first.
func (c *Client) History(ctx context.Context, limit int) (List[api.Revision], error) {
	return listAll[api.Revision](ctx, c, "config/history", nil, limit)
}

// Runs lists runs, newest first. The query may contain job, group, machine, state, outcome, cause, person, since and
// until. If it selects a single machine, each run has that machine's result in its Machine field.
func (c *Client) Runs(ctx context.Context, query url.Values, limit int) (List[api.Run], error) {
	return listAll[api.Run](ctx, c, "runs", query, limit)
}

// Run returns the run with the given ID.
func (c *Client) Run(ctx context.Context, id string) (Answer[api.Run], error) {
	return getJSON[api.Run](ctx, c, "runs/"+pathEscape(id))
}

// WaitRun long-polls a run until its ETag differs from tag, and returns the run and its new ETag. If the run does not
// change within the duration wait, it returns an empty result and the same tag. Pass an empty tag in the first call to
// get the run immediately.
func (c *Client) WaitRun(
	ctx context.Context, id, tag string, wait time.Duration,
) (result Answer[api.Run], newTag string, err error) {
	return longPoll[api.Run](ctx, c, "runs/"+pathEscape(id), url.Values{}, tag, wait)
}

// WaitNewest long-polls a job's newest run. The result is a list with that one run, or an empty list if the job has
// never run. See [Client.WaitRun] for the tag and wait parameters.
func (c *Client) WaitNewest(
	ctx context.Context, job, tag string, wait time.Duration,
) (result Answer[api.Page[api.Run]], newTag string, err error) {
	return longPoll[api.Page[api.Run]](ctx, c, "runs", url.Values{"job": {job}, "limit": {"1"}}, tag, wait)
}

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
	Job      string
	Key      string // idempotency key; without one, a request with an unknown outcome is not retried
	Note     string
	Machines []string // nil means all; an empty list is rejected
	Parent   string   // ID of the run that this run repeats
	FailedOf string   // ID of a run to repeat on its failed machines; replaces Machines and Parent

	Parameters map[string]string // values for the job's parameters
}

// Start starts a manual run of a job.
func (c *Client) Start(ctx context.Context, s Start) (Answer[api.Run], error) {
	return doJSONRequest[api.Run](ctx, c, newStartRequest(s, nil))
}

// FailingMachines returns the machines on which a job is failing. It returns a conflict if the job is not failing.
func (c *Client) FailingMachines(ctx context.Context, job string) (Answer[api.FailingMachines], error) {
	return getJSON[api.FailingMachines](ctx, c, "jobs/"+pathEscape(job)+"/failing")
}

// newStartRequest returns the request that starts s at the given time, or now if at is nil.
func newStartRequest(s Start, at *api.Time) request {
	body := api.StartBody{
		Note: s.Note, Machines: s.Machines, Parent: s.Parent, FailedOf: s.FailedOf, Parameters: s.Parameters, At: at,
	}
	r := request{
		method:        http.MethodPost,
		path:          "jobs/" + pathEscape(s.Job) + "/runs",
		body:          body,
		header:        http.Header{},
		nonIdempotent: s.Key == "",
	}
	if s.Key != "" {
		r.header.Set("Idempotency-Key", s.Key)
	}
	return r
}

// Exec runs a one-off command that belongs to no job. The key is an idempotency key: requests that repeat it return the
// same run. If it is empty, a request that may have taken effect is not retried.
func (c *Client) Exec(ctx context.Context, body api.ExecBody, key string) (Answer[api.Run], error) {
	r := request{method: http.MethodPost, path: "exec", body: body, header: http.Header{}, nonIdempotent: key == ""}
	if key != "" {
		r.header.Set("Idempotency-Key", key)
	}
	return doJSONRequest[api.Run](ctx, c, r)
}

// Resources lists the shared resources, each with the runs that use it or wait for it. A resource has a number of
// slots, which limits how many commands may use it at the same time.
func (c *Client) Resources(ctx context.Context) (List[api.ResourceUse], error) {
	return listAll[api.ResourceUse](ctx, c, "resources", nil, 0)
}

// Kill kills a run on the named machines, or on all of them if machines is nil. An empty list is rejected. If
// run is the ID of a planned start, Kill cancels that start.
func (c *Client) Kill(ctx context.Context, run string, machines []string) (Answer[api.Killed], error) {
	return doJSONRequest[api.Killed](ctx, c, request{
		method: http.MethodPost, path: "runs/" + pathEscape(run) + "/kill", body: api.MachinesBody{Machines: machines},
	})
}

// Span specifies the duration and reason of a maintenance window or pause.
type Span struct {
	For    time.Duration // 0 means until a user ends it
	Reason string
}

// Maintenance lists the active maintenance windows.
func (c *Client) Maintenance(ctx context.Context) (List[api.Window], error) {
	return listAll[api.Window](ctx, c, "maintenance", nil, 0)
}

func windowPath(scope, name string) string {
	if name == "" {
		return "maintenance/" + pathEscape(scope)
	}
	return "maintenance/" + pathEscape(scope) + "/" + pathEscape(name)
}

// MaintenanceOn starts a maintenance window. It replaces any window with the same scope and name.
func (c *Client) MaintenanceOn(ctx context.Context, scope, name string, s Span) (Answer[api.Window], error) {
	return doJSONRequest[api.Window](ctx, c, request{
		method: http.MethodPut, path: windowPath(scope, name), body: Plan{For: s.For, Reason: s.Reason}.body(),
	})
}

// MaintenanceOff ends a maintenance window.
func (c *Client) MaintenanceOff(ctx context.Context, scope, name string) (Answer[api.Lifted], error) {
	return doJSONRequest[api.Lifted](ctx, c, request{method: http.MethodDelete, path: windowPath(scope, name)})
}

// Pause pauses a job, so that its scheduled starts are skipped.
func (c *Client) Pause(ctx context.Context, job string, s Span) (Answer[api.Window], error) {
	return doJSONRequest[api.Window](ctx, c, request{
		method: http.MethodPost,
		path:   "jobs/" + pathEscape(job) + "/pause",
		body:   api.PauseBody{For: api.Duration(max(s.For, 0)), Reason: s.Reason},
	})
}

// MarkKnown marks a failing job as a known failure, which shows that a user is aware of the problem. The mark lasts
// until the job's next success.
func (c *Client) MarkKnown(ctx context.Context, job, remark string) (Answer[api.KnownJob], error) {
	return doJSONRequest[api.KnownJob](ctx, c, request{
		method: http.MethodPut, path: "jobs/" + pathEscape(job) + "/known", body: api.KnownBody{Remark: remark},
	})
}

// UnmarkKnown removes the mark that MarkKnown set.
func (c *Client) UnmarkKnown(ctx context.Context, job string) (Answer[api.KnownJob], error) {
	return doJSONRequest[api.KnownJob](ctx, c, request{
		method: http.MethodDelete, path: "jobs/" + pathEscape(job) + "/known",
	})
}

// Notifications returns the notification channels, the open alerts and the recent notifications.
func (c *Client) Notifications(ctx context.Context) (Answer[api.Notifications], error) {
	return doJSONRequest[api.Notifications](ctx, c, request{method: http.MethodGet, path: "notifications"})
}

// TestChannel makes every node send a test message to a notification channel.
func (c *Client) TestChannel(ctx context.Context, channel string) (Answer[api.ChannelTested], error) {
	return doJSONRequest[api.ChannelTested](ctx, c, request{
		method:       http.MethodPost,
		path:         "notifications/" + pathEscape(channel) + "/test",
		body:         struct{}{},
		extraTimeout: diagnoseTimeout,
	})
}

// Resume resumes a paused job.
func (c *Client) Resume(ctx context.Context, job string) (Answer[api.Lifted], error) {
	return doJSONRequest[api.Lifted](ctx, c, request{
		method: http.MethodPost, path: "jobs/" + pathEscape(job) + "/resume", body: struct{}{},
	})
}
