package client

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// diagnoseTimeout is the extra time that the client allows for a node to contact machines or notification channels.
const diagnoseTimeout = 30 * time.Second

// Targets returns the machines that a job would run on if it started now. If ping is true, the node also checks which
// of those machines are up.
func (c *Client) Targets(ctx context.Context, job string, ping bool) (Answer[api.JobTargets], error) {
	r := request{method: http.MethodGet, path: "jobs/" + pathEscape(job) + "/targets"}
	if ping {
		r.method = http.MethodPost
		r.body = struct{}{}
		r.readOnly = true
		r.extraTimeout = diagnoseTimeout
	}
	return doJSONRequest[api.JobTargets](ctx, c, r)
}

// Match returns the machines that a target expression currently matches.
func (c *Client) Match(ctx context.Context, targetType string, targets []string) (Answer[api.Matched], error) {
	body := api.TargetsBody{TargetType: targetType, Targets: targets}
	return doJSONRequest[api.Matched](ctx, c, request{
		method: http.MethodPost, path: "targets", body: body, readOnly: true,
	})
}

// Fleet lists all known machines.
func (c *Client) Fleet(ctx context.Context) (List[api.FleetMachine], error) {
	return listAll[api.FleetMachine](ctx, c, "machines", nil, noLimit)
}

// DiagnoseFleet diagnoses the connections to all machines, one page of machines per call. Pass "" as after for the
// first page, and then the Next field of the previous response.
func (c *Client) DiagnoseFleet(ctx context.Context, after string) (Answer[api.Diagnosis], error) {
	body := api.DoctorBody{All: true, After: after}
	return doJSONRequest[api.Diagnosis](ctx, c, request{
		method: http.MethodPost, path: "doctor", body: body, readOnly: true, extraTimeout: diagnoseTimeout,
	})
}

// Diagnose diagnoses the connections between the responding node, Salt and the named machines.
func (c *Client) Diagnose(ctx context.Context, machines []string) (Answer[api.Health], error) {
	body := api.DoctorBody{Machines: machines}
	return doJSONRequest[api.Health](ctx, c, request{
		method: http.MethodPost, path: "doctor", body: body, readOnly: true, extraTimeout: diagnoseTimeout,
	})
}
