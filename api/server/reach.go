package server

import (
	"context"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxDiagnosed is how many machines one diagnosis looks at.
const maxDiagnosed = 100

// Machines is what the API asks about the way to machines. Errors that people may see are *saltpeter.Error.
type Machines interface {
	// Masters lists the Salt masters, where Salt is the launcher. It waits a second at most.
	Masters(ctx context.Context) []api.SaltMaster
	// Match gives the machines that an expression matches now, by the launcher. With ping they are asked who is up.
	Match(ctx context.Context, kind string, targets []string, ping bool) (api.Matched, error)
	// Diagnose looks for what is wrong on the way to machines, in general and with those named.
	Diagnose(ctx context.Context, machines []string) (api.Health, error)
	// DiagnoseFleet looks for what is wrong with as many machines as there is time for, those that come after one by name; before the first of them, in
	// general too.
	DiagnoseFleet(ctx context.Context, after string) (api.Diagnosis, error)
}

// targetsOf gives the machines that a job matches; with ping they are asked who is up.
func (c *call) targetsOf(ping bool) error {
	return c.once(func(v summary.View) (any, error) {
		j, err := c.job(v)
		if err != nil {
			return nil, err
		}
		got, err := c.s.cfg.Machines.Match(c.r.Context(), j.Job.TargetType, j.Job.Targets, ping)
		return c.s.summaries.At(v).Targets(j.Job, got), err
	})
}

// matchTargets matches an expression that no job has, or not yet.
func (c *call) matchTargets() error {
	body := api.TargetsBody{TargetType: "glob"}
	if err := c.body(&body); err != nil {
		return err
	}
	switch kind := body.TargetType; {
	case len(body.Targets) == 0:
		return fieldError("targets", "is missing", "want a list of strings")
	case kind == "" || strings.TrimSpace(kind) != kind:
		return fieldError("target_type", "is not a target type", "glob, list, compound, …")
	}
	return c.tell(c.s.cfg.Machines.Match(c.r.Context(), body.TargetType, body.Targets, false))
}

// diagnose looks for what is wrong between this node, Salt and machines.
func (c *call) diagnose(body api.DoctorBody) error {
	machines, err := checkMachines(body.Machines)
	switch {
	case err != nil:
		return err
	case len(machines) > maxDiagnosed:
		return fieldError("machines", "has too many names", "at most 100 at a time; all looks at every machine")
	case body.All && len(machines) > 0:
		return fieldError("machines", "can't be combined with all", "give one of them")
	case body.After != "" && !body.All:
		return fieldError("after", "requires all", "pass the value of next from the previous answer")
	case body.All:
		return c.tell(c.s.cfg.Machines.DiagnoseFleet(c.r.Context(), body.After))
	}
	return c.tell(c.s.cfg.Machines.Diagnose(c.r.Context(), machines))
}
