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

// jobDueTimes records when each job was due, and which scheduler was responsible for each start.
type jobDueTimes struct {
	names           []string // all job names, sorted
	byJob           map[string][]shadow.ScheduledStart
	comparableAfter map[string]int64 // Unix time by job; until then, the job had a different schedule
}

// fetchDueTimes returns when each job was due since the given time, according to this cluster's runs and skipped
// starts.
//
// It also removes two kinds of entries from records, the Python Saltpeter's log:
//   - entries written by this cluster
//   - entries from periods with unknown due times
func fetchDueTimes(
	ctx context.Context, cl *client.Client, since time.Time, records *shadow.RunLog,
) (*jobDueTimes, error) {
	jobs, err := cl.Jobs(ctx, nil, 0)
	if err != nil {
		return nil, err
	}
	query := url.Values{"since": {since.UTC().Format(time.RFC3339)}}
	skips, err := cl.AllSkips(ctx, query, 0)
	if err != nil {
		return nil, err
	}
	runs, err := cl.Runs(ctx, query, 0)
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
	for i := range skips.Items {
		s := &skips.Items[i]
		times.addSkippedStarts(s, schedules[s.Job], since.Unix())
	}
	claimedAt := map[string]api.Time{}
	for i := range runs.Items {
		r := &runs.Items[i]
		claimedAt[r.ID] = r.Claimed
		if r.Scheduled != 0 {
			times.byJob[r.Job] = append(times.byJob[r.Job], shadow.ScheduledStart{
				At: r.Scheduled.Time().Unix(), Owner: shadow.OwnerCluster,
			})
		}
	}
	for job, due := range times.byJob {
		due = slices.DeleteFunc(due, func(at shadow.ScheduledStart) bool { return at.At <= times.comparableAfter[job] })
		slices.SortFunc(due, func(a, b shadow.ScheduledStart) int { return cmp.Compare(a.At, b.At) })
		times.byJob[job] = due
	}
	records.DeleteFunc(func(job string, e *shadow.LogEntry) bool {
		if e.At.Unix() <= times.comparableAfter[job] {
			return true
		}
		claimed, ours := claimedAt[e.Run]
		if !ours {
			return false
		}
		if e.Kind != shadow.Started {
			return true
		}
		// A start is this cluster's own only if it has exactly the run's claim time, in whole milliseconds.
		return api.TimeOf(e.At) == claimed && e.At.Nanosecond()%int(time.Millisecond) == 0
	})
	return times, nil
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

// addSkippedStarts records the due times of a series of skipped starts, from sinceUnix on. The series stores only its
// first and last time, so the times in between are computed from schedule.
//
// That is impossible if schedule is nil or has changed. The job is then compared only after the end of the series.
func (d *jobDueTimes) addSkippedStarts(s *api.JobSkip, schedule *cronexpr.Schedule, sinceUnix int64) {
	first := s.First.Time().Unix()
	last := s.Last.Time().Unix()
	if schedule == nil || !schedule.Due(first) || !schedule.Due(last) {
		d.comparableAfter[s.Job] = max(d.comparableAfter[s.Job], last)
		return
	}
	owner := shadow.OwnerNone
	if s.Reason == saltpeter.SkipShadow.String() {
		owner = shadow.OwnerPython
	}
	for at, ok := schedule.NextUnix(max(first, sinceUnix) - 1); ok && at <= last; at, ok = schedule.NextUnix(at) {
		d.byJob[s.Job] = append(d.byJob[s.Job], shadow.ScheduledStart{At: at, Owner: owner})
	}
}

// jobsOnlyInPython returns the jobs that the Python Saltpeter started but this cluster does not have.
func (d *jobDueTimes) jobsOnlyInPython(records *shadow.RunLog) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(records.Jobs)) {
		if _, known := slices.BinarySearch(d.names, name); !known && len(records.Jobs[name]) > 0 {
			names = append(names, name)
		}
	}
	return names
}
