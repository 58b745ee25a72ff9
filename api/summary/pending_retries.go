package summary

import (
	"math"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Limits on pending retries.
const (
	// maxRetriesRead limits how many pending retries one request reads.
	maxRetriesRead = 10_000
	// maxRetriesListed limits how many pending retries an overview lists.
	maxRetriesListed = 10
)

// runsAwaitingRetry returns the failed runs that wait for a retry, with the earliest retry first.
func (s *Summarizer) runsAwaitingRetry() (runs []*model.Run) {
	const endOfTime = math.MaxInt64 // every retry is due by then
	nums, _ := s.View.DueRetries(endOfTime, maxRetriesRead)
	for _, num := range nums {
		if r, ok := s.View.Run(num); ok && r.AwaitsRetry() {
			runs = append(runs, r)
		}
	}
	return runs
}

// summarizePendingRetries returns up to maxRetriesListed runs that wait for a retry, and the total number of such runs.
// An empty group means all jobs. It omits removed jobs, because they are not retried.
func (s *Summarizer) summarizePendingRetries(group string) (runs []api.RunSummary, count int) {
	for _, r := range s.runsAwaitingRetry() {
		j, exists := s.View.Job(r.Job)
		if !exists || (group != "" && j.Job.Group != group) {
			continue
		}
		count++
		if count <= maxRetriesListed {
			run := summarizeRunOfJob(r, j.Job, unknownUsualDuration)
			run.Retry = retryStatusOf(s.View, r)
			runs = append(runs, run)
		}
	}
	return runs, count
}

// loadPendingRetries adds the retries that are due in the forecast's period to the forecast. It appends each retry to
// its job's plannedStarts list.
func (f *runForecaster) loadPendingRetries() {
	s := f.summarizer
	for _, r := range s.runsAwaitingRetry() {
		job := f.jobs[r.Job]
		at := max(r.Attempt.RetryMillis, s.Now.UnixMilli()) // an overdue retry is about to start
		if job == nil || at < f.lookbackFrom || at >= f.to {
			continue
		}

		// If the job's next scheduled run comes first, it replaces the retry.
		if job.nextStart != 0 && int64(job.nextStart) < at {
			continue
		}

		windows := s.windows.forJob(r.Job, job.Job.Group)
		retry := predictedRun{job: job, at: at, end: at, retryOf: r, skipReason: skipReasonAt(windows, at)}
		job.plannedStarts = append(job.plannedStarts, retry)
	}
}
