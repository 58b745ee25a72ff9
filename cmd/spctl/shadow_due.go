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

// jobDueTimes records when each job was due, and whether this cluster or the Python Saltpeter had to start it.
type jobDueTimes struct {
	names []string // all job names, sorted
	byJob map[string][]shadow.ScheduledStart
	// comparableAfter maps a job's name to a Unix time. The job's due times are unknown up to that time, usually
	// because it had a different schedule.
	comparableAfter map[string]int64
}

// fetchDueTimes returns when each job was due since the given time, according to this cluster's history. It also
// modifies records, the Python Saltpeter's log, by removing the entries that can't be compared with those times.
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

// isComparable reports whether a job's due times are known at the given Unix time.
func (d *jobDueTimes) isComparable(job string, unixTime int64) bool {
	return unixTime > d.comparableAfter[job]
}

// removeIncomparableEntries removes two kinds of entry from the Python Saltpeter's log: those from a time when the
// job's due times are unknown, and those that this cluster wrote about its own runs.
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

// addSkippedStarts records the due time of each skipped start that s covers, from sinceUnix on. schedule is the job's
// current schedule, or nil if it is unknown.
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
