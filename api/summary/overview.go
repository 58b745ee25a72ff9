package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Limits on the lists in an overview.
const (
	maxFailing    = 100
	maxRecovered  = 20
	maxRunning    = 50
	maxNextListed = 10
	recentPeriod  = 24 * time.Hour
	// minListedInterval keeps frequent jobs out of the list of next starts. A job is omitted if its scheduled times are
	// closer together than this.
	minListedInterval = 10 * time.Minute
)

// Overview returns the overview of a group's jobs, or of all jobs if group is empty. Failures that began after
// newFailureCutoff count as new. The zero time means 24 hours ago.
func (s *Summarizer) Overview(ctx context.Context, group string, newFailureCutoff time.Time) (api.Overview, error) {
	if newFailureCutoff.IsZero() {
		newFailureCutoff = s.Now.Add(-recentPeriod)
	}
	out := api.Overview{
		Failing: []api.JobSummary{}, Recovered: []api.JobSummary{}, Next: []api.Planned{}, Maintenance: []api.Window{},
	}
	jobs, err := s.jobsInGroup(ctx, group)
	if err != nil {
		return out, err
	}
	out.Jobs = len(jobs)
	var failed, recovered []*jobWithHistory
	for _, j := range jobs {
		switch {
		case isFailing(&j.JobStatus):
			failed = append(failed, j)
		case s.recentlyRecovered(j):
			recovered = append(recovered, j)
		}
	}
	byEnd := func(a, b *jobWithHistory) int { return cmp.Compare(b.LastEnd.EndedMillis, a.LastEnd.EndedMillis) }
	slices.SortStableFunc(failed, byEnd)
	slices.SortStableFunc(recovered, byEnd)
	out.Failures = len(failed)
	lastLines := s.newLastOutputLineReader(ctx)
	out.Triage = s.triageFailingJobs(failed, newFailureCutoff, lastLines)
	for _, j := range failed[:min(len(failed), maxFailing)] {
		out.Failing = append(out.Failing, s.summarizeJob(j, lastLines))
	}
	for _, j := range recovered[:min(len(recovered), maxRecovered)] {
		out.Recovered = append(out.Recovered, s.summarizeJob(j, nil))
	}
	out.Next, out.FrequentLeftOut = s.nextStarts(jobs)
	for i := range out.Next {
		s.setMaintenanceMachineCount(&out.Next[i])
	}
	since := s.Now.Add(-recentPeriod)
	out.Skipped = s.summarizeSkippedStarts(jobs, s.countSkippedRuns(group, since), since, farFuture)
	out.Running, out.RunningCount = s.unfinishedRuns(jobs, group)
	out.Retrying, out.RetryingCount = s.summarizePendingRetries(group)
	for _, w := range s.View.Windows() {
		if window := WindowOf(&w, s.Now); window.Active && !window.Pause {
			out.Maintenance = append(out.Maintenance, window)
		}
	}
	out.Minutes, err = s.countStartsPerMinute(ctx, jobs, group)
	return out, err
}

// jobWithHistory is a job's status together with data derived from its history.
type jobWithHistory struct {
	saltpeter.JobStatus
	history      *index.Job
	nextStart    api.Time
	machineCount int // number of machines in the last full run
	// nextMachineCount is machineCount, or 0 if the targets were edited since that run.
	nextMachineCount int
	// sortKey orders jobs by group and then by name. It joins the two with a newline, which no name can contain.
	sortKey string
}

// sortedJobLists holds all jobs in two sort orders.
type sortedJobLists struct{ byName, byGroup []*jobWithHistory }

// jobsInGroup returns the jobs of group, or all jobs if group is empty, sorted by name. The caller may modify the
// slice.
func (s *Summarizer) jobsInGroup(ctx context.Context, group string) ([]*jobWithHistory, error) {
	all, err := s.allJobs(ctx)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(all.byName), func(j *jobWithHistory) bool {
		return group != "" && j.Job.Group != group
	}), nil
}

// allJobs returns all jobs. The lists are built on first use and shared between callers.
func (s *Summarizer) allJobs(ctx context.Context) (*sortedJobLists, error) {
	s.jobListsMu.Lock()
	defer s.jobListsMu.Unlock()
	if s.jobLists != nil {
		return s.jobLists, nil
	}
	jobs := []*jobWithHistory{}
	names := []string{}
	s.View.Jobs("", func(j saltpeter.JobStatus) bool {
		info := &jobWithHistory{JobStatus: j, sortKey: j.Job.Group + "\n" + j.Job.Name}
		info.machineCount, info.nextMachineCount = s.lastAndNextMachineCount(&j)
		jobs = append(jobs, info)
		names = append(names, j.Job.Name)
		return true
	})
	histories, err := s.service.index.Jobs(ctx, names, s.View.Index())
	if err != nil {
		return nil, err
	}
	for i, j := range jobs {
		j.history = histories[i]
		j.nextStart = s.nextStartOf(&j.JobStatus, j.history.Usual)
	}
	sorted := slices.SortedFunc(slices.Values(jobs), func(a, b *jobWithHistory) int {
		return strings.Compare(a.sortKey, b.sortKey)
	})
	s.jobLists = &sortedJobLists{jobs, sorted}
	return s.jobLists, nil
}

// recentlyRecovered reports whether the job's last run succeeded, but the job failed in the last 24 hours.
func (s *Summarizer) recentlyRecovered(j *jobWithHistory) bool {
	if j.LastEnd == nil || j.LastEnd.State != saltpeter.RunOK || j.LastFail == 0 {
		return false
	}
	r, ok := s.View.Run(j.LastFail)
	return ok && index.IsJobFailure(r) && !r.TriedAgain() && r.EndedMillis >= s.Now.Add(-recentPeriod).UnixMilli()
}

// nextStarts returns the earliest upcoming starts of the given jobs. The scheduled starts of jobs that are due every
// few minutes are omitted, and those jobs are counted in frequentCount.
func (s *Summarizer) nextStarts(jobs []*jobWithHistory) (next []api.Planned, frequentCount int) {
	next = []api.Planned{}
	for _, j := range jobs {
		planned := s.expectedPlannedStarts(j.Job.Name)
		for i := range min(len(planned), maxNextListed) {
			next = append(next, s.upcomingPlannedStart(j, &planned[i]))
		}
		if j.nextStart == 0 {
			continue
		}
		following, isDueAgain := cronexpr.CompileCached(&j.Job.Schedule).NextUnix(int64(j.nextStart) / 1000)
		if isDueAgain && following-int64(j.nextStart)/1000 < int64(minListedInterval/time.Second) {
			frequentCount++
			continue
		}
		next = append(next, api.Planned{
			Job: j.Job.Name, Group: j.Job.Group, At: j.nextStart, Machines: j.nextMachineCount,
		})
	}
	slices.SortStableFunc(next, func(a, b api.Planned) int { return cmp.Compare(a.At, b.At) })
	return next[:min(len(next), maxNextListed)], frequentCount
}

// unfinishedRuns returns up to maxRunning unfinished runs of a job group, and the total number of such runs. An empty
// group name means all jobs.
func (s *Summarizer) unfinishedRuns(jobs []*jobWithHistory, group string) (runs []api.RunSummary, count int) {
	usual := make(map[string]time.Duration, len(jobs))
	for _, j := range jobs {
		usual[j.Job.Name] = j.history.Usual
	}
	runs = []api.RunSummary{}
	for r := range s.View.Unfinished {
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
