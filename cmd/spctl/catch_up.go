package main

import (
	"context"
	"net/url"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/units"
)

// catchUpPolicyLine describes a job's catch_up setting, which lets machines that were unreachable at the scheduled time
// run the job late. It returns "" if the job has no such setting.
func catchUpPolicyLine(j *api.Job) string {
	if j.CatchUp == 0 {
		return ""
	}
	return "on unreachable machines, up to " + formatJobSeconds(j.CatchUp) + " after the scheduled time"
}

// awaitedMachinesLine lists the machines that missed a scheduled run and will still run the job if they come back in
// time. It returns "" if there are none.
func (c *cli) awaitedMachinesLine(status *api.CatchUpStatus) string {
	if !status.IsWaiting() {
		return ""
	}
	return units.FormatCount(status.AwaitedCount, "machine") + " until " + c.formatTime(status.Until) + ": " +
		joinFirstNames(status.Awaited)
}

// catchUpRunsLine lists the catch-up runs of a scheduled run: the later runs on machines that had missed it. It returns
// "" if there are none.
func catchUpRunsLine(status *api.CatchUpStatus) string {
	if status == nil {
		return ""
	}
	return joinFirstNames(status.Runs)
}

// catchUpParentLine names the scheduled run that the catch-up run r makes up for. It returns "" if r is not a catch-up
// run.
func catchUpParentLine(r *api.Run) string {
	if r.Cause != saltpeter.CauseCatchUp {
		return ""
	}
	return "catches up on " + r.Parent
}

// catchUpEndReasonLine says why a run's catch-up period has ended. During that period, machines that missed the run can
// still run the job late. It returns "" if the period is still open, or if the run never had one.
func catchUpEndReasonLine(status *api.CatchUpStatus) string {
	if status == nil || status.EndText == "" {
		return ""
	}
	return "catching up has ended: " + status.EndText
}

// describePendingStarts returns the lines that "spctl why" prints about a job's pending starts. These are catch-up runs
// on machines that missed a scheduled run, and manual starts that are planned for later.
func (c *cli) describePendingStarts(j *api.Job) (lines []string) {
	if status := j.CatchUpStatus; status.IsWaiting() {
		lines = append(lines, "it waits to catch up on "+c.awaitedMachinesLine(status),
			"to stop waiting: "+commandHint("kill", status.Run))
	}
	if len(j.PlannedStarts) == 0 {
		return lines
	}
	first := &j.PlannedStarts[0]
	lines = append(lines, first.Actor+" planned a start for "+c.formatAbsAndRelativeTime(first.At))
	lines = append(lines, first.Warnings...)
	return append(lines, "see all planned starts: "+commandHint("jobs planned", j.Name))
}

// maxRunsCheckedForRetry is how many of a job's newest failed runs are checked for a pending retry.
const maxRunsCheckedForRetry = 20

// findRunAwaitingRetry returns the job's newest failed run that is waiting to be retried, or nil if there is none.
// except lists the IDs of runs to ignore.
//
// It has to search the recent failed runs. The job's status doesn't show the failure yet, and the job's newest run may
// be a later catch-up run.
func findRunAwaitingRetry(ctx context.Context, cl *client.Client, job string, except ...string) (*api.Run, error) {
	states := saltpeter.RunFailed.String() + "," + saltpeter.RunLaunchFailed.String()
	runs, err := cl.Runs(ctx, url.Values{"job": {job}, "state": {states}}, maxRunsCheckedForRetry)
	if err != nil {
		return nil, err
	}
	for i := range runs.Items {
		r := &runs.Items[i]
		if r.AwaitsRetry() && !slices.Contains(except, r.ID) {
			return r, nil
		}
	}
	return nil, nil
}
