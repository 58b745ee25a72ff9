package server

import (
	"context"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxDiagnosedMachines limits the number of machines that one request to POST /api/v1/doctor may name.
const maxDiagnosedMachines = 100

// Machines lets the API find the machines that a target expression matches, and check whether they are reachable. Its
// methods return a *model.Error for any error that may be shown to users.
type Machines interface {
	// Masters lists the Salt masters, if this node starts commands through Salt. It waits for at most one second.
	Masters(ctx context.Context) []api.SaltMaster
	// Match returns the machines that a target expression currently matches. kind is the type of expression, such as
	// "glob" or "list". If ping is set, Match also pings the machines.
	Match(ctx context.Context, kind string, targets []string, ping bool) (api.Matched, error)
	// MatchJob is like Match, but returns the machines that a run of the job would have.
	MatchJob(ctx context.Context, job *model.Job, ping bool) (api.Matched, error)
	// Diagnose checks whether this node can reach machines. It runs the general checks as well as checks of the named
	// machines.
	Diagnose(ctx context.Context, machines []string) (api.Health, error)
	// DiagnoseFleet is like Diagnose, but checks as many machines as time allows, in name order. To continue, pass the
	// last name checked as afterName. The general checks run only if afterName is empty.
	DiagnoseFleet(ctx context.Context, afterName string) (api.Diagnosis, error)
}

// Values for the ping argument of Machines.Match.
const (
	withPing    = true
	withoutPing = false
)

// listJobTargets responds with the machines that a job currently matches. If ping is set, it also pings them.
func (c *apiCall) listJobTargets(ping bool) error {
	return c.respondFromView(func(view summary.View) (any, error) {
		job, err := c.jobFromPath(view)
		if err != nil {
			return nil, err
		}
		if err := summary.AwaitSaltTurn(c.ctx()); err != nil {
			return nil, err
		}
		matched, err := c.srv.cfg.Machines.MatchJob(c.ctx(), job.Job, ping)
		return c.summarizerFor(view).Targets(job.Job, matched), err
	})
}

// resolveTargetExpression responds with the machines that match an arbitrary expression, which need not belong to a
// job.
func (c *apiCall) resolveTargetExpression() error {
	body := api.TargetsBody{TargetType: "glob"}
	if err := c.decodeBody(&body); err != nil {
		return err
	}
	if len(body.Targets) == 0 {
		return invalidFieldError("targets", "is missing", "give a list of strings")
	}
	if body.TargetType == "" || strings.TrimSpace(body.TargetType) != body.TargetType {
		return invalidFieldError("target_type", "is not a target type", "glob, list, compound, …")
	}
	return c.respondOrError(c.srv.cfg.Machines.Match(c.ctx(), body.TargetType, body.Targets, withoutPing))
}

// diagnoseMachines checks for problems between this node, Salt and the machines.
func (c *apiCall) diagnoseMachines(body api.DoctorBody) error {
	machines, err := checkMachineNames(body.Machines)
	switch {
	case err != nil:
		return err
	case len(machines) > maxDiagnosedMachines:
		return invalidFieldError("machines", "has too many names",
			"give at most 100, or set all to check every machine")
	case body.All && len(machines) > 0:
		return invalidFieldError("machines", "can't be combined with all", "give one of them")
	case body.After != "" && !body.All:
		return invalidFieldError("after", "requires all", "pass the value of next from the previous answer")
	case body.All:
		return c.respondOrError(c.srv.cfg.Machines.DiagnoseFleet(c.ctx(), body.After))
	}
	return c.respondOrError(c.srv.cfg.Machines.Diagnose(c.ctx(), machines))
}
