package main

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/shadow"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// "spctl shadow report" checks the Python Saltpeter, this program's predecessor, against the times at which each job
// was due. This file reconstructs those times from the cluster's history. A due time appears there as a run or as a
// skipped start. Consecutive skipped starts are stored as a single record, called a series.

// jobDueTimes holds the times at which each job was due. For each time, it records which scheduler was responsible for
// starting the job: this cluster or the Python Saltpeter.
type jobDueTimes struct {
	names []string // all job names, sorted
	byJob map[string][]shadow.ScheduledStart
	// comparableAfter maps a job's name to a Unix time. The job's due times are unknown up to that time, usually
	// because it had a different schedule.
	comparableAfter map[string]int64
}

// fetchDueTimes returns the times at which each job was due since the given time. It gets them from the cluster's
// history.
//
// It also modifies the given RunLog, which is the log of the old Python scheduler. It removes any entries that can't be
// compared with the due times.
func fetchDueTimes(
	ctx context.Context, cl *client.Client, since time.Time, records *shadow.RunLog,
) (*jobDueTimes, error) {
	jobs, err := cl.Jobs(ctx, nil, allListItems)
	if err != nil {
		return nil, err
	}
	query := url.Values{"since": {since.UTC().Format(time.RFC3339)}}
	skips, err := cl.AllSkips(ctx, query, allListItems)
	if err != nil {
		return nil, err
	}
	runs, err := cl.Runs(ctx, query, allListItems)
	if err != nil {
		return nil, err
	}

	times := &jobDueTimes{byJob: map[string][]shadow.ScheduledStart{}, comparableAfter: map[string]int64{}}
	schedules := map[string]*cronexpr.Schedule{}
	for i := range jobs.Items {
		j := &jobs.Items[i]
		times.names = append(times.names, j.Name)
		schedules[j.Name] = compileSchedule(&j.Schedule)
	}

	// Collect the due times of the skipped starts and of the scheduled runs.
	for i := range skips.Items {
		s := &skips.Items[i]
		times.addSkippedStarts(s, schedules[s.Job], since.Unix())
	}
	for i := range runs.Items {
		r := &runs.Items[i]
		if r.Scheduled != 0 {
			start := shadow.ScheduledStart{At: r.Scheduled.Time().Unix(), Owner: shadow.OwnerCluster}
			times.byJob[r.Job] = append(times.byJob[r.Job], start)
		}
	}

	for job, due := range times.byJob {
		due = slices.DeleteFunc(due, func(s shadow.ScheduledStart) bool { return !times.isComparable(job, s.At) })
		slices.SortFunc(due, func(a, b shadow.ScheduledStart) int { return cmp.Compare(a.At, b.At) })
		times.byJob[job] = due
	}
	times.removeIncomparableEntries(records, runs.Items)
	return times, nil
}

// isComparable reports whether the job's schedule can be compared with the old Python scheduler's log at the given
// time. The comparison is possible only for the period in which the job's due times are known.
func (d *jobDueTimes) isComparable(job string, unixTime int64) bool {
	return unixTime > d.comparableAfter[job]
}

// removeIncomparableEntries removes the log entries that can't be used to compare this cluster with the old Python
// scheduler. An entry is removed if this cluster wrote it, or if the job's schedule at the time of the entry is
// unknown.
func (d *jobDueTimes) removeIncomparableEntries(records *shadow.RunLog, ownRuns []api.Run) {
	createdAt := map[string]api.Time{} // by run ID
	for i := range ownRuns {
		createdAt[ownRuns[i].ID] = ownRuns[i].Claimed
	}

	records.DeleteFunc(func(job string, e *shadow.LogEntry) bool {
		if !d.isComparable(job, e.At.Unix()) {
			return true
		}
		created, hasOwnRunID := createdAt[e.Run]
		if !hasOwnRunID {
			return false
		}
		if e.Kind != shadow.Started {
			return true
		}
		// A start is this cluster's own only if its time is exactly the run's creation time, in whole milliseconds.
		isWholeMillisecond := e.At.Nanosecond()%int(time.Millisecond) == 0
		return isWholeMillisecond && api.TimeOf(e.At) == created
	})
}

// compileSchedule parses a job's schedule. It returns nil if this version of spctl can't parse it.
func compileSchedule(s *api.Schedule) *cronexpr.Schedule {
	loc, err := cronexpr.LoadLocation(s.Timezone)
	if err != nil {
		return nil
	}
	_, schedule, err := cronexpr.Parse(s.Expr, cronexpr.Options{Location: loc, Or: s.DayMatch == "or"})
	if err != nil {
		return nil
	}
	return schedule
}

// addSkippedStarts records each scheduled time at which a job was skipped. The argument s gives the job and the range
// of times. Times before sinceUnix are ignored. The schedule argument is the job's current schedule, or nil if the
// schedule is unknown.
func (d *jobDueTimes) addSkippedStarts(s *api.JobSkip, schedule *cronexpr.Schedule, sinceUnix int64) {
	first := s.First.Time().Unix()
	last := s.Last.Time().Unix()

	// The series stores only its first and last time, so the times in between must be computed from the schedule. If
	// the schedule is unknown or has changed, the job can only be compared after the end of the series.
	matchesSchedule := schedule != nil && schedule.Due(first) && schedule.Due(last)
	if !matchesSchedule {
		d.comparableAfter[s.Job] = max(d.comparableAfter[s.Job], last)
		return
	}

	owner := shadow.OwnerNone
	if s.Reason == saltpeter.SkipShadow.String() {
		owner = shadow.OwnerPython
	}
	from := max(first, sinceUnix)
	for at, ok := schedule.NextUnix(from - 1); ok && at <= last; at, ok = schedule.NextUnix(at) {
		d.byJob[s.Job] = append(d.byJob[s.Job], shadow.ScheduledStart{At: at, Owner: owner})
	}
}

// jobsOnlyInPython returns the jobs that the Python Saltpeter started but this cluster does not have.
func (d *jobDueTimes) jobsOnlyInPython(records *shadow.RunLog) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(records.Jobs)) {
		_, known := slices.BinarySearch(d.names, name)
		if !known && len(records.Jobs[name]) > 0 {
			names = append(names, name)
		}
	}
	return names
}
