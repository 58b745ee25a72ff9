package client

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Plan says when a maintenance is on, and why.
type Plan struct {
	From   time.Time     // zero = at once
	For    time.Duration // by the node's clock, in place of Until
	Until  time.Time     // zero = until it is lifted
	Reason string
}

func (p Plan) body() api.MaintenanceBody {
	body := api.MaintenanceBody{PauseBody: api.PauseBody{Reason: p.Reason, For: api.Duration(p.For)}}
	if !p.From.IsZero() {
		body.From = api.TimeOf(p.From)
	}
	switch {
	case p.For > 0:
	case p.Until.IsZero():
		body.For, body.Forever = 0, true
	default:
		body.For, body.Until = 0, api.TimeOf(p.Until)
	}
	return body
}

// BeginMaintenance begins or plans a maintenance of everything ("all"), or of a "group", "job" or "machine". A name may be a list with commas
// and have wildcards. The answer says what is covered.
func (c *Client) BeginMaintenance(ctx context.Context, scope, name string, p Plan) (Answer[api.Maintenance], error) {
	got, err := call[api.Maintenance](ctx, c, request{method: http.MethodPut, path: windowPath(scope, name), body: p.body()})
	if err == nil && got.Value.Windows == nil && (saltpeter.IsPattern(name) || strings.Contains(name, ",")) {
		// An older node has put under maintenance what is called so by the letter.
		if _, err := c.MaintenanceOff(ctx, scope, name); err != nil {
			return got, err
		}
		return got, saltpeter.Errorf(saltpeter.CodeConflict, "the node that answered is too old for lists and wildcards: no maintenance was started").
			WithHint("name one %s at a time, or upgrade the node", scope)
	}
	return got, err
}

// PlannedMaintenance lists the maintenances that are on, and those that are to come.
func (c *Client) PlannedMaintenance(ctx context.Context) (List[api.Window], error) {
	all, err := list[api.Window](ctx, c, "maintenance", url.Values{"all": {"1"}}, 0)
	return all.Where(func(w *api.Window) bool { return w.Active || w.Planned }), err
}

// AllSkips lists what was due and did not run, over all jobs, newest first.
func (c *Client) AllSkips(ctx context.Context, query url.Values, most int) (List[api.JobSkip], error) {
	return list[api.JobSkip](ctx, c, "skips", query, most)
}

// Fleet lists the machines that are known.
func (c *Client) Fleet(ctx context.Context) (List[api.FleetMachine], error) {
	return list[api.FleetMachine](ctx, c, "machines", nil, 0)
}
