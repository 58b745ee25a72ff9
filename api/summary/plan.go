package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Limits of a plan.
const (
	maxPlanRange   = 48 * time.Hour
	planLead       = 12 * time.Hour // runs that start this long before the period may still be going in it
	maxPlanStarts  = 100_000        // that are looked at
	maxPlanListed  = 1500
	maxPlanEarlier = 10
	maxFrequent    = 200
	maxPlanWindows = 50
	hourMillis     = int64(time.Hour / time.Millisecond)
)

// plannedJob is a job with its starts in a plan.
type plannedJob struct {
	*jobView
	rank     int  // by name
	wanted   bool // it passes the filter
	visited  bool
	first    int64 // ms: the first start in the period that will happen; 0 = none
	due      bool  // in the period, whether it will start or not
	frequent bool  // its starts are not listed
	overrun  int64 // ms: the first time that it is due while it still runs
	starts   []plannedStart
}

// plannedStart is a start, in ms. Its end is its start if the job's duration is not known.
type plannedStart struct {
	job      *plannedJob
	at, end  int64
	after    *plannedJob
	skipped  saltpeter.SkipReason
	running  bool // it has started already
	collides bool
}

// forecast works out a plan. It plans the jobs outside the filter too: they start other jobs, and collide with them.
type forecast struct {
	sc       *Summarizer
	begin    int64 // ms: starts after this are planned
	from, to int64 // ms: the period
	most     int   // a job with more starts is frequent
	jobs     map[string]*plannedJob
	ticks    map[*cronexpr.Schedule][]int64
	starts   int
	compared int // machines
	cut      bool
}

// Plan tells what will run from one time until before another.
func (sc *Summarizer) Plan(ctx context.Context, from, to time.Time, filter JobFilter) (api.Plan, error) {
	out := api.Plan{From: api.TimeOf(from), To: api.TimeOf(to), Hours: []api.PlanHour{}, Frequent: []api.FrequentJob{}, Collisions: []api.Collision{}, Maintenance: []api.Window{}}
	if err := checkPeriod(from, to, maxPlanRange, "48 hours"); err != nil || !to.After(sc.Now) {
		return out, err
	}
	views, err := sc.jobs(ctx, "")
	if err != nil {
		return out, err
	}
	f := &forecast{
		sc: sc, begin: max(sc.Now.UnixMilli(), from.Add(-planLead).UnixMilli()), from: max(sc.Now.UnixMilli(), from.UnixMilli()), to: to.UnixMilli(),
		jobs: make(map[string]*plannedJob, len(views)), ticks: map[*cronexpr.Schedule][]int64{},
	}
	f.most = 4 + int((f.to-f.begin)/hourMillis/2) // about every other hour
	jobs, found := make([]plannedJob, len(views)), sc.finder(ctx, filter.Query)
	for i, j := range views {
		jobs[i] = plannedJob{jobView: j, rank: i, wanted: (filter.Group == "" || j.Job.Group == filter.Group) && found(j)}
		f.jobs[j.Job.Name] = &jobs[i]
	}
	for _, wanted := range []bool{true, false} { // if there are too many, the others are the ones to omit
		for i := range jobs {
			if jobs[i].wanted == wanted {
				f.plan(&jobs[i])
			}
		}
	}
	starts := make([]*plannedStart, 0, f.starts)
	for i := range jobs {
		jobs[i].count(&out)
		for n := range jobs[i].starts {
			if s := &jobs[i].starts[n]; s.at >= f.from || s.end > f.from {
				starts = append(starts, s)
			}
		}
	}
	slices.SortFunc(starts, func(a, b *plannedStart) int { return cmp.Or(cmp.Compare(a.at, b.at), a.job.rank-b.job.rank) })
	f.addCollisions(&out, jobs, starts)
	out.Hours, out.Incomplete = f.hours(from.UnixMilli(), starts), f.cut
	for _, w := range sc.View.Windows() {
		if !w.Pause && w.FromMillis < f.to && (w.End() == 0 || w.End() > max(f.from, w.FromMillis)) && len(out.Maintenance) < maxPlanWindows {
			out.Maintenance = append(out.Maintenance, WindowOf(&w, sc.Now))
		}
	}
	return out, ctx.Err()
}

