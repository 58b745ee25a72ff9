package client

import (
	"context"
	"net/http"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// diagnoseTimeout is how long a node may take to query machines, in addition to responseTimeout.
const diagnoseTimeout = 30 * time.Second

// Targets returns the machines that a job would run on if it started now. With ping, the node also checks which of them
// are up.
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

// DoctorAll checks the connections to all machines, one page per call. The node chooses the page size. To get the next
// page, pass the response's Next field as the after argument.
func (c *Client) DoctorAll(ctx context.Context, after string) (Answer[api.Diagnosis], error) {
	body := api.DoctorBody{All: true, After: after}
	return doJSONRequest[api.Diagnosis](ctx, c, request{
		method: http.MethodPost, path: "doctor", body: body, readOnly: true, extraTimeout: diagnoseTimeout,
	})
}

// Doctor diagnoses the connections between the responding node, Salt and the named machines.
func (c *Client) Doctor(ctx context.Context, machines []string) (Answer[api.Health], error) {
	body := api.DoctorBody{Machines: machines}
	return doJSONRequest[api.Health](ctx, c, request{
		method: http.MethodPost, path: "doctor", body: body, readOnly: true, extraTimeout: diagnoseTimeout,
	})
}
