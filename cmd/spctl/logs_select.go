package main

import (
	"context"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/model"
)

// findRunByIDOrJob returns the run with the ID runOrJob. If there is none, it returns the newest run of the job with
// that name. If that job has no run yet and wait is true, it waits for the first one.
func (c *cli) findRunByIDOrJob(ctx context.Context, cl *client.Client, runOrJob string, wait bool) (*api.Run, error) {
	resp, runErr := cl.Run(ctx, runOrJob)
	if runErr == nil {
		return &resp.Value, nil
	}
	if !isNotFound(runErr) {
		return nil, runErr
	}

	if newest := c.findNewestRun(ctx, cl, runOrJob); newest != nil {
		return newest, nil
	}

	_, jobErr := cl.Job(ctx, runOrJob)
	if wait && jobErr == nil {
		return c.waitForFirstRun(ctx, cl, runOrJob)
	}
	return nil, c.withRunHint(ctx, cl, runOrJob, runErr)
}

// findNewestRun returns a job's newest run and prints its ID. It returns nil if it finds none.
func (c *cli) findNewestRun(ctx context.Context, cl *client.Client, job string) *api.Run {
	newest, _ := fetchNewestRun(ctx, cl, job) // the caller reports the run as missing
	if newest != nil {
		c.stderr("newest run of %s: %s\n", term.Printable(job), term.Printable(newest.ID))
	}
	return newest
}

func (c *cli) waitForFirstRun(ctx context.Context, cl *client.Client, job string) (*api.Run, error) {
	c.stderr("job %s has not run yet: waiting for its first run\n", term.Printable(job))
	var etag string // the version of the last response; the node holds each request until that changes
	lastResponse := c.now()
	for {
		runs, newETag, err := cl.WaitNewestRun(ctx, job, etag, longPollTimeout)
		if err == nil {
			if len(runs.Value.Items) > 0 {
				return &runs.Value.Items[0], nil
			}
			etag = newETag
		}
		if err := c.backOffOnTransientError(ctx, err, &lastResponse); err != nil {
			return nil, err
		}
	}
}

// maxRunsCheckedForFailures is how many runs "spctl logs JOB --failed" searches for one with a failed machine.
const maxRunsCheckedForFailures = 100

// selectRunWithFailures picks the run to show for "spctl logs JOB --failed" when the newest run has no failures. It
// returns the most recent run that failed on one of the given machines. An empty list means all machines.
//
// It falls back to the newest run if it finds no failure, or if the failure has been resolved.
func (c *cli) selectRunWithFailures(
	ctx context.Context, cl *client.Client, newest *api.Run, machines []string,
) (*api.Run, error) {
	var failureStates []string
	for _, state := range api.TargetStateNames() {
		if isFailedState(state) {
			failureStates = append(failureStates, state)
		}
	}
	query := buildQuery(map[string]string{
		"job":     newest.Job,
		"outcome": strings.Join(failureStates, ","),
		"machine": strings.Join(machines, ","),
	})

	// The first match may not be a failure: the query also matches unreachable machines that the job ignores.
	runs, err := cl.Runs(ctx, query, maxRunsCheckedForFailures)
	i := slices.IndexFunc(runs.Items, func(r api.Run) bool { return countFailedMachines(&r) > 0 })
	if i < 0 {
		return newest, err // err is nil if the search worked but found no failure
	}
	failed := &runs.Items[i]

	// A later success on all of the job's machines resolves the failure, unless a retry is still pending.
	succeededEverywhere := isRunOK(newest) && len(newest.Subset) == 0
	if succeededEverywhere && !failed.AwaitsRetry() {
		c.stderrUnlessQuiet("the last failure was %s; see: %s\n",
			c.relativeTime(failed.Claimed), commandHint("logs", failed.ID, "--failed"))
		return newest, nil
	}
	c.stderr("no machine failed in it; showing %s\n", term.Printable(c.runSummaryLine(failed)))
	return failed, nil
}

// fetchMachines returns the named machines of a run, or all its machines if names is empty.
func fetchMachines(ctx context.Context, cl *client.Client, run string, names []string) ([]api.Machine, error) {
	if len(names) == 0 {
		all, err := cl.Machines(ctx, run, nil, allListItems)
		return all.Items, err
	}
	var machines []api.Machine
	for _, name := range names {
		m, err := cl.Machine(ctx, run, name)
		if err != nil {
			return nil, withMachineHint(ctx, cl, run, names, err)
		}
		machines = append(machines, m.Value)
	}
	return machines, nil
}

// isFailedState reports whether state is a machine's final result that is neither ok nor skipped.
func isFailedState(state string) bool {
	s, ok := model.ParseTargetState(state)
	return ok && s.IsUnsuccessful()
}

// countsAsFailed is like isFailedState, but returns false for an unreachable machine that the run ignores. A run
// ignores machines only once it has finished.
func countsAsFailed(run *api.Run, m *api.Machine) bool {
	isIgnored := m.State == model.Unreachable.String() && run.Counts["ignored"] > 0
	return isFailedState(m.State) && !isIgnored
}

// countFailedMachines returns the number of machines that have not succeeded. It ignores machines that don't count
// toward the run's result.
func countFailedMachines(r *api.Run) int {
	return r.Counts["counted"] - r.Counts[model.OK.String()]
}