// checkPeriod refuses a period that is empty or too long.
func checkPeriod(from, to time.Time, most time.Duration, words string) error {
	if to.After(from) && to.Sub(from) <= most {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeInvalid, "the time from %s to %s can't be shown", from.Format(time.RFC3339), to.Format(time.RFC3339)).
		WithHint("from must be before to, by at most %s", words)
}

// ticksOf gives a schedule's times in the forecast, in ms; of a frequent schedule only the first ones. Many jobs share the list.
func (f *forecast) ticksOf(s *cronexpr.Schedule) []int64 {
	ticks, known := f.ticks[s]
	if !known {
		for at, due := s.NextUnix(f.begin / 1000); due && at*1000 < f.to && len(ticks) <= f.most; at, due = s.NextUnix(at) {
			ticks = append(ticks, at*1000)
		}
		f.ticks[s] = ticks
	}
	return ticks
}

// plan works out the starts of a job, after those of the jobs that it follows.
func (f *forecast) plan(j *plannedJob) {
	if j.visited {
		return
	}
	j.visited = true
	if f.starts >= maxPlanStarts {
		f.cut = true
		return
	}
	schedule, windows := cronexpr.Of(&j.Job.Schedule), f.sc.holds.over(j.Job.Name, j.Job.Group)
	ticks := f.ticksOf(schedule)
	if len(ticks) > f.most {
		f.planFrequent(j, schedule, ticks, windows)
		return
	}
	due := f.followUps(j, windows)
	if j.frequent {
		return
	}
	due = slices.Grow(due, len(ticks))
	if r := j.LastRun; r != nil && !r.State.Final() && len(r.Machines) == 0 {
		due = append(due, plannedStart{at: min(index.Began(r), f.sc.Now.UnixMilli()-1), running: true})
	}
	for _, at := range ticks {
		due = append(due, plannedStart{at: at})
	}
	slices.SortFunc(due, func(a, b plannedStart) int { return cmp.Compare(a.at, b.at) })
	busy, usual := int64(0), j.was.Usual.Milliseconds()
	for i := range due {
		s := &due[i]
		if s.job, s.end = j, s.at; !s.running {
			s.skipped = heldAt(windows, s.at)
		}
		if s.skipped == 0 && s.at < busy {
			if s.collides = true; s.at >= f.from {
				j.overrun = cmp.Or(j.overrun, s.at)
			}
			switch overlapOf(j.Job) {
			case "skip":
				s.skipped = saltpeter.SkipOverlap
			case saltpeter.QueueWait:
				s.end = busy
			}
		}
		if s.skipped == 0 {
			if s.end += usual; s.running { // it may be overdue
				s.end = max(s.end, f.sc.Now.UnixMilli()+1)
			}
			busy = s.end
		}
		if s.at >= f.from {
			if j.due = true; s.skipped == 0 {
				j.first = cmp.Or(j.first, s.at)
			}
		}
	}
	j.starts = due
	f.starts += len(due)
}

// planFrequent finds the first start of a job that is due all the time, and whether its runs fit between its starts.
func (f *forecast) planFrequent(j *plannedJob, s *cronexpr.Schedule, ticks []int64, windows []*saltpeter.Window) {
	j.frequent = true
	at, due := s.NextUnix(max(f.from-1, f.begin) / 1000)
	if j.due = due && at*1000 < f.to; !j.due {
		return
	}
	if at, due = free(s, windows, at-1); !due || at*1000 >= f.to {
		return
	}
	j.first = at * 1000
	for i := 1; i < len(ticks); i++ {
		if gap := ticks[i] - ticks[i-1]; gap < j.was.Usual.Milliseconds() {
			j.overrun = j.first + gap
			return
		}
	}
}

// followUps gives the starts that other jobs cause: one whenever all of them have ended since the last. A job that follows only frequent jobs
// is frequent itself.
func (f *forecast) followUps(j *plannedJob, windows []*saltpeter.Window) (due []plannedStart) {
	var before []*plannedJob
	ready := int64(0) // when the frequent ones have all run once
	for _, name := range j.Job.Before() {
		b := f.jobs[name]
		if b == nil {
			return nil
		}
		switch f.plan(b); {
		case !b.frequent:
			before = append(before, b)
		case b.first == 0:
			return nil
		default:
			ready = max(ready, b.first+b.was.Usual.Milliseconds())
		}
	}
	if len(before) == 0 {
		if ready != 0 && ready < f.to {
			j.frequent, j.due = true, true
			j.first = outside(windows, ready, f.to)
		}
		return nil
	}
	for last := f.sc.Now.UnixMilli(); len(due) <= f.most; {
		var next plannedStart
		for _, b := range before {
			i := slices.IndexFunc(b.starts, func(s plannedStart) bool { return s.skipped == 0 && s.end > last })
			if i < 0 || b.starts[i].end >= f.to {
				return due
			}
			if end := b.starts[i].end; end > next.at {
				next = plannedStart{at: end, after: b}
			}
		}
		due, last = append(due, next), next.at
	}
	return due
}

