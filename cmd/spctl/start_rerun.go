package main

import (
	"cmp"
	"context"
	"net/url"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

// A rerun starts a job again, only on machines where it failed. With --failed, these are all machines on which the job
// is still failing. With --failed-of RUN, they are the machines that failed in that one run. The failed run becomes the
// new run's parent, and its parameters are reused unless the user sets any.

// rerunFlags holds the flags of spctl start that select machines by their failures.
type rerunFlags struct {
	failing bool   // --failed
	runID   string // --failed-of
}

// selectRerunMachines limits a start request to the machines where the job failed, if --failed or --failed-of is given.
// It returns a warning if the start may be a mistake, for example because newer runs have already done the work.
func (c *cli) selectRerunMachines(ctx context.Context, f rerunFlags, req *client.Start) (warning string, err error) {
	switch {
	case f == rerunFlags{}:
		// This is not a rerun, but the user may have meant one.
		return c.defaultParametersWarning(ctx, req), nil
	case f.failing && (f.runID != "" || len(req.Machines) > 0):
		return "", usageErrorf("--failed can't be combined with -m or --failed-of").WithHint("leave out one of them")
	case len(req.Machines) > 0:
		return "", usageErrorf("-m and --failed-of can't be combined").WithHint("leave out one of them")
	}

	err = c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		if f.failing {
			return c.selectFailingMachines(ctx, cl, req)
		}
		warning, err = c.selectMachinesFailedInRun(ctx, cl, f.runID, req)
		return err
	})
	return warning, err
}

// selectFailingMachines limits a start request to the machines on which the job has failed and not succeeded since.
func (c *cli) selectFailingMachines(ctx context.Context, cl *client.Client, req *client.Start) error {
	resp, err := cl.FailingMachines(ctx, req.Job)
	if e := errorWithCode(err, model.CodeConflict); e != nil {
		// The job is not failing.
		return e.WithHint("for a run that was killed or awaits its retry, use --failed-of RUN; see: %s",
			commandHint("why", req.Job))
	}
	if err != nil {
		return explainJobNotFound(ctx, cl, req.Job, err)
	}
	failing := &resp.Value
	reusesParameters := len(req.Parameters) == 0
	if reusesParameters && failing.ParameterConflict != "" {
		return conflictErrorf("not started: %s", failing.ParameterConflict).
			WithHint("set the parameters, or use --failed-of for each run in: %s",
				commandHint("runs", req.Job, "--state", "failed"))
	}
	if reusesParameters && failing.Run == "" {
		c.stderrUnlessQuiet("the failed run is not in the history, so any parameters have their defaults\n")
	}
	req.Parent = failing.Run
	req.Machines = failing.Machines
	return nil
}

// selectMachinesFailedInRun limits a start request to the machines that failed in an earlier run. It records that run
// as the new run's parent, and returns the node's warning about repeating it, if any.
func (c *cli) selectMachinesFailedInRun(
	ctx context.Context, cl *client.Client, runID string, req *client.Start,
) (warning string, err error) {
	const waitForFirstRun = false
	run, err := c.findRunByIDOrJob(ctx, cl, runID, waitForFirstRun)
	if err != nil {
		return "", err
	}
	if run.Job != req.Job {
		return "", usageErrorf("run %s belongs to job %s, not %s", run.ID, run.Job, req.Job)
	}
	req.Parent = run.ID

	// The node selects the machines. The names are only for the confirmation.
	detail, _ := cl.RunDetail(ctx, run.ID)
	check := cmp.Or(detail.Value.Rerun, &api.RerunCheck{})
	req.Machines = check.Names
	if len(check.Names) == 0 || len(check.Names) < check.Machines {
		if req.Machines, err = fetchFailedMachineNames(ctx, cl, run); err != nil {
			return "", err
		}
	}
	hasCatchUp := detail.Value.Run.CatchUpStatus != nil || run.Cause == model.CauseCatchUp
	if len(check.Names) > 0 || hasCatchUp { // otherwise more machines may fail after the confirmation
		req.RerunFailedOf = run.ID
	}
	return check.Warning, nil
}

func fetchFailedMachineNames(ctx context.Context, cl *client.Client, run *api.Run) (names []string, err error) {
	var noFilter url.Values
	machines, err := cl.Machines(ctx, run.ID, noFilter, allListItems)
	for i := range machines.Items {
		if isFailedState(machines.Items[i].State) {
			names = append(names, machines.Items[i].Machine)
		}
	}
	if err == nil && len(names) == 0 {
		err = conflictErrorf("run %s failed on no machine", run.ID).
			WithHint("see: %s", commandHint("runs machines", run.ID))
	}
	return names, err
}

// defaultParametersWarning returns a warning if the user seems to have forgotten the job's parameters, or "" otherwise.
//
// Suppose that the job's last run used parameters and failed on a machine. If the user now starts the job on that
// machine without parameters, a success would hide the failure.
func (c *cli) defaultParametersWarning(ctx context.Context, req *client.Start) (warning string) {
	if len(req.Machines) == 0 || len(req.Parameters) > 0 {
		return ""
	}

	// The warning is optional, so an error doesn't prevent the start.
	_ = c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		job, err := cl.Job(ctx, req.Job)
		if err != nil {
			return err
		}
		lastRun := job.Value.DecidingRun
		if failure := findFailure(job.Value.Problems); failure != nil && job.Value.Active > 0 {
			if failed, err := cl.Run(ctx, failure.Run); err == nil { // it may be unfinished
				lastRun = &failed.Value
			}
		}
		if lastRun == nil || len(lastRun.Parameters) == 0 {
			return nil
		}

		// FailsOn lists the machines on which the job is failing. FailsElsewhere lists those of them that did not fail
		// in lastRun.
		for _, machine := range req.Machines {
			failedInLastRun := slices.Contains(job.Value.FailsOn, machine) &&
				!slices.Contains(job.Value.FailsElsewhere, machine)
			if failedInLastRun {
				warning = "it failed on " + machine + " with " + formatParameters(lastRun.Parameters) +
					", but this start uses the defaults; --failed would reuse those values"
				break
			}
		}
		return nil
	})
	return warning
}

// printReusedParameters prints the parameters that a rerun takes from its parent run, if there are any.
func (c *cli) printReusedParameters(ctx context.Context, req client.Start) {
	if req.Parent == "" || len(req.Parameters) > 0 {
		return
	}
	// The note is optional, so an error doesn't prevent the start.
	_ = c.withClient(ctx, func(ctx context.Context, cl *client.Client) error {
		parent, err := cl.Run(ctx, req.Parent)
		if err == nil && len(parent.Value.Parameters) > 0 {
			c.stderrUnlessQuiet("using the parameters of %s: %s\n", term.Printable(req.Parent),
				term.Printable(formatParameters(parent.Value.Parameters)))
		}
		return err
	})
}
