package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Limits on the lists in an overview.
const (
	// maxFailing limits how many failing jobs an overview lists.
	maxFailing = 100
	// maxRecovered limits how many recently recovered jobs an overview lists.
	maxRecovered = 20
	// maxRunning limits how many unfinished runs an overview lists.
	maxRunning = 50
	// maxNextListed limits how many upcoming starts an overview lists.
	maxNextListed = 10
	// recentPeriod is how far an overview looks back for failures and skipped starts.
	recentPeriod = 24 * time.Hour
	// minListedInterval keeps frequent jobs out of the list of next starts. A job is omitted if its scheduled times are
	// closer together than this.
	minListedInterval = 10 * time.Minute
)

// Overview returns the overview of a group's jobs, or of all jobs if group is empty. Failures that began after
// newFailureCutoff are reported as new. A zero newFailureCutoff means 24 hours ago.
func (s *Summarizer) Overview(ctx context.Context, group string, newFailureCutoff time.Time) (api.Overview, error) {
	recentSince := s.Now.Add(-recentPeriod)
	if newFailureCutoff.IsZero() {
		newFailureCutoff = recentSince
	}
	out := api.Overview{
		Failing: []api.JobSummary{}, Recovered: []api.JobSummary{}, Next: []api.Planned{}, Maintenance: []api.Window{},
	}
	jobs, err := s.jobsInGroup(ctx, group)
	if err != nil {
		return out, err
	}
	out.Jobs = len(jobs)

	failing, recovered := s.findFailingAndRecoveredJobs(jobs)
	out.Failures = len(failing) // the full count, whereas out.Failing is limited
	lastLines := s.newLastOutputLineReader(ctx)
	out.Triage = s.triageFailingJobs(failing, newFailureCutoff, lastLines)
	for _, j := range firstN(failing, maxFailing) {
		out.Failing = append(out.Failing, s.summarizeJob(j, lastLines))
	}
	var noLastLines *lastOutputLineReader // a recovered job has no failure message to read
	for _, j := range firstN(recovered, maxRecovered) {
		out.Recovered = append(out.Recovered, s.summarizeJob(j, noLastLines))
	}

	out.Next, out.FrequentLeftOut = s.nextStarts(jobs)
	for i := range out.Next {
		s.setMaintenanceMachineCount(&out.Next[i])
	}

	skippedRuns := s.countSkippedRuns(group, recentSince)
	out.Skipped = s.summarizeSkippedStarts(jobs, skippedRuns, recentSince, farFuture)
	out.Running, out.RunningCount = s.unfinishedRuns(jobs, group)
	out.Retrying, out.RetryingCount = s.summarizePendingRetries(group)

	for _, w := range s.View.Windows() {
		window := WindowOf(&w, s.Now)
		if window.Active && !window.Pause {
			out.Maintenance = append(out.Maintenance, window)
		}
	}

	out.Minutes, err = s.countStartsPerMinute(ctx, jobs, group)
	return out, err
}

// findFailingAndRecoveredJobs returns the jobs that are failing, and those that recently recovered from a failure. Both
// lists begin with the job that failed or recovered last.
func (s *Summarizer) findFailingAndRecoveredJobs(jobs []*jobWithHistory) (failing, recovered []*jobWithHistory) {
	for _, j := range jobs {
		switch {
		case j.IsFailing():
			failing = append(failing, j)
		case s.recentlyRecovered(j):
			recovered = append(recovered, j)
		}
	}

	slices.SortStableFunc(failing, func(a, b *jobWithHistory) int {
		return cmp.Compare(newestProblemMillis(&b.JobStatus), newestProblemMillis(&a.JobStatus))
	})
	newestFirst := func(a, b *jobWithHistory) int {
		return cmp.Compare(b.StatusRun.EndedMillis, a.StatusRun.EndedMillis)
	}
	slices.SortStableFunc(recovered, newestFirst)
	return failing, recovered
}

// recentlyRecovered reports whether the job's last run succeeded, but the job failed in the last 24 hours.
func (s *Summarizer) recentlyRecovered(j *jobWithHistory) bool {
	if j.StatusRun == nil || j.StatusRun.State != model.RunOK || j.LastUnsuccessfulRun == 0 {
		return false
	}
	// LastUnsuccessfulRun is the number of the newest unsuccessful run. It doesn't count as a failure if it was
	// retried.
	r, ok := s.View.Run(j.LastUnsuccessfulRun)
	if !ok || !r.FailsJob() || r.HasRetry() {
		return false
	}
	return r.EndedMillis >= s.Now.Add(-recentPeriod).UnixMilli()
}

// nextStarts lists the next few times that the given jobs will start. It omits the scheduled times of jobs that run
// every few minutes, and returns the number of those jobs as frequentCount.
func (s *Summarizer) nextStarts(jobs []*jobWithHistory) (next []api.Planned, frequentCount int) {
	next = []api.Planned{}
	for _, j := range jobs {
		// Add the starts that users planned.
		planned := s.unskippedPlannedStarts(j.Job.Name)
		for i := range min(len(planned), maxNextListed) {
			next = append(next, s.upcomingPlannedStart(j, &planned[i]))
		}

		// Add the next scheduled start.
		if j.nextStart == 0 {
			continue
		}
		if j.runsTooOftenToList() {
			frequentCount++
			continue
		}
		next = append(next, j.toAPIUpcomingStart(int64(j.nextStart)))
	}

	slices.SortStableFunc(next, func(a, b api.Planned) int { return cmp.Compare(a.At, b.At) })
	return firstN(next, maxNextListed), frequentCount
}

// runsTooOftenToList reports whether the job's next two scheduled times are less than minListedInterval apart.
func (j *jobWithHistory) runsTooOftenToList() bool {
	nextUnix := int64(j.nextStart) / 1000
	followingUnix, isDueAgain := scheduleOf(j.Job).NextUnix(nextUnix)
	return isDueAgain && followingUnix-nextUnix < int64(minListedInterval/time.Second)
}

// unfinishedRuns returns the unfinished runs in a job group, or in all groups if the group name is "". It returns at
// most maxRunning runs, but count is the full total. The jobs argument is used only to look up each job's usual
// duration.
func (s *Summarizer) unfinishedRuns(jobs []*jobWithHistory, group string) (runs []api.RunSummary, count int) {
	usual := make(map[string]time.Duration, len(jobs))
	for _, j := range jobs {
		usual[j.Job.Name] = j.history.Usual
	}

	runs = []api.RunSummary{}
	for r := range s.View.UnfinishedRuns {
		if group != "" && r.Group != group {
			continue
		}
		count++
		if count <= maxRunning {
			runs = append(runs, s.summarizeRun(r, usual[r.Job]))
		}
	}
	return runs, count
}
