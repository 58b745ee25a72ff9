package main

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/client"
	"github.com/syscollective/saltpeter/cmd/spctl/internal/shadow"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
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

// fetchDueTimes returns the times at which each job was scheduled to start, from the given time onward. It also
// modifies pythonLog: it removes the entries for periods whose scheduled times are unknown, and the entries that this
// cluster wrote.
func fetchDueTimes(
	ctx context.Context, cl *client.Client, since time.Time, pythonLog *shadow.RunLog,
) (*jobDueTimes, error) {
	var noFilter url.Values
	jobs, err := cl.Jobs(ctx, noFilter, allListItems)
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
		series := &skips.Items[i]
		times.addSkippedStarts(series, schedules[series.Job], since.Unix())
	}
	for i := range runs.Items {
		r := &runs.Items[i]
		if r.Scheduled != 0 {
			start := shadow.ScheduledStart{At: r.Scheduled.Time().Unix(), Owner: shadow.OwnerCluster}
			times.byJob[r.Job] = append(times.byJob[r.Job], start)
		}
	}

	// Keep only what can be compared, and sort it by time.
	for job, due := range times.byJob {
		due = slices.DeleteFunc(due, func(s shadow.ScheduledStart) bool { return !times.isComparable(job, s.At) })
		slices.SortFunc(due, func(a, b shadow.ScheduledStart) int { return cmp.Compare(a.At, b.At) })
		times.byJob[job] = due
	}
	times.removeIncomparableEntries(pythonLog, runs.Items)
	return times, nil
}

// isComparable reports whether the job's schedule at unixTime is known. Only then can an actual start be compared with
// the schedule.
func (d *jobDueTimes) isComparable(job string, unixTime int64) bool {
	return unixTime > d.comparableAfter[job]
}

// removeIncomparableEntries removes the entries of pythonLog that can't be compared with the schedule. An entry is
// removed if the job's scheduled times are unknown for that period. It is also removed if this cluster wrote it, which
// can happen because both schedulers may share a log.
func (d *jobDueTimes) removeIncomparableEntries(pythonLog *shadow.RunLog, ownRuns []api.Run) {
	createdAt := map[string]api.Time{} // by run ID
	for i := range ownRuns {
		createdAt[ownRuns[i].ID] = ownRuns[i].Claimed
	}

	pythonLog.DeleteFunc(func(job string, e *shadow.LogEntry) bool {
		return !d.isComparable(job, e.At.Unix()) || writtenByCluster(e, createdAt)
	})
}

// writtenByCluster reports whether this cluster wrote the log entry e. createdAt maps the IDs of the cluster's runs to
// their creation times.
func writtenByCluster(e *shadow.LogEntry, createdAt map[string]api.Time) bool {
	created, hasOwnRunID := createdAt[e.Run]
	if !hasOwnRunID {
		return false
	}
	if e.Kind != shadow.Started {
		return true
	}

	// If both schedulers start a job in the same second, the runs get the same ID. Only the time tells them apart: this
	// cluster logs the run's creation time in whole milliseconds, and the Python Saltpeter logs microseconds.
	isWholeMillisecond := e.At.Nanosecond()%int(time.Millisecond) == 0
	return isWholeMillisecond && api.TimeOf(e.At) == created
}

// compileSchedule parses a job's schedule. It returns nil if this version of spctl can't parse it.
func compileSchedule(s *api.Schedule) *cronexpr.Schedule {
	loc, err := cronexpr.LoadLocation(s.Timezone)
	if err != nil {
		return nil
	}
	schedule, err := cronexpr.ParseList(expressionsOf(s),
		cronexpr.Options{Location: loc, DayMatchOr: s.DayMatch == "or"})
	if err != nil {
		return nil
	}
	return schedule
}

// addSkippedStarts records the scheduled times at which a job was skipped. The series argument describes consecutive
// skipped starts. Times before sinceUnix are ignored. The schedule argument is the job's current schedule, or nil if it
// is unknown.
func (d *jobDueTimes) addSkippedStarts(series *api.JobSkip, schedule *cronexpr.Schedule, sinceUnix int64) {
	job := series.Job
	first := series.First.Time().Unix()
	last := series.Last.Time().Unix()

	// The series stores only its first and last time, so the times in between must be computed from the schedule. If
	// the schedule is unknown or has changed, the job can only be compared after the end of the series.
	matchesSchedule := schedule != nil && schedule.Due(first) && schedule.Due(last)
	if !matchesSchedule {
		d.comparableAfter[job] = max(d.comparableAfter[job], last)
		return
	}

	// A start that was skipped because of shadow mode was left to the Python Saltpeter. Nobody had to make the others.
	owner := shadow.OwnerNone
	if series.Reason == model.SkipShadow.String() {
		owner = shadow.OwnerPython
	}
	justBeforeStart := max(first, sinceUnix) - 1 // NextUnix returns a time strictly after its argument
	for at, ok := schedule.NextUnix(justBeforeStart); ok && at <= last; at, ok = schedule.NextUnix(at) {
		d.byJob[job] = append(d.byJob[job], shadow.ScheduledStart{At: at, Owner: owner})
	}
}

// jobsOnlyInPython returns the jobs that the Python Saltpeter started but this cluster does not have.
func (d *jobDueTimes) jobsOnlyInPython(pythonLog *shadow.RunLog) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(pythonLog.Jobs)) {
		_, known := slices.BinarySearch(d.names, name)
		if !known && len(pythonLog.Jobs[name]) > 0 {
			names = append(names, name)
		}
	}
	return names
}
