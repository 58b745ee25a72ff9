package summary

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// NextStartTimes returns the time of each job's next start, or 0 for a job without one. Use it when the full job
// summaries are not needed.
func (s *Summarizer) NextStartTimes(ctx context.Context, jobs []*model.JobStatus) ([]api.Time, error) {
	names := make([]string, len(jobs))
	for i, j := range jobs {
		names[i] = j.Job.Name
	}
	histories, err := s.service.index.Jobs(ctx, names, s.View.Index())
	if err != nil {
		return nil, err
	}
	next := make([]api.Time, len(jobs))
	for i, j := range jobs {
		next[i] = s.nextUnskippedStart(j, histories[i].Usual)
	}
	return next, nil
}

// NextScheduledStart returns the job that is due next outside its pauses and maintenance, and when. It returns "" and
// nil if there is none.
func (s *Summarizer) NextScheduledStart() (job string, at *api.Time) {
	s.View.Jobs("", func(j model.JobStatus) bool {
		nextUnix, due := s.nextStartOfJob(j.Job, s.Now.Unix())
		if next := unixSecondsToAPITime(nextUnix); due && (at == nil || next < *at) {
			job, at = j.Job.Name, &next
		}
		return true
	})
	return job, at
}

// nextUnskippedStart predicts when the job will start next, or returns 0 if no start is expected. It ignores scheduled
// times that will probably be skipped.
//
// The parameter named "usual" is the job's normal duration, or 0 if unknown.
func (s *Summarizer) nextUnskippedStart(j *model.JobStatus, usual time.Duration) api.Time {
	// A run in progress blocks the next starts until its expected end.
	afterUnix := s.Now.Unix()
	isBusy := isUnfinishedRunOnAllMachines(j.LastRun) && j.ActiveRuns > 0
	if isBusy && !j.Job.MayOverlap() && usual > 0 {
		expectedEndMillis := index.RunStartMillis(j.LastRun) + usual.Milliseconds()
		afterUnix = max(afterUnix, expectedEndMillis/1000)
	}

	next, due := s.nextStartOfJob(j.Job, afterUnix)
	if !due {
		return 0
	}
	return unixSecondsToAPITime(next)
}

// nextStartOfJob returns the job's first scheduled time after afterUnix that is outside its maintenance windows and
// pauses, in Unix seconds. It returns false if there is no such time.
func (s *Summarizer) nextStartOfJob(job *model.Job, afterUnix int64) (atUnix int64, due bool) {
	windows := s.windows.forJob(job.Name, job.Group)
	return nextStartOutsideMaintenance(scheduleOf(job), windows, afterUnix)
}

// isUnfinishedRunOnAllMachines reports whether r is still in progress, and is not limited to a list of machines. It
// returns false if r is nil.
func isUnfinishedRunOnAllMachines(r *model.Run) bool {
	return r != nil && !r.State.Final() && len(r.Machines) == 0
}

// scheduleOf returns the job's compiled schedule, from a cache.
func scheduleOf(job *model.Job) *cronexpr.Schedule {
	return cronexpr.CompileCached(&job.Schedule)
}
