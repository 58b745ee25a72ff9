package main

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// findRunOrSkip looks up the job's run in the given period. If the job was skipped instead, it returns a JobSkip. Both
// results may be nil.
//
// If the period is zero, it returns the job's newest run. It also returns the newest JobSkip, if that is more recent
// than the run.
func findRunOrSkip(
	ctx context.Context, cl *client.Client, j *api.Job, period timeRange,
) (*api.Run, *api.JobSkip, error) {
	if period.isZero() {
		return findLastRunAndSkip(ctx, cl, j.Name)
	}

	run, err := findScheduledRun(ctx, cl, j, period)
	if err != nil || run != nil {
		return run, nil, err
	}

	skip, err := findNewestSkip(ctx, cl, j.Name, func(s *api.Skip) bool {
		isOutsidePeriod := s.First.Time().After(period.to) || s.Last.Time().Before(period.from)
		return !isOutsidePeriod
	})
	if err != nil || skip != nil {
		return nil, skip, err
	}

	// Fall back to a run that the schedule did not trigger. But if the user asks about a whole day of a job that is
	// still scheduled, such a run must not hide why the schedule left that day out.
	isWholeDay := !period.from.Equal(period.to) // a period is either one moment or one day
	hasFutureStarts := !j.NeverDue
	if isWholeDay && hasFutureStarts {
		return nil, nil, nil
	}
	run, err = findUnscheduledRun(ctx, cl, j.Name, period)
	return run, nil, err
}

// findLastRunAndSkip returns the job's newest run. If a scheduled start was skipped after that run, it also returns the
// newest such skip. Either result may be nil.
func findLastRunAndSkip(ctx context.Context, cl *client.Client, job string) (*api.Run, *api.JobSkip, error) {
	run, err := fetchNewestRun(ctx, cl, job)
	if err != nil {
		return nil, nil, err
	}

	skip, err := findNewestSkip(ctx, cl, job, func(s *api.Skip) bool {
		if run == nil {
			return true
		}
		// s.Last is the last start that was skipped, and run.Claimed is when the run was created.
		isAfterRun := s.Last > max(run.Scheduled, run.Claimed)
		// A start that a user planned can be skipped at the very time for which the run was scheduled.
		isPlannedForSameSecond := s.PlannedStart != "" && s.Last == run.Scheduled
		return isAfterRun || isPlannedForSameSecond
	})
	if err != nil {
		return nil, nil, err
	}
	return run, skip, nil
}

// findNewestSkip returns the newest record of skipped starts for the given job. It considers only records that the
// matches function accepts, and returns nil if there are none.
func findNewestSkip(
	ctx context.Context, cl *client.Client, job string, matches func(*api.Skip) bool,
) (*api.JobSkip, error) {
	skips, err := cl.Skips(ctx, job, allListItems)
	if err != nil {
		return nil, err
	}
	for _, s := range slices.Backward(skips.Items) { // the list is oldest first
		if matches(&s) {
			return &api.JobSkip{Job: job, Skip: s}, nil
		}
	}
	return nil, nil
}

// findScheduledRun returns the job's newest run that was scheduled for the given period, or nil if there is none. A
// run that was requested in advance with "spctl start --at" also counts.
func findScheduledRun(ctx context.Context, cl *client.Client, j *api.Job, period timeRange) (*api.Run, error) {
	// The API filters runs by when they were created, which can be up to misfire_grace after the scheduled time. So
	// look for a punctual run first, and then for a late one. Add an hour, in case misfire_grace used to be longer.
	misfireGrace := time.Duration(j.MisfireGrace * float64(time.Second))
	since := period.from.Add(-time.Minute)
	for _, maxDelay := range []time.Duration{time.Minute, misfireGrace + time.Hour} {
		until := period.to.Add(maxDelay)
		runs, err := fetchRunsBetween(ctx, cl, j.Name, since, until)
		if i := slices.IndexFunc(runs, func(r api.Run) bool { return period.contains(r.Scheduled) }); i >= 0 {
			return &runs[i], nil
		}
		if i := slices.IndexFunc(runs, period.containsPlannedRun); i >= 0 {
			return &runs[i], nil
		}
		if err != nil {
			return nil, err
		}
		since = until
	}
	return nil, nil
}

