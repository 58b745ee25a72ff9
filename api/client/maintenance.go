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

// Plan specifies the period and reason of a maintenance window.
type Plan struct {
	From   time.Time     // zero means immediately
	For    time.Duration // measured by the node's clock; overrides Until
	Until  time.Time     // zero means until a user ends the window
	Reason string
}

func (p Plan) body() api.MaintenanceBody {
	body := api.MaintenanceBody{PauseBody: api.PauseBody{Reason: p.Reason, For: api.Duration(p.For)}}
	if !p.From.IsZero() {
		body.From = api.TimeOf(p.From)
	}
	if p.For > 0 {
		return body
	}
	body.For = 0
	if p.Until.IsZero() {
		body.Forever = true
	} else {
		body.Until = api.TimeOf(p.Until)
	}
	return body
}

// BeginMaintenance starts or schedules a maintenance window. scope is "all", "group", "job" or "machine". name may be a
// comma-separated list, and may contain wildcards. The response describes what the window covers.
func (c *Client) BeginMaintenance(ctx context.Context, scope, name string, p Plan) (Answer[api.Maintenance], error) {
	got, err := doJSONRequest[api.Maintenance](ctx, c, request{
		method: http.MethodPut, path: windowPath(scope, name), body: p.body(),
	})
	isPatternOrList := saltpeter.IsPattern(name) || strings.Contains(name, ",")
	if err == nil && got.Value.Windows == nil && isPatternOrList {
		// An older node has taken the name literally, so undo that window.
		if _, err := c.MaintenanceOff(ctx, scope, name); err != nil {
			return got, err
		}
		return got, saltpeter.Errorf(saltpeter.CodeConflict,
			"the node that answered is too old for lists and wildcards: no maintenance was started").
			WithHint("name one %s at a time, or upgrade the node", scope)
	}
	return got, err
}

// PlannedMaintenance lists the active and the scheduled maintenance windows.
func (c *Client) PlannedMaintenance(ctx context.Context) (List[api.Window], error) {
	all, err := listAll[api.Window](ctx, c, "maintenance", url.Values{"all": {"1"}}, 0)
	return all.Where(func(w *api.Window) bool { return w.Active || w.Planned }), err
}

// AllSkips lists the skipped starts of all jobs, newest first. A limit of 0 means no limit.
func (c *Client) AllSkips(ctx context.Context, query url.Values, limit int) (List[api.JobSkip], error) {
	return listAll[api.JobSkip](ctx, c, "skips", query, limit)
}

// Fleet lists all known machines.
func (c *Client) Fleet(ctx context.Context) (List[api.FleetMachine], error) {
	return listAll[api.FleetMachine](ctx, c, "machines", nil, 0)
}
