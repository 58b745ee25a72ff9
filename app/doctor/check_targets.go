package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// maxConcurrentMatches limits how many jobs the doctor matches at once. Runs need salt-api's runners too.
const maxConcurrentMatches = 2

// checkJobTargets warns of those of the machines about which Salt disagreed at a job's last start. Without machines, it
// checks all, and also warns of those that stay in a job without usable data. A named machine's own checks report that.
func (d *Doctor) checkJobTargets(ctx context.Context, f *findings, machines []string) {
	const hint = "fix any pillar errors, then run: salt MINION saltutil.refresh_pillar"
	ctx, cancel := context.WithTimeout(ctx, selfCheckTimeout)
	defer cancel()
	jobs := map[string]*model.Job{} // one for each combination of targets and members
	d.State.View().Jobs("", func(status model.JobStatus) bool {
		if job := status.Job; d.Salt.Client.NeedsMatchConfirmation(job) {
			jobs[fmt.Sprint(job.TargetType, job.Targets, d.Salt.Client.LastRunMembers(job).Key())] = job
		}
		return true
	})

	keys := slices.Sorted(maps.Keys(jobs))
	results := make([]api.Matched, len(keys))
	var g errgroup.Group
	g.SetLimit(maxConcurrentMatches)
	for i, key := range keys {
		g.Go(func() error {
			results[i], _ = d.Salt.MatchJob(ctx, jobs[key], false) // other checks report a master's errors
			return nil
		})
	}
	_ = g.Wait()

	var withoutData []string
	for i, matched := range results {
		isUnwanted := func(id string) bool { return len(machines) > 0 && !slices.Contains(machines, id) }
		if disputed := slices.DeleteFunc(matched.Disputed, isUnwanted); len(disputed) > 0 {
			job := jobs[keys[i]].Name
			f.addProblem(api.LevelWarn, "targets", "see: spctl jobs targets "+job,
				"at its last check, Salt disagreed on whether job %s runs on %s", job, formatTruncatedList(disputed))
		}
		for _, m := range matched.Machines {
			if m.Known && m.LacksData {
				withoutData = append(withoutData, m.Machine)
			}
		}
	}
	isDown := func(master saltclient.MasterState) bool { return master.Err != nil }
	if len(withoutData) > 0 && len(machines) == 0 && !slices.ContainsFunc(d.Salt.Client.States(), isDown) {
		slices.Sort(withoutData)
		f.addProblem(api.LevelWarn, "data", hint, "a master lacks usable data on %s, so jobs go by their last runs",
			formatTruncatedList(slices.Compact(withoutData)))
	}
	if ctx.Err() != nil {
		f.addProblem(api.LevelWarn, "targets", "see: spctl jobs targets JOB", "there was no time to check all jobs")
	}
}