// findUnscheduledRun looks for a run that the job's schedule did not trigger, such as a manual run. It returns the
// newest one in the given period, or nil if there is none.
func findUnscheduledRun(ctx context.Context, cl *client.Client, job string, period timeRange) (*api.Run, error) {
	until := period.to.Add(time.Minute) // allow for a late start
	runs, err := fetchRunsBetween(ctx, cl, job, period.from, until)
	if period.from.Equal(period.to) {
		slices.Reverse(runs) // the oldest run is the closest to that moment
	}
	i := slices.IndexFunc(runs, func(r api.Run) bool { return r.Cause != model.CauseTick })
	if i < 0 {
		return nil, err
	}
	return &runs[i], nil
}

// fetchRunsBetween returns the job's runs that were created between since and until, newest first. It may return
// some runs together with an error, so callers look for a match before they check the error.
func fetchRunsBetween(ctx context.Context, cl *client.Client, job string, since, until time.Time) ([]api.Run, error) {
	query := url.Values{
		"job":   {job},
		"since": {since.UTC().Format(time.RFC3339)},
		"until": {until.UTC().Format(time.RFC3339)},
	}
	runs, err := cl.Runs(ctx, query, allListItems)
	return runs.Items, err
}

// findOtherRunAwaitingRetry returns the newest run of diag.Job that is waiting to be retried, or nil if there is none.
// It ignores the runs that diag already holds.
func findOtherRunAwaitingRetry(ctx context.Context, cl *client.Client, diag *jobDiagnosis) (*api.RunDetail, error) {
	var shownIDs []string
	for _, shown := range []*api.RunDetail{diag.Run, diag.Blocker, diag.Failed} {
		if shown != nil {
			shownIDs = append(shownIDs, shown.Run.ID)
		}
	}
	run, err := findRunAwaitingRetry(ctx, cl, diag.Job.Name, shownIDs...)
	if run == nil {
		return nil, err
	}
	detail, err := cl.RunDetail(ctx, run.ID) // the run's details, with its machines grouped by outcome
	return &detail.Value, err
}

// findExcludedDayReason checks whether the job's schedule excludes the day of the given period, for example as a
// holiday. It returns the reason, or "" if the day is not excluded. It also returns the first time that the job is due
// at or after period.from.
func findExcludedDayReason(
	ctx context.Context, cl *client.Client, j *api.Job, period timeRange,
) (reason string, nextDue api.Time, err error) {
	const count = 1
	justBefore := period.from.Add(-time.Second)
	resp, err := cl.NextStarts(ctx, j.Name, justBefore, count)
	if err != nil {
		return "", 0, err
	}
	dueTimes, excludedDays := resp.Value.Next, resp.Value.DaysOff
	if len(dueTimes) > 0 {
		nextDue = dueTimes[0]
	}

	zone, err := cronexpr.LoadLocation(j.Schedule.Timezone)
	if err != nil {
		zone = time.UTC
	}
	// The job's time zone may differ from the user's, so the period can touch two of the job's days.
	firstDay := period.from.In(zone).Format(time.DateOnly)
	lastDay := period.to.In(zone).Format(time.DateOnly)
	for _, excluded := range excludedDays {
		if excluded.Day == firstDay || excluded.Day == lastDay {
			return excluded.Reason, nextDue, nil
		}
	}
	return "", nextDue, nil
}

// findBlockingRun returns the run that caused the skip in diag.Skip, because it was still in progress. It returns nil
// if there is no such run, or if the run is no longer in the history.
func findBlockingRun(ctx context.Context, cl *client.Client, diag *jobDiagnosis) (*api.RunDetail, error) {
	if diag.Skip == nil || diag.Skip.BlockingRun == "" {
		return nil, nil
	}
	id := diag.Skip.BlockingRun
	if diag.Run != nil && diag.Run.Run.ID == id {
		return diag.Run, nil
	}
	detail, err := cl.RunDetail(ctx, id)
	if isNotFound(err) {
		return nil, nil
	}
	return &detail.Value, err
}

// findRevision returns the configuration revision with the given number, or nil if it is no longer stored.
func findRevision(ctx context.Context, cl *client.Client, number uint64) (*api.Revision, error) {
	revisions, err := cl.Revisions(ctx, allListItems)
	i := slices.IndexFunc(revisions.Items, func(r api.Revision) bool { return r.Revision == number })
	if i < 0 {
		return nil, err
	}
	return &revisions.Items[i], nil
}
