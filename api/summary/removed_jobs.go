package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
)

// RemovedJob is a job that is no longer in the configuration, but still has runs in the history. The old name of a
// renamed job also counts as a removed job.
type RemovedJob struct{ Name, Group string }

// RemovedJobs returns all removed jobs, sorted by name.
func RemovedJobs(v View) (jobs []RemovedJob) {
	v.InactiveJobs(func(name, group string) {
		if IsRemovedJob(v, name) {
			jobs = append(jobs, RemovedJob{name, group})
		}
	})
	return jobs
}

// IsRemovedJob reports whether the named job was removed from the configuration but still has runs or skipped starts.
// One-off commands are recorded under the name model.ExecJob, but their runs do not make it a removed job.
func IsRemovedJob(v View, name string) (removed bool) {
	if _, isActive := v.Job(name); isActive {
		return false
	}
	const minRecords = 1
	removed = len(v.LastSkips(name, farFuture, minRecords)) > 0
	v.RunsOfJob(name, fromNewestRun, func(r *model.Run) bool {
		removed = r.Cause != model.CauseExec
		return false // the newest run decides
	})
	return removed
}

// newPlaceholderJob returns a dummy job with no schedule. It is used for runs whose job is not in the configuration,
// for example because the job was removed.
func newPlaceholderJob(name, group string) *jobWithHistory {
	return &jobWithHistory{
		Job:     &model.Job{Name: name, Group: group, OneOff: true},
		history: &index.Job{},
	}
}

// removedJobsWithStartsBetween returns a placeholder for each removed job that has a run or a skipped start in the
// period. If group is not empty, it considers only the jobs of that group.
func (s *Summarizer) removedJobsWithStartsBetween(group string, from, to time.Time) (jobs []*jobWithHistory) {
	for _, j := range RemovedJobs(s.View) {
		if j.Name == model.ExecJob {
			continue // placeholderJobForExecRuns already represents the runs with this job name
		}
		if group != allGroups && j.Group != group {
			continue
		}
		job := newPlaceholderJob(j.Name, j.Group)
		for _, skip := range s.skippedStartsBetween(j.Name, from.Unix(), to.Unix()) {
			job.Skipped += skip.Count
		}

		// UntilMillis is exclusive, but the period includes its end.
		filter := model.RunFilter{Job: j.Name, ActiveSinceMillis: from.UnixMilli(), UntilMillis: to.UnixMilli() + 1}
		if job.Skipped > 0 || findNewestRun(s.View, filter) != nil {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// RecentStartsOfRemovedJob returns the 50 newest entries in a removed job's history, including the times when the job
// was skipped. It returns nil if no removed job has that name.
func (s *Summarizer) RecentStartsOfRemovedJob(ctx context.Context, name string) []api.JobStart {
	if !IsRemovedJob(s.View, name) {
		return nil
	}
	const unknownGroup = ""
	return s.jobStartHistory(newPlaceholderJob(name, unknownGroup), s.newLastOutputLineReader(ctx))
}
