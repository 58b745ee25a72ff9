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

// dueTimes has when each job was due, and who was to start it.
type dueTimes struct {
	names []string // of all jobs, in order
	of    map[string][]shadow.Due
	from  map[string]int64 // a job can be compared after it: before, it had another schedule
}

// dueStarts gathers when jobs were due since a time: starts that were skipped, and those that this cluster made. What it has itself written
// of the latter is taken out of the records.
func dueStarts(ctx context.Context, cl *client.Client, since time.Time, records *shadow.Records) (*dueTimes, error) {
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
	d := &dueTimes{of: map[string][]shadow.Due{}, from: map[string]int64{}}
	schedules := map[string]*cronexpr.Schedule{}
	for i := range jobs.Items {
		j := &jobs.Items[i]
		d.names = append(d.names, j.Name)
		schedules[j.Name] = compiled(&j.Schedule)
	}
	for i := range skips.Items {
		s := &skips.Items[i]
		d.addSeries(s, schedules[s.Job], since.Unix())
	}
	own := map[string]api.Time{}
	for i := range runs.Items {
		r := &runs.Items[i]
		own[r.ID] = r.Claimed
		if r.Scheduled != 0 {
			d.of[r.Job] = append(d.of[r.Job], shadow.Due{At: r.Scheduled.Time().Unix(), Whose: shadow.Ours})
		}
	}
	for job, due := range d.of {
		due = slices.DeleteFunc(due, func(at shadow.Due) bool { return at.At <= d.from[job] })
		slices.SortFunc(due, func(a, b shadow.Due) int { return cmp.Compare(a.At, b.At) })
		d.of[job] = due
	}
	records.Drop(func(job string, e *shadow.Entry) bool {
		claimed, ours := own[e.Run]
		return e.At.Unix() <= d.from[job] || ours && (e.Kind != shadow.Started || api.TimeOf(e.At) == claimed && e.At.Nanosecond()%int(time.Millisecond) == 0)
	})
	return d, nil
}

// compiled gives a job's schedule, nil for one that this program can't read.
func compiled(s *api.Schedule) *cronexpr.Schedule {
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

// addSeries adds the starts of a series since a time. Only its ends are recorded; what lies between follows from the schedule, as long as that is
// still the one by which they were due.
func (d *dueTimes) addSeries(s *api.JobSkip, schedule *cronexpr.Schedule, since int64) {
	first, last := s.First.Time().Unix(), s.Last.Time().Unix()
	if schedule == nil || !schedule.Due(first) || !schedule.Due(last) {
		d.from[s.Job] = max(d.from[s.Job], last)
		return
	}
	whose := shadow.Nobody
	if s.Reason == saltpeter.SkipShadow.String() {
		whose = shadow.Theirs
	}
	for at, ok := schedule.NextUnix(max(first, since) - 1); ok && at <= last; at, ok = schedule.NextUnix(at) {
		d.of[s.Job] = append(d.of[s.Job], shadow.Due{At: at, Whose: whose})
	}
}

// lacking gives the jobs that the other program started and this cluster does not know.
func (d *dueTimes) lacking(records *shadow.Records) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(records.Jobs)) {
		if _, known := slices.BinarySearch(d.names, name); !known && len(records.Jobs[name]) > 0 {
			names = append(names, name)
		}
	}
	return names
}
