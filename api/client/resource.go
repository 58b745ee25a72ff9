package client

import (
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

// List is a list's answer over all its pages, decoded and as it was.
type List[T any] struct {
	Items []T
	Raw   []json.RawMessage
	Next  string // cursor of what follows; empty at the end of the list
	Index uint64
}

// Where gives the items that are to be kept.
func (l List[T]) Where(keep func(*T) bool) List[T] {
	kept := List[T]{Items: []T{}, Raw: []json.RawMessage{}, Next: l.Next, Index: l.Index}
	for i := range l.Items {
		if keep(&l.Items[i]) {
			kept.Items, kept.Raw = append(kept.Items, l.Items[i]), append(kept.Raw, l.Raw[i])
		}
	}
	return kept
}

// list reads pages until there are most items, or no more; 0 = all.
func list[T any](ctx context.Context, c *Client, path string, query url.Values, most int) (List[T], error) {
	asked := url.Values{}
	maps.Copy(asked, query)
	l := List[T]{Items: []T{}, Raw: []json.RawMessage{}}
	for {
		limit := 1000
		if most > 0 {
			limit = min(limit, most-len(l.Raw))
		}
		asked.Set("limit", strconv.Itoa(limit))
		page, err := call[api.Page[json.RawMessage]](ctx, c, request{method: http.MethodGet, path: path, query: asked})
		if err != nil {
			return l, err
		}
		l.Raw, l.Next, l.Index = append(l.Raw, page.Value.Items...), page.Value.NextCursor, page.Value.Index
		if l.Next == "" || most > 0 && len(l.Raw) >= most {
			break
		}
		asked.Set("cursor", l.Next)
	}
	for _, raw := range l.Raw {
		var item T
		if err := json.Unmarshal(raw, &item); err != nil {
			return l, saltpeter.Errorf(saltpeter.CodeInternal, "can't decode an item of %s: %w", path, err)
		}
		l.Items = append(l.Items, item)
	}
	return l, nil
}

func get[T any](ctx context.Context, c *Client, path string) (Answer[T], error) {
	return call[T](ctx, c, request{method: http.MethodGet, path: path})
}

func seg(name string) string { return api.PathEscape(name) }

// Status gives the state of the node that answers.
func (c *Client) Status(ctx context.Context) (Answer[api.Status], error) {
	return get[api.Status](ctx, c, "status")
}

// Version gives the version of the node that answers.
func (c *Client) Version(ctx context.Context) (Answer[api.Version], error) {
	return get[api.Version](ctx, c, "version")
}

// Jobs lists the active jobs.
func (c *Client) Jobs(ctx context.Context, query url.Values, most int) (List[api.Job], error) {
	return list[api.Job](ctx, c, "jobs", query, most)
}

// Job gives one job.
func (c *Client) Job(ctx context.Context, name string) (Answer[api.Job], error) {
	return get[api.Job](ctx, c, "jobs/"+seg(name))
}

// NextOf lists when a job is due after an instant, and the days on which it is not.
func (c *Client) NextOf(ctx context.Context, job string, after time.Time, n int) (Answer[api.NextStarts], error) {
	return call[api.NextStarts](ctx, c, request{method: http.MethodGet, path: "jobs/" + seg(job) + "/next",
		query: url.Values{"after": {after.UTC().Format(time.RFC3339)}, "n": {strconv.Itoa(n)}}})
}

// Skips lists the ticks of a job that had no run.
func (c *Client) Skips(ctx context.Context, job string, most int) (List[api.Skip], error) {
	return list[api.Skip](ctx, c, "jobs/"+seg(job)+"/skips", nil, most)
}

// History lists the revisions of the configuration, newest first.
func (c *Client) History(ctx context.Context, most int) (List[api.Revision], error) {
	return list[api.Revision](ctx, c, "config/history", nil, most)
}

// Runs lists runs, newest first; the query may have job, group, machine, state, outcome, cause, person, since and until.
// With a single machine, each run has that machine's result in Machine.
func (c *Client) Runs(ctx context.Context, query url.Values, most int) (List[api.Run], error) {
	return list[api.Run](ctx, c, "runs", query, most)
}

// Run gives one run.
func (c *Client) Run(ctx context.Context, id string) (Answer[api.Run], error) {
	return get[api.Run](ctx, c, "runs/"+seg(id))
}

// WaitRun gives a run as soon as it differs from the one with the tag, or after wait as it is. The first call has an
// empty tag and does not wait.
func (c *Client) WaitRun(ctx context.Context, id, tag string, wait time.Duration) (a Answer[api.Run], newTag string, err error) {
	return await[api.Run](ctx, c, "runs/"+seg(id), url.Values{}, tag, wait)
}

// WaitNewest is WaitRun for a list with the newest run of a job, which is empty before the first.
func (c *Client) WaitNewest(ctx context.Context, job, tag string, wait time.Duration) (a Answer[api.Page[api.Run]], newTag string, err error) {
	return await[api.Page[api.Run]](ctx, c, "runs", url.Values{"job": {job}, "limit": {"1"}}, tag, wait)
}

func await[T any](ctx context.Context, c *Client, path string, query url.Values, tag string, wait time.Duration) (a Answer[T], newTag string, err error) {
	r := request{method: http.MethodGet, path: path, query: query, header: http.Header{}, strong: true}
	if tag != "" {
		r.query.Set("wait", strconv.Itoa(int(wait.Seconds())))
		r.header.Set("If-None-Match", tag)
		r.wait = wait
	}
	resp, err := c.send(ctx, r)
	if err != nil {
		return a, tag, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read from
	if resp.StatusCode == http.StatusNotModified {
		return a, tag, nil
	}
	a, err = read[T](resp)
	return a, resp.Header.Get("Etag"), err
}

// Machines lists the machines of a run in drawn order.
func (c *Client) Machines(ctx context.Context, run string, query url.Values, most int) (List[api.Machine], error) {
	return list[api.Machine](ctx, c, "runs/"+seg(run)+"/machines", query, most)
}

// Machine gives one machine of a run.
func (c *Client) Machine(ctx context.Context, run, machine string) (Answer[api.Machine], error) {
	return get[api.Machine](ctx, c, "runs/"+seg(run)+"/machines/"+seg(machine))
}

// Start is a request for a run by hand.
type Start struct {
	Job      string
	Key      string // idempotency key; without one the request is not repeated after a doubtful failure
	Note     string
	Machines []string // nil = all; an empty list is refused
	Parent   string   // the run that is repeated
	FailedOf string   // in place of Machines and Parent: the run that is repeated on the machines on which it went wrong

	Parameters map[string]string // variables that the job lets a person set
}

// Start claims a run.
func (c *Client) Start(ctx context.Context, s Start) (Answer[api.Run], error) {
	body := api.StartBody{Note: s.Note, Machines: s.Machines, Parent: s.Parent, FailedOf: s.FailedOf, Parameters: s.Parameters}
	r := request{method: http.MethodPost, path: "jobs/" + seg(s.Job) + "/runs", body: body, header: http.Header{}, once: s.Key == ""}
	if s.Key != "" {
		r.header.Set("Idempotency-Key", s.Key)
	}
	return call[api.Run](ctx, c, r)
}

// Exec runs a single command. The same key gives the same run; without one the request is not repeated after a doubtful failure.
func (c *Client) Exec(ctx context.Context, body api.ExecBody, key string) (Answer[api.Run], error) {
	r := request{method: http.MethodPost, path: "exec", body: body, header: http.Header{}, once: key == ""}
	if key != "" {
		r.header.Set("Idempotency-Key", key)
	}
	return call[api.Run](ctx, c, r)
}

// Resources lists who holds places of the resources, and who waits for them.
func (c *Client) Resources(ctx context.Context) (List[api.ResourceUse], error) {
	return list[api.ResourceUse](ctx, c, "resources", nil, 0)
}

// Kill kills the named machines of a run, all if machines is nil. An empty list is refused.
func (c *Client) Kill(ctx context.Context, run string, machines []string) (Answer[api.Killed], error) {
	return call[api.Killed](ctx, c, request{method: http.MethodPost, path: "runs/" + seg(run) + "/kill", body: api.MachinesBody{Machines: machines}})
}

// Span says how long a maintenance or pause lasts: For, or without end.
type Span struct {
	For    time.Duration // 0 = until it is lifted
	Reason string
}

// Maintenance lists the active maintenances.
func (c *Client) Maintenance(ctx context.Context) (List[api.Window], error) {
	return list[api.Window](ctx, c, "maintenance", nil, 0)
}

func windowPath(scope, name string) string {
	if name == "" {
		return "maintenance/" + seg(scope)
	}
	return "maintenance/" + seg(scope) + "/" + seg(name)
}

// MaintenanceOn begins a maintenance, or replaces the one of the same scope and name.
func (c *Client) MaintenanceOn(ctx context.Context, scope, name string, s Span) (Answer[api.Window], error) {
	return call[api.Window](ctx, c, request{method: http.MethodPut, path: windowPath(scope, name), body: Plan{For: s.For, Reason: s.Reason}.body()})
}

// MaintenanceOff ends a maintenance.
func (c *Client) MaintenanceOff(ctx context.Context, scope, name string) (Answer[api.Lifted], error) {
	return call[api.Lifted](ctx, c, request{method: http.MethodDelete, path: windowPath(scope, name)})
}

// Pause stops a job's ticks from becoming runs.
func (c *Client) Pause(ctx context.Context, job string, s Span) (Answer[api.Window], error) {
	return call[api.Window](ctx, c, request{method: http.MethodPost, path: "jobs/" + seg(job) + "/pause", body: api.PauseBody{For: api.Duration(max(s.For, 0)), Reason: s.Reason}})
}

// MarkKnown says that a job's failure is known, until its next success.
func (c *Client) MarkKnown(ctx context.Context, job, remark string) (Answer[api.KnownJob], error) {
	return call[api.KnownJob](ctx, c, request{method: http.MethodPut, path: "jobs/" + seg(job) + "/known", body: api.KnownBody{Remark: remark}})
}

// UnmarkKnown takes back what MarkKnown said.
func (c *Client) UnmarkKnown(ctx context.Context, job string) (Answer[api.KnownJob], error) {
	return call[api.KnownJob](ctx, c, request{method: http.MethodDelete, path: "jobs/" + seg(job) + "/known"})
}

// Notifications tells what people are told.
func (c *Client) Notifications(ctx context.Context) (Answer[api.Notifications], error) {
	return call[api.Notifications](ctx, c, request{method: http.MethodGet, path: "notifications"})
}

// TestChannel has every node send a test message to a channel.
func (c *Client) TestChannel(ctx context.Context, channel string) (Answer[api.ChannelTested], error) {
	return call[api.ChannelTested](ctx, c, request{method: http.MethodPost, path: "notifications/" + seg(channel) + "/test", body: struct{}{}, wait: diagnoseWait})
}

// Resume ends a pause.
func (c *Client) Resume(ctx context.Context, job string) (Answer[api.Lifted], error) {
	return call[api.Lifted](ctx, c, request{method: http.MethodPost, path: "jobs/" + seg(job) + "/resume", body: struct{}{}})
}
