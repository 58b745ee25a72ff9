package main

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// findOtherRunAwaitingRetry returns the job's newest failed run that is waiting to be retried, or nil if there is none.
// It ignores runs that are already in diag.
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
	detail, err := cl.RunGroups(ctx, run.ID)
	return &detail.Value, err
}

// findExcludedDayReason returns why a job's schedule excludes the day of the given period, or "" if it doesn't. It also
// returns the first scheduled time at or after the period's start.
func findExcludedDayReason(
	ctx context.Context, cl *client.Client, j *api.Job, period timeRange,
) (reason string, nextDue api.Time, err error) {
	next, err := cl.NextOf(ctx, j.Name, period.from.Add(-time.Second), 1)
	if err != nil {
		return "", 0, err
	}
	if len(next.Value.Next) > 0 {
		nextDue = next.Value.Next[0]
	}
	zone, err := cronexpr.LoadLocation(j.Schedule.Timezone)
	if err != nil {
		zone = time.UTC
	}
	for _, off := range next.Value.Off {
		if off.Day == period.from.In(zone).Format(time.DateOnly) ||
			off.Day == period.to.In(zone).Format(time.DateOnly) {
			return off.For, nextDue, nil
		}
	}
	return "", nextDue, nil
}

// findBlockingRun returns the run that was still in progress and so caused diag's skipped start. It returns nil if no
// run was to blame, or if the run is no longer in the history.
func findBlockingRun(ctx context.Context, cl *client.Client, diag *jobDiagnosis) (*api.RunDetail, error) {
	if diag.Skip == nil || diag.Skip.BlockingRun == "" {
		return nil, nil
	}
	id := diag.Skip.BlockingRun
	if diag.Run != nil && diag.Run.Run.ID == id {
		return diag.Run, nil
	}
	detail, err := cl.RunGroups(ctx, id)
	if saltpeter.CodeOf(err) == saltpeter.CodeNotFound {
		return nil, nil
	}
	return &detail.Value, err
}

// findRunOrSkip returns the job's run in the given period, or else the record of a skipped start.
//
// A zero period selects the newest run. If a start was skipped after that run, both are returned.
func findRunOrSkip(
	ctx context.Context, cl *client.Client, j *api.Job, period timeRange,
) (*api.Run, *api.JobSkip, error) {
	run, err := findScheduledRun(ctx, cl, j, period)
	if err != nil || (run != nil && !period.from.IsZero()) {
		return run, nil, err
	}
	skips, err := cl.Skips(ctx, j.Name, 0)
	if err != nil {
		return nil, nil, err
	}
	matches := func(s *api.Skip) bool {
		if period.from.IsZero() {
			isPlannedForSameSecond := s.PlannedStart != "" && run != nil && s.Last == run.Scheduled
			return run == nil || s.Last > max(run.Scheduled, run.Claimed) || isPlannedForSameSecond
		}
		return run == nil && !period.to.Before(s.First.Time()) && !period.from.After(s.Last.Time())
	}
	var skip *api.JobSkip
	for _, s := range slices.Backward(skips.Items) {
		if matches(&s) {
			skip = &api.JobSkip{Job: j.Name, Skip: s}
			break
		}
	}
	// For a whole day, a manual run must not hide why the schedule left that day out.
	if run == nil && skip == nil && !period.from.IsZero() && (period.from.Equal(period.to) || j.Never) {
		run, err = findUnscheduledRun(ctx, cl, j.Name, period)
	}
	return run, skip, err
}

// findUnscheduledRun returns the job's newest run that began in the period or within a minute after it, such as a
// manual run. It ignores regular scheduled runs (CauseTick), and returns nil if no other run is found.
func findUnscheduledRun(ctx context.Context, cl *client.Client, job string, period timeRange) (*api.Run, error) {
	runs, err := cl.Runs(ctx, url.Values{
		"job":   {job},
		"since": {period.from.UTC().Format(time.RFC3339)},
		"until": {period.to.Add(time.Minute).UTC().Format(time.RFC3339)},
	}, 0)
	i := slices.IndexFunc(runs.Items, func(r api.Run) bool { return r.Cause != saltpeter.CauseTick })
	if i < 0 {
		return nil, err
	}
	return &runs.Items[i], nil
}

// findScheduledRun returns j's newest run whose scheduled time is in the given period. If there is none, it looks for a
// manual run that a user requested in advance for that period. If period is the zero value, it returns the job's newest
// run.
func findScheduledRun(ctx context.Context, cl *client.Client, j *api.Job, period timeRange) (*api.Run, error) {
	if period.from.IsZero() {
		runs, err := cl.Runs(ctx, url.Values{"job": {j.Name}}, 1)
		if err != nil || len(runs.Items) == 0 {
			return nil, err
		}
		return &runs.Items[0], nil
	}
	// A run is claimed at its scheduled time or up to misfire_grace later. The second search adds an hour, because
	// misfire_grace may have been longer at the time.
	since := period.from.Add(-time.Minute)
	for _, late := range []time.Duration{time.Minute, time.Hour + time.Duration(j.MisfireGrace*float64(time.Second))} {
		until := period.to.Add(late)
		runs, err := cl.Runs(ctx, url.Values{
			"job": {j.Name}, "since": {since.UTC().Format(time.RFC3339)}, "until": {until.UTC().Format(time.RFC3339)},
		}, 0)
		if i := slices.IndexFunc(runs.Items, func(r api.Run) bool { return period.contains(r.Scheduled) }); i >= 0 {
			return &runs.Items[i], nil
		}
		if i := slices.IndexFunc(runs.Items, period.containsPlannedRun); i >= 0 {
			return &runs.Items[i], nil
		}
		if err != nil {
			return nil, err
		}
		since = until
	}
	return nil, nil
}
