package main

import (
	"context"
	"net/url"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Catching up lets a machine run a job late. If a machine is unreachable at the job's scheduled time, the scheduled run
// "awaits" it for the period given by the job's catch_up setting. If the machine comes back within that period, it gets
// a run of its own, called a catch-up run. This file formats the lines that spctl prints about this.

// catchUpPolicyLine describes a job's catch_up setting, or returns "" if the job has none.
func catchUpPolicyLine(j *api.Job) string {
	if j.CatchUp == 0 {
		return ""
	}
	return "on unreachable machines, up to " + units.FormatSeconds(j.CatchUp) + " after the scheduled time"
}

// awaitedMachinesLine lists the machines that missed a scheduled run and will still run the job if they come back in
// time. It returns "" if there are none.
func (c *cli) awaitedMachinesLine(status *api.CatchUpStatus) string {
	if !status.IsWaiting() { // IsWaiting accepts nil
		return ""
	}
	return units.FormatCount(status.AwaitedCount, "machine") + " until " + c.formatTime(status.Until) + ": " +
		joinFirstNames(status.Awaited)
}

// catchUpRunsLine lists the runs that were started late, for machines that had missed a scheduled run. It returns "" if
// there are none.
func catchUpRunsLine(status *api.CatchUpStatus) string {
	if status == nil {
		return ""
	}
	return joinFirstNames(status.Runs)
}

// missedRunLine returns the line "catches up on RUN" if r makes up for a run that some machines missed. Otherwise
// it returns "".
func missedRunLine(r *api.Run) string {
	if r.Cause != model.CauseCatchUp {
		return ""
	}
	return "catches up on " + r.Parent
}

// catchUpEndReasonLine says why a scheduled run has stopped waiting for the machines that missed it. It returns "" if
// the run is still waiting or never waited.
func catchUpEndReasonLine(status *api.CatchUpStatus) string {
	if status == nil || status.EndText == "" {
		return ""
	}
	return "catching up has ended: " + status.EndText
}

// describePendingStarts returns the lines that "spctl why" prints about a job's pending starts. A start is pending if
// it waits for an unreachable machine to come back, or if a user has planned it for later.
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

// findRunAwaitingRetry returns the job's newest failed run that is waiting to be retried, or nil if there is none. It
// ignores the runs whose IDs are in except.
func findRunAwaitingRetry(ctx context.Context, cl *client.Client, job string, except ...string) (*api.Run, error) {
	// Search the recent failed runs. The job's status doesn't show the failure yet, and the job's newest run may be a
	// later catch-up run.
	states := model.RunFailed.String() + "," + model.RunLaunchFailed.String()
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
