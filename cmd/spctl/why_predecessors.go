package main

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
)

// A job can be set to start after other jobs have succeeded. Those jobs are its predecessors, and it is their follower.
// If a follower doesn't start, the cause is often a predecessor, so "spctl why" checks them too.

// maxPredecessorsChecked limits how many jobs spctl why fetches while it follows a chain of dependencies.
const maxPredecessorsChecked = 20

// describeBlockedPredecessors returns a line for each job that is holding up j, for example by being paused. It checks
// j's direct and indirect dependencies, and skips jobs that can't be fetched.
func describeBlockedPredecessors(ctx context.Context, cl *client.Client, j *api.Job) (lines []string) {
	queue := awaitedPredecessors(j)
	seen := map[string]bool{}
	for i := 0; i < len(queue) && i < maxPredecessorsChecked; i++ {
		name := queue[i]
		if seen[name] {
			continue
		}
		seen[name] = true
		resp, err := cl.Job(ctx, name)
		if err != nil {
			continue
		}
		predecessor := &resp.Value

		state := describeBlockingState(predecessor)
		if state == "" && name == j.After && isBlockedByPartialRun(predecessor, j) {
			state = "last ran on only some machines, and needs a full run to start it"
		}
		if state != "" {
			lines = append(lines, "it follows "+name+", which "+state+"; see: "+commandHint("why", name))
		} else {
			// Nothing is wrong with this job, so check the jobs that it waits for.
			queue = append(queue, awaitedPredecessors(predecessor)...)
		}
	}
	return lines
}

// isBlockedByPartialRun reports whether the follower job is still waiting because its predecessor last ran on only some
// machines. Such a partial run can succeed without triggering the follower.
func isBlockedByPartialRun(predecessor, follower *api.Job) bool {
	r := predecessor.LastRun
	if r == nil || len(r.Subset) == 0 || !isRunOK(r) {
		return false
	}
	return follower.LastRun == nil || follower.LastRun.Claimed < r.Claimed // Claimed is when a run was created
}

// awaitedPredecessors returns the jobs that must succeed before j starts.
func awaitedPredecessors(j *api.Job) []string {
	if j.After != "" {
		return []string{j.After}
	}
	// AfterMissing holds the jobs in j.AfterAll that have yet to succeed. Copy it, so that the caller can append.
	return slices.Clone(j.AfterMissing)
}

// describeBlockingState returns a phrase that explains why the job isn't succeeding, such as "is paused". It returns ""
// if there is no known reason.
func describeBlockingState(j *api.Job) string {
	next := nextStartInMaintenance(j)
	switch {
	case j.Maintenance != nil:
		return "is in maintenance"
	case isPaused(j):
		return "is paused"
	case next != nil && next.InMaintenance == next.Machines: // all machines will be in maintenance at the next start
		return next.MaintenanceText()
	case len(j.FailsOn) > 0:
		return "is failing on " + joinFirstNames(j.FailsOn)
	case j.DecidingRun != nil && !isRunOK(j.DecidingRun):
		return "last ended as " + j.DecidingRun.State
	default:
		return ""
	}
}
