package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// MaintenancePlan specifies the period and reason of a maintenance window.
type MaintenancePlan struct {
	// From is when the window begins. If it is zero, the window begins immediately.
	From time.Time
	// For is the length of the window, measured by the node's clock. If it is positive, Until is ignored.
	For time.Duration
	// Until is when the window ends. If For and Until are both zero, the window lasts until a user ends it.
	Until  time.Time
	Reason string
}

func (p MaintenancePlan) body() api.MaintenanceBody {
	body := api.MaintenanceBody{Reason: p.Reason}
	if !p.From.IsZero() {
		body.From = api.TimeOf(p.From)
	}
	switch {
	case p.For > 0:
		body.For = api.Duration(p.For)
	case p.Until.IsZero():
		body.Forever = true
	default:
		body.Until = api.TimeOf(p.Until)
	}
	return body
}

// BeginMaintenance starts or schedules a maintenance window. scope is "all", "group", "job" or "machine". name may be a
// comma-separated list, and may contain wildcards. The response describes what the window covers.
func (c *Client) BeginMaintenance(
	ctx context.Context, scope, name string, p MaintenancePlan,
) (Answer[api.Maintenance], error) {
	return sendJSON[api.Maintenance](ctx, c, http.MethodPut, maintenanceWindowPath(scope, name), p.body())
}

// WindowOptions specifies the duration and reason of a maintenance window or pause.
type WindowOptions struct {
	For    time.Duration // 0 means until a user ends it
	Reason string
}

// MaintenanceOn starts a maintenance window. It replaces the caller's window with the same scope and name.
func (c *Client) MaintenanceOn(ctx context.Context, scope, name string, s WindowOptions) (Answer[api.Window], error) {
	return sendJSON[api.Window](ctx, c, http.MethodPut, maintenanceWindowPath(scope, name),
		MaintenancePlan{For: s.For, Reason: s.Reason}.body())
}

// MaintenanceOff ends the caller's maintenance windows, or with force everybody's.
func (c *Client) MaintenanceOff(ctx context.Context, scope, name string, force bool) (Answer[api.Lifted], error) {
	return c.endWindows(ctx, request{
		method: http.MethodDelete, path: maintenanceWindowPath(scope, name), retryIfUnavailable: true,
		nonIdempotent: scope == "all" && !force, // after the maintenance of a restore, a repeat ends the caller's too
	}, force)
}

func (c *Client) endWindows(ctx context.Context, r request, force bool) (Answer[api.Lifted], error) {
	if force {
		r.query = url.Values{"force": {"true"}}
	}
	return doJSONRequest[api.Lifted](ctx, c, r)
}

func maintenanceWindowPath(scope, name string) string {
	if name == "" {
		return "maintenance/" + pathEscape(scope)
	}
	return "maintenance/" + pathEscape(scope) + "/" + pathEscape(name)
}

// Maintenance lists the active maintenance windows.
func (c *Client) Maintenance(ctx context.Context) (List[api.Window], error) {
	return listAll[api.Window](ctx, c, "maintenance", nil, noLimit)
}

// PlannedMaintenance lists the active and the scheduled maintenance windows.
func (c *Client) PlannedMaintenance(ctx context.Context) (List[api.Window], error) {
	all, err := listAll[api.Window](ctx, c, "maintenance", url.Values{"all": {"1"}}, noLimit)
	return all.Where(func(w *api.Window) bool { return w.Active || w.Planned }), err
}

// MaintenanceAndPauses is like PlannedMaintenance, but also lists the pauses of jobs.
func (c *Client) MaintenanceAndPauses(ctx context.Context) (List[api.Window], error) {
	all, err := listAll[api.Window](ctx, c, "maintenance", url.Values{"all": {"1"}, "pauses": {"1"}}, noLimit)
	return all.Where(func(w *api.Window) bool { return w.Active || w.Planned }), err
}
