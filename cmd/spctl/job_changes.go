package main

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxOutdatedRunsListed limits the runs that are named after a configuration change.
const maxOutdatedRunsListed = 10

// warnAboutOutdatedRuns names the unfinished runs of jobs that were edited or removed, oldest first. An empty job means
// all jobs. It omits the runs in alreadyShown, which may contain nil.
func (c *cli) warnAboutOutdatedRuns(ctx context.Context, job string, alreadyShown ...*api.RunDetail) {
	cl, err := c.apiClient()
	if err != nil || c.wantsJSONOrYAML() {
		return
	}
	ctx, cancel := c.requestContext(ctx)
	defer cancel()
	unfinished := saltpeter.RunClaimed.String() + "," + saltpeter.RunRunning.String()
	runs, err := cl.Runs(ctx, buildQuery(map[string]string{"job": job, "state": unfinished}), 0)
	if err != nil {
		return // the warning is optional
	}
	outdated := slices.DeleteFunc(runs.Items, func(r api.Run) bool {
		isSameRun := func(shown *api.RunDetail) bool { return shown != nil && shown.Run.ID == r.ID }
		return r.JobChangeText() == "" || slices.ContainsFunc(alreadyShown, isSameRun)
	})
	slices.Reverse(outdated)
	for i := range min(len(outdated), maxOutdatedRunsListed) {
		c.warn(outdated[i].ID + ": " + jobChangeAdvice(&outdated[i]))
	}
	if more := len(outdated) - maxOutdatedRunsListed; more > 0 {
		c.warn("and " + units.FormatCount(more, "newer run") + "; see: spctl runs --state " + unfinished)
	}
}

// jobChangeAdvice says what an edit or the removal of its job means for r, and how to stop a run that continues with
// the old definition. It returns "" if no change affects r.
func jobChangeAdvice(r *api.Run) string {
	if !r.UsesOldDefinition() {
		return r.JobChangeText()
	}
	return r.JobChangeText() + "; to stop it: " + commandHint("kill", r.ID)
}