// outside gives the first instant from one on, and before another, that no window covers; 0 if there is none.
func outside(windows []*saltpeter.Window, at, before int64) int64 {
	for at != 0 && at < before {
		i := slices.IndexFunc(windows, func(w *saltpeter.Window) bool { return w.ActiveAt(at) })
		if i < 0 {
			return at
		}
		at = windows[i].End()
	}
	return 0
}

// heldAt says why windows skip a start, 0 if they don't.
func heldAt(windows []*saltpeter.Window, at int64) saltpeter.SkipReason {
	switch i := slices.IndexFunc(windows, func(w *saltpeter.Window) bool { return w.ActiveAt(at) }); {
	case i < 0:
		return 0
	case windows[i].Pause:
		return saltpeter.SkipPaused
	default:
		return saltpeter.SkipMaintenance
	}
}

// overlapOf says what a job does when it is due while it still runs.
func overlapOf(j *saltpeter.Job) string {
	if j.AllowOverlap {
		return "allow"
	}
	return cmp.Or(j.Overlap, j.Queue, "skip")
}

// count adds a job to the totals of a plan.
func (j *plannedJob) count(out *api.Plan) {
	switch {
	case !j.wanted || !j.due:
	case j.first == 0:
		out.Blocked += btoi(j.overrun == 0)
	default:
		if out.Jobs++; !j.frequent {
			return
		}
		if out.FrequentCount++; out.FrequentCount <= maxFrequent {
			s := cronexpr.Of(&j.Job.Schedule)
			_, scheduled := s.NextUnix(j.first/1000 - 1)
			out.Frequent = append(out.Frequent, api.FrequentJob{Planned: j.planned(j.first), Words: whenDue(j.Job, s.Words(), scheduled), UsualMillis: j.was.Usual.Milliseconds()})
		}
	}
}

func (j *plannedJob) planned(at int64) api.Planned {
	return api.Planned{Job: j.Job.Name, Group: j.Job.Group, At: api.Time(at), Machines: j.machines}
}

func (s *plannedStart) shape() api.PlannedStart {
	out := api.PlannedStart{Planned: s.job.planned(s.at), UsualMillis: s.job.was.Usual.Milliseconds(), Collides: s.collides}
	if s.after != nil {
		out.After = s.after.Job.Name
	}
	if s.skipped != 0 {
		out.Skipped = s.skipped.String()
	}
	return out
}

// hours sorts the wanted starts into the hours from an instant on.
func (f *forecast) hours(from int64, starts []*plannedStart) []api.PlanHour {
	from += (f.from - from) / hourMillis * hourMillis
	hours := make([]api.PlanHour, (f.to-from+hourMillis-1)/hourMillis)
	for i := range hours {
		hours[i] = api.PlanHour{From: api.Time(from + int64(i)*hourMillis), Earlier: []api.PlannedStart{}, Listed: []api.PlannedStart{}}
	}
	due := make([][]*plannedStart, len(hours))
	for _, s := range starts {
		if !s.job.wanted {
			continue
		}
		i := -1
		if s.at >= f.from {
			i = int((s.at - from) / hourMillis)
			due[i] = append(due[i], s)
			hours[i].Starts += btoi(s.skipped == 0)
			hours[i].Skipped += btoi(s.skipped != 0)
		}
		for i++; i < len(hours) && s.end > int64(hours[i].From); i++ {
			if hours[i].Still++; hours[i].Still <= maxPlanEarlier {
				hours[i].Earlier = append(hours[i].Earlier, s.shape())
			}
		}
	}
	for row, left := 0, maxPlanListed; row < maxPlanListed && left > 0; row++ { // a row for each hour in turn, so that a busy hour hides no other
		for i := range hours {
			if row < len(due[i]) && left > 0 {
				hours[i].Listed = append(hours[i].Listed, due[i][row].shape())
				left--
			}
		}
	}
	return hours
}
