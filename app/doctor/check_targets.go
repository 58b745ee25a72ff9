package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/departures"
)

// checkJobTargets warns of the machines that have left a job although their minions still match, and of those that stay
// in a job without cached data.
func (d *Doctor) checkJobTargets(ctx context.Context, f *findings) {
	const hint = "once its pillar renders: salt MINION saltutil.refresh_pillar"
	ctx, cancel := context.WithTimeout(ctx, selfCheckTimeout)
	defer cancel()
	view := d.State.View()
	isChecked := map[string]bool{}
	withoutData := map[string]bool{}
	view.Jobs("", func(status saltpeter.JobStatus) bool {
		job := status.Job
		if !d.Salt.Client.Judged(job) {
			return true
		}
		left := departures.InPeriod(view, job, 0, 0)
		key := fmt.Sprint(job.TargetType, job.Targets, d.Salt.Client.Members(job).Key(), left)
		if isChecked[key] {
			return true
		}
		isChecked[key] = true

		matched, _ := d.Salt.MatchJob(ctx, job, false) // other checks report a master's errors
		if len(matched.Disputed) > 0 {
			f.addProblem(api.LevelWarn, "targets", hint,
				"%s left job %s by the masters' data, but the minion's own data still matches",
				formatTruncatedList(matched.Disputed), job.Name)
		}
		for _, m := range matched.Machines {
			if m.LacksData && len(matched.Failed) == 0 {
				withoutData[m.Machine] = true
			}
		}
		return ctx.Err() == nil
	})

	if len(withoutData) > 0 {
		f.addProblem(api.LevelWarn, "data", hint,
			"no master has usable data on %s, so only the last runs say which jobs run there",
			formatTruncatedList(slices.Sorted(maps.Keys(withoutData))))
	}
	if ctx.Err() != nil {
		f.addProblem(api.LevelWarn, "targets", "see: spctl jobs targets JOB", "there was no time to check all jobs")
	}
}
