package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/term"
	"github.com/syscollective/saltpeter/internal/text/suggest"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxUnconfirmedMachines is the largest number of machines on which spctl starts a job without asking the user.
const maxUnconfirmedMachines = 10

// countTargetsTimeout limits how long spctl waits for the list of a job's machines. It applies only where spctl can
// continue without the list.
const countTargetsTimeout = 2 * time.Second

// confirmStart asks the user to confirm before a job is started on many machines, if it can lead to a reboot, or if
// hasWarning is true. It asks only on a terminal. at is the planned start time, or nil to start immediately.
func (c *cli) confirmStart(ctx context.Context, req client.Start, at *time.Time, hasWarning bool) error {
	if !c.stdinTTY {
		return nil
	}
	cl, err := c.apiClient()
	if err != nil {
		return err
	}
	jobCtx, cancel := c.requestContext(ctx)
	defer cancel()
	job, err := cl.Job(jobCtx, req.Job)
	if err != nil && c.stdoutTTY {
		return explainJobNotFound(jobCtx, cl, req.Job, err)
	}
	if warning := job.Value.Chain.RebootWarning(); warning != "" {
		c.stderr("%s\n", term.Printable(warning))
		hasWarning = true
	}
	if !c.stdoutTTY { // a script may be reading the output
		return nil
	}
	n := countTargets(ctx, cl, req)
	if n <= maxUnconfirmedMachines && !hasWarning {
		return nil
	}

	when := ""
	if at != nil {
		when = " at " + c.formatTime(api.TimeOf(*at))
	}
	where := "its machines"
	if n > 0 {
		where = units.FormatCount(n, "machine")
	}
	return c.confirm(ctx, fmt.Sprintf("Start %s on %s%s?", term.Printable(req.Job), where, when))
}

// countTargets returns how many machines the requested run would use. It returns 0 after an error or a short timeout,
// because the run can be started without the count.
func countTargets(ctx context.Context, cl *client.Client, req client.Start) int {
	if len(req.Machines) > 0 {
		return len(req.Machines)
	}
	targets, err := fetchTargetsWithTimeout(ctx, cl, req.Job)
	if err != nil {
		return 0
	}
	if limit := targets.Value.NumberOfTargets; limit > 0 { // each run picks only this many of the machines
		return min(limit, len(targets.Value.Machines))
	}
	return len(targets.Value.Machines)
}

// warnAboutUnmatchedMachines warns if any of the named machines is not currently a target of the job, because the job
// won't run there. It prints nothing if the targets can't be determined quickly.
func (c *cli) warnAboutUnmatchedMachines(ctx context.Context, cl *client.Client, job string, names []string) {
	if len(names) == 0 {
		return
	}
	targets, err := fetchTargetsWithTimeout(ctx, cl, job)
	if err != nil {
		return
	}

	machineName := func(m *api.MatchedMachine) string { return m.Machine }
	matched := collectNames(targets.Value.Machines, err, machineName)
	slices.Sort(matched)
	unmatched := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(matched, name)
		return found
	})
	if len(unmatched) == 0 {
		return
	}

	advice := suggest.FormatDidYouMean(suggest.Similar(unmatched[0], matched))
	if advice == "" {
		advice = "see: " + commandHint("jobs targets", job)
	}
	consequence := "it won't run there"
	if len(unmatched) == len(names) {
		consequence = "it will run on no machine"
	}
	c.warn(fmt.Sprintf("the job's targets don't match %s now, so %s; %s",
		joinFirstNames(unmatched), consequence, advice))
}

// warnIfAllMachinesInMaintenance warns if maintenance keeps a start from every one of its machines.
func (c *cli) warnIfAllMachinesInMaintenance(ctx context.Context, cl *client.Client, req client.Start) {
	// Listing the job's machines is slow, and needless unless some machine is in maintenance.
	windows, _ := cl.Maintenance(ctx)
	if !slices.ContainsFunc(windows.Items, func(w api.Window) bool { return w.Scope == "machine" }) {
		return
	}
	targets, _ := fetchTargetsWithTimeout(ctx, cl, req.Job)
	machines := slices.DeleteFunc(targets.Value.Machines, func(m api.MatchedMachine) bool {
		return len(req.Machines) > 0 && !slices.Contains(req.Machines, m.Machine)
	})
	isAvailable := func(m api.MatchedMachine) bool { return m.Maintenance == "" }
	if len(machines) > 0 && !slices.ContainsFunc(machines, isAvailable) {
		c.warn("all of its machines are in maintenance, so it will run on none; see: spctl maintenance")
	}
}

// fetchTargetsWithTimeout returns the machines that a job would run on now. It gives up after countTargetsTimeout.
func fetchTargetsWithTimeout(
	ctx context.Context, cl *client.Client, job string,
) (client.Answer[api.JobTargets], error) {
	ctx, cancel := context.WithTimeout(ctx, countTargetsTimeout)
	defer cancel()
	const ping = false
	return cl.Targets(ctx, job, ping)
}
