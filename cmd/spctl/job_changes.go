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

// maxOutdatedRunsListed is the maximum number of runs listed in a warning about edited or removed jobs.
const maxOutdatedRunsListed = 10

// warnAboutOutdatedRuns warns about each unfinished run whose job has been edited or removed. It checks the runs of the
// given job, or of all jobs if job is "". It skips the runs in alreadyShown, which may contain nil.
func (c *cli) warnAboutOutdatedRuns(ctx context.Context, job string, alreadyShown ...*api.RunDetail) {
	cl, err := c.apiClient()
	if err != nil || c.wantsJSONOrYAML() {
		return
	}
	ctx, cancel := c.requestContext(ctx)
	defer cancel()

	unfinished := model.RunClaimed.String() + "," + model.RunRunning.String()
	query := buildQuery(map[string]string{"job": job, "state": unfinished})
	runs, err := cl.Runs(ctx, query, allListItems)
	if err != nil {
		return // the warning is optional
	}

	var outdated []api.Run
	for _, r := range slices.Backward(runs.Items) { // the node lists the newest run first
		jobChanged := r.JobChangeText() != ""
		isSameRun := func(shown *api.RunDetail) bool { return shown != nil && shown.Run.ID == r.ID }
		if jobChanged && !slices.ContainsFunc(alreadyShown, isSameRun) {
			outdated = append(outdated, r)
		}
	}

	if job == anyJob {
		c.warnAboutPlannedStartsOfRemovedJobs(ctx, cl)
	}
	for i := range min(len(outdated), maxOutdatedRunsListed) {
		c.warn(outdated[i].ID + ": " + jobChangeAdvice(&outdated[i]))
	}
	if more := len(outdated) - maxOutdatedRunsListed; more > 0 {
		c.warn("and " + units.FormatCount(more, "newer run") + "; see: spctl runs --state " + unfinished)
	}
}

// warnAboutPlannedStartsOfRemovedJobs warns about the planned starts that will be skipped because their job is gone.
func (c *cli) warnAboutPlannedStartsOfRemovedJobs(ctx context.Context, cl *client.Client) {
	var noFilter url.Values
	planned, _ := cl.PlannedStarts(ctx, noFilter) // the warning is optional
	var ids []string
	for i := range planned.Items {
		if planned.Items[i].JobRemoved {
			ids = append(ids, planned.Items[i].ID)
		}
	}
	if len(ids) > 0 {
		c.warn("these planned starts will be skipped, because their job was removed: " + joinFirstNames(ids))
	}
}

// jobChangeAdvice explains what happens to a run now that its job was edited or removed. If the run still uses the old
// definition, the text also says how to stop the run. It returns "" if the run is unaffected.
func jobChangeAdvice(r *api.Run) string {
	if !r.UsesOldDefinition() {
		return r.JobChangeText()
	}
	return r.JobChangeText() + "; to stop it: " + commandHint("kill", r.ID)
}
