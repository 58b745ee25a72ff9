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

// Limits on a plan.
const (
	maxPlanRange = 48 * time.Hour
	// planLookback makes a forecast begin this long before the requested period. Runs that start earlier may still be
	// running during the period.
	planLookback    = 12 * time.Hour
	maxPlanStarts   = 100_000 // starts that are examined
	maxPlanListed   = 1500
	maxPlanEarlier  = 10
	maxFrequentJobs = 200
	maxPlanWindows  = 50
	hourMillis      = int64(time.Hour / time.Millisecond)
)

// jobForecast is a job together with its predicted starts in a plan.
type jobForecast struct {
	*jobWithHistory
	nameOrder int  // position among all jobs when sorted by name
	selected  bool // true if the job matches the filter
	visited   bool
	// firstStart is the first start in the period that won't be skipped, in Unix milliseconds, or 0 if there is none.
	firstStart int64
	// firstTrigger is like firstStart, but ignores starts that can't trigger followers because they run nowhere.
	firstTrigger int64
	// isDue reports whether the job is due in the period, even if all its starts are skipped.
	isDue bool
	// frequent reports whether the job starts too often for its starts to be listed.
	frequent bool
	// firstOverrun is the first time at which the job is due while it is still running, in Unix milliseconds, or 0 if
	// that never happens.
	firstOverrun int64
	starts       []predictedRun
	// blockedStarts lists the starts that a maintenance window or pause prevents, directly or through a predecessor,
	// and those that run nowhere. A frequent job has only the first, and only if all of its starts are blocked.
	blockedStarts []predictedRun
	// plannedStarts lists the starts that users planned, and the pending retries. They are copied into starts.
	plannedStarts []predictedRun
	// hasRemainingPlannedStart reports whether addRemainingPlannedStarts added a start that will happen in the period.
	hasRemainingPlannedStart bool
}

// predictedRun is a run, or a skipped start, in a forecast. Its times are in Unix milliseconds. If the job's duration
// is unknown, its end equals its start.
type predictedRun struct {
	job         *jobForecast
	at, end     int64
	triggeredBy *jobForecast
	planned     *saltpeter.PlannedStart // nil unless a user planned the start
	retryOf     *saltpeter.Run          // nil unless the start is a pending retry
	skipReason  saltpeter.SkipReason
	blockedBy   *jobForecast // the earlier job in the chain to which skipReason applies, or nil
	running     bool         // true if the run has already started
	collides    bool
	// runsNowhere reports whether all machines of the job, or of blockedBy if that is set, are in maintenance.
	runsNowhere bool
}

// runForecaster predicts the runs in a period, to build an [api.Plan]. It also predicts jobs that the plan's filter
// excludes, because they can trigger or conflict with the selected jobs.
type runForecaster struct {
	summarizer     *Summarizer
	begin          int64 // starts after this time are planned, in Unix milliseconds
	from, to       int64 // the period, in Unix milliseconds
	maxListedTicks int   // a job with more ticks than this is frequent
	jobs           map[string]*jobForecast
	ticks          map[*cronexpr.Schedule][]int64
	startCount     int
	comparisons    int // work done so far in the search for machine conflicts
	truncated      bool
}

// ForecastRuns predicts the runs of the jobs that match filter in the period [from, to).
func (s *Summarizer) ForecastRuns(ctx context.Context, from, to time.Time, filter JobFilter) (api.Plan, error) {
	out := api.Plan{
		From:        api.TimeOf(from),
		To:          api.TimeOf(to),
		Hours:       []api.PlanHour{},
		Frequent:    []api.FrequentJob{},
		Collisions:  []api.Collision{},
		Maintenance: []api.Window{},
	}
	if err := checkPeriodLength(from, to, maxPlanRange, "48 hours"); err != nil || !to.After(s.Now) {
		return out, err
	}
	infos, err := s.jobsInGroup(ctx, "")
	if err != nil {
		return out, err
	}
	f := &runForecaster{
		summarizer: s,
		begin:      max(s.Now.UnixMilli(), from.Add(-planLookback).UnixMilli()),
		from:       max(s.Now.UnixMilli(), from.UnixMilli()),
		to:         to.UnixMilli(),
		jobs:       make(map[string]*jobForecast, len(infos)),
		ticks:      map[*cronexpr.Schedule][]int64{},
	}
	f.maxListedTicks = 4 + int((f.to-f.begin)/hourMillis/2) // about one start every other hour
	jobs := make([]jobForecast, len(infos))
	matchesQuery := s.newJobMatcher(ctx, filter.Query)
	isSelected := func(j *jobWithHistory) bool {
		return (filter.Group == "" || j.Job.Group == filter.Group) && matchesQuery(j)
	}
	for i, j := range infos {
		jobs[i] = jobForecast{jobWithHistory: j, nameOrder: i, selected: isSelected(j)}
		f.jobs[j.Job.Name] = &jobs[i]
	}
	starts := f.loadPlannedStarts(isSelected)
	f.loadPendingRetries()
	// Plan the selected jobs first, so that the others are omitted if there are too many starts.
	for _, selected := range []bool{true, false} {
		for i := range jobs {
			if jobs[i].selected == selected {
				f.predictJobStarts(&jobs[i])
			}
		}
	}
	starts = slices.Grow(starts, f.startCount)
	for i := range jobs {
		f.addRemainingPlannedStarts(&jobs[i])
		jobs[i].addToPlanTotals(&out)
		for n := range jobs[i].starts {
			if start := &jobs[i].starts[n]; start.at >= f.from || start.end > f.from {
				starts = append(starts, start)
			}
		}
	}
	slices.SortFunc(starts, func(a, b *predictedRun) int {
		return cmp.Or(cmp.Compare(a.at, b.at), a.job.nameOrder-b.job.nameOrder)
	})
	f.addRunConflictsToPlan(&out, jobs, starts)
	out.Hours = f.groupByHour(from.UnixMilli(), starts)
	out.Incomplete = f.truncated
	s.addMachinesInMaintenance(&out)
	for _, w := range s.View.Windows() {
		if w.Pause || w.FromMillis >= f.to {
			continue
		}
		reachesPeriod := w.End() == 0 || w.End() > max(f.from, w.FromMillis)
		if reachesPeriod && len(out.Maintenance) < maxPlanWindows {
			out.Maintenance = append(out.Maintenance, WindowOf(&w, s.Now))
		}
	}
	return out, ctx.Err()
}

// checkPeriodLength returns an error if the period is empty or longer than maxLength. The error's hint uses
// maxLengthText.
func checkPeriodLength(from, to time.Time, maxLength time.Duration, maxLengthText string) error {
	if to.After(from) && to.Sub(from) <= maxLength {
		return nil
	}
	return saltpeter.Errorf(saltpeter.CodeInvalid, "the time from %s to %s can't be shown",
		from.Format(time.RFC3339), to.Format(time.RFC3339)).
		WithHint("from must be before to, by at most %s", maxLengthText)
}

// scheduledTimesOf returns the times at which a schedule is due during the forecast, in Unix milliseconds. The list is
// cut short if the schedule is due very often. It is cached and shared by all jobs with that schedule.
func (f *runForecaster) scheduledTimesOf(schedule *cronexpr.Schedule) []int64 {
	ticks, cached := f.ticks[schedule]
	if !cached {
		at, due := schedule.NextUnix(f.begin / 1000)
		for due && at*1000 < f.to && len(ticks) <= f.maxListedTicks {
			ticks = append(ticks, at*1000)
			at, due = schedule.NextUnix(at)
		}
		f.ticks[schedule] = ticks
	}
	return ticks
}

// predictJobStarts predicts a job's starts in the forecast period. If other jobs trigger this job, it predicts their
// starts first.
func (f *runForecaster) predictJobStarts(job *jobForecast) {
	if job.visited {
		return
	}
	job.visited = true
	if f.startCount >= maxPlanStarts {
		f.truncated = true
		return
	}
	schedule := cronexpr.CompileCached(&job.Job.Schedule)
	windows := f.summarizer.windows.forJob(job.Job.Name, job.Job.Group)
	ticks := f.scheduledTimesOf(schedule)
	if len(ticks) > f.maxListedTicks {
		f.predictFrequentJobStart(job, schedule, ticks, windows)
		return
	}
	starts := f.predictDependentJobStarts(job, windows)
	if job.frequent {
		return
	}
	starts = append(starts, f.predictBlockedDependentStarts(job)...)
	starts = slices.Grow(starts, len(ticks))
	if r := job.LastRun; r != nil && !r.State.Final() && len(r.Machines) == 0 {
		starts = append(starts, predictedRun{
			at: min(index.RunStartMillis(r), f.summarizer.Now.UnixMilli()-1), running: true,
		})
	}
	for _, at := range ticks {
		starts = append(starts, predictedRun{at: at})
	}
	for _, start := range job.plannedStarts {
		if !start.isOnMachineSubset() {
			starts = append(starts, start)
		}
	}
	// A scheduled start comes before a planned start of the same second.
	slices.SortStableFunc(starts, func(a, b predictedRun) int { return cmp.Compare(a.at, b.at) })
	busyUntil := int64(0)
	expected := job.history.Expected.Milliseconds()
	for i := range starts {
		start := &starts[i]
		start.job = job
		start.end = start.at
		if !start.running && start.planned == nil {
			job.skipIfPausedOrInMaintenance(start, windows)
		}
		if start.skipReason == 0 && start.at < busyUntil {
			start.collides = true
			if start.at >= f.from {
				job.firstOverrun = cmp.Or(job.firstOverrun, start.at)
			}
			switch overlapPolicy(job.Job) {
			case "skip":
				start.skipReason = saltpeter.SkipOverlap
			case saltpeter.QueueWait:
				start.end = busyUntil
			}
		}
		if start.skipReason == 0 && !start.running &&
			f.summarizer.allMachinesInMaintenance(job.Job.Name, nil, start.at) {
			start.runsNowhere = true
			start.end = start.at
			job.addMaintenanceBlockedStart(start.at)
		}
		if start.willRunOnAnyMachine() {
			start.end += expected
			if start.running {
				// An unfinished run may be overdue, so it can't end before now.
				start.end = max(start.end, f.summarizer.Now.UnixMilli()+1)
			}
			busyUntil = start.end
		}
		if start.at >= f.from {
			job.isDue = true
			if start.skipReason == 0 {
				job.firstStart = cmp.Or(job.firstStart, start.at)
			}
			if start.willRunOnAnyMachine() {
				job.firstTrigger = cmp.Or(job.firstTrigger, start.at)
			}
		}
	}
	job.starts = starts
	f.startCount += len(starts)
}

// predictFrequentJobStart predicts only the first start of a job that starts too often to be listed. It also checks
// whether a run would still be going when the next is due.
func (f *runForecaster) predictFrequentJobStart(
	j *jobForecast, schedule *cronexpr.Schedule, ticks []int64, windows []*saltpeter.Window,
) {
	j.frequent = true
	at, due := schedule.NextUnix(max(f.from-1, f.begin) / 1000)
	j.isDue = due && at*1000 < f.to
	if !j.isDue {
		return
	}
	firstDue := at * 1000
	at, due = nextStartOutsideMaintenance(schedule, windows, at-1)
	if !due || at*1000 >= f.to {
		j.skipIfPausedOrInMaintenance(&predictedRun{at: firstDue}, windows)
		return
	}
	j.firstStart = at * 1000
	f.predictFirstRunnableStart(j, func(millis int64) int64 {
		if next, isDue := nextStartOutsideMaintenance(schedule, windows, (millis-1)/1000); isDue {
			return next * 1000
		}
		return 0
	})
	if j.firstTrigger == 0 {
		return
	}
	for i := 1; i < len(ticks); i++ {
		if gap := ticks[i] - ticks[i-1]; gap < j.history.Expected.Milliseconds() {
			j.firstOverrun = j.firstTrigger + gap
			return
		}
	}
}

// predictDependentJobStarts predicts the starts of j, a job that is triggered by other jobs (its predecessors). j
// starts each time that all predecessors have finished another run.
//
// If every predecessor starts too often to be listed, then so does j. In that case j is marked as frequent, and the
// result is nil.
func (f *runForecaster) predictDependentJobStarts(j *jobForecast, windows []*saltpeter.Window) (starts []predictedRun) {
	var predecessors []*jobForecast
	readyAt := int64(0) // when all frequent predecessors have run once
	for _, name := range j.Job.Predecessors() {
		predecessor := f.jobs[name]
		if predecessor == nil {
			return nil
		}
		f.predictJobStarts(predecessor)
		switch {
		case !predecessor.frequent:
			predecessors = append(predecessors, predecessor)
		case predecessor.firstTrigger == 0:
			return nil
		default:
			readyAt = max(readyAt, predecessor.firstTrigger+predecessor.history.Expected.Milliseconds())
		}
	}
	if len(predecessors) == 0 {
		if readyAt != 0 && readyAt < f.to {
			j.frequent = true
			j.isDue = true
			j.firstStart = firstTimeOutsideMaintenance(windows, readyAt, f.to)
			if j.firstStart == 0 {
				j.skipIfPausedOrInMaintenance(&predictedRun{at: readyAt}, windows)
			}
			f.predictFirstRunnableStart(j, func(at int64) int64 {
				return firstTimeOutsideMaintenance(windows, at, f.to)
			})
		}
		return nil
	}
	for last := f.summarizer.Now.UnixMilli(); len(starts) <= f.maxListedTicks; {
		var next predictedRun
		for _, predecessor := range predecessors {
			i := slices.IndexFunc(predecessor.starts, func(s predictedRun) bool {
				return s.willRunOnAnyMachine() && s.end > last
			})
			if i < 0 || predecessor.starts[i].end >= f.to {
				return starts
			}
			if end := predecessor.starts[i].end; end > next.at {
				next = predictedRun{at: end, triggeredBy: predecessor}
			}
		}
		starts = append(starts, next)
		last = next.at
	}
	return starts
}

// firstTimeOutsideMaintenance returns the first time in [startMillis, endMillis) that no maintenance window or pause
// covers, or 0 if there is none.
func firstTimeOutsideMaintenance(windows []*saltpeter.Window, startMillis, endMillis int64) int64 {
	for startMillis != 0 && startMillis < endMillis {
		i := slices.IndexFunc(windows, func(w *saltpeter.Window) bool { return w.ActiveAt(startMillis) })
		if i < 0 {
			return startMillis
		}
		startMillis = windows[i].End()
	}
	return 0
}

// skipReasonAt returns the skip reason for a start at the given time, or 0 if no maintenance window or pause blocks the
// start.
func skipReasonAt(windows []*saltpeter.Window, at int64) saltpeter.SkipReason {
	i := slices.IndexFunc(windows, func(w *saltpeter.Window) bool { return w.ActiveAt(at) })
	switch {
	case i < 0:
		return 0
	case windows[i].Pause:
		return saltpeter.SkipPaused
	default:
		return saltpeter.SkipMaintenance
	}
}

// overlapPolicy returns the name of the policy that applies if j is due while it is still running.
func overlapPolicy(j *saltpeter.Job) string {
	if j.AllowOverlap {
		return "allow"
	}
	return cmp.Or(j.Overlap, j.Queue, "skip")
}

// addToPlanTotals counts the job in the plan's totals. A job that starts too often to be listed by hour is also added
// to the plan's list of frequent jobs.
func (j *jobForecast) addToPlanTotals(out *api.Plan) {
	if !j.selected || !j.isDue {
		return
	}
	if j.firstStart == 0 && !j.hasRemainingPlannedStart {
		out.Blocked += boolToInt(j.firstOverrun == 0)
		return
	}
	out.Jobs++
	if !j.frequent || j.firstStart == 0 {
		return
	}
	out.FrequentCount++
	if out.FrequentCount <= maxFrequentJobs {
		schedule := cronexpr.CompileCached(&j.Job.Schedule)
		_, scheduled := schedule.NextUnix(j.firstStart/1000 - 1)
		out.Frequent = append(out.Frequent, api.FrequentJob{
			Planned:     j.toAPIUpcomingStart(j.firstStart),
			Words:       describeTriggers(j.Job, schedule.Description(), scheduled),
			UsualMillis: j.history.Expected.Milliseconds(),
		})
	}
}

func (j *jobForecast) toAPIUpcomingStart(at int64) api.Planned {
	return api.Planned{Job: j.Job.Name, Group: j.Job.Group, At: api.Time(at), Machines: j.nextMachineCount}
}

func (s *predictedRun) toAPI(summarizer *Summarizer) api.PlannedStart {
	out := api.PlannedStart{
		Planned:     s.job.toAPIUpcomingStart(s.at),
		UsualMillis: s.job.history.Expected.Milliseconds(),
		Collides:    s.collides,
	}
	if s.planned != nil {
		out.Planned = summarizer.upcomingPlannedStart(s.job.jobWithHistory, s.planned)
	}
	if s.runsNowhere && s.skipReason == 0 {
		out.UsualMillis = 0
	}
	if s.triggeredBy != nil {
		out.After = s.triggeredBy.Job.Name
	}
	if s.skipReason != 0 {
		out.Skipped = s.skipReason.String()
	}
	if s.blockedBy != nil {
		out.BlockedBy = s.blockedBy.Job.Name
		out.BlockedByMachines = s.runsNowhere
	}
	if s.retryOf != nil {
		out.RetryOf = s.retryOf.ID
		out.Machines = cmp.Or(failedMachineCount(s.retryOf), len(s.retryOf.Machines), out.Machines)
	}
	return out
}

// groupByHour sorts the predicted starts of the selected jobs into one-hour buckets. The buckets are aligned to
// originMillis, a Unix time.
func (f *runForecaster) groupByHour(originMillis int64, starts []*predictedRun) []api.PlanHour {
	originMillis += (f.from - originMillis) / hourMillis * hourMillis
	hours := make([]api.PlanHour, (f.to-originMillis+hourMillis-1)/hourMillis)
	for i := range hours {
		hours[i] = api.PlanHour{
			From:    api.Time(originMillis + int64(i)*hourMillis),
			Earlier: []api.PlannedStart{},
			Listed:  []api.PlannedStart{},
		}
	}
	startsByHour := make([][]*predictedRun, len(hours))
	for _, start := range starts {
		if !start.job.selected {
			continue
		}
		i := -1
		if start.at >= f.from {
			i = int((start.at - originMillis) / hourMillis)
			startsByHour[i] = append(startsByHour[i], start)
			hours[i].Starts += boolToInt(start.skipReason == 0)
			hours[i].Skipped += boolToInt(start.skipReason != 0)
		}
		for i++; i < len(hours) && start.end > int64(hours[i].From); i++ {
			hours[i].Still++
			if hours[i].Still <= maxPlanEarlier {
				hours[i].Earlier = append(hours[i].Earlier, start.toAPI(f.summarizer))
			}
		}
	}
	// List one start of each hour in turn, so that a busy hour can't use up the limit and hide the others.
	for row, remaining := 0, maxPlanListed; row < maxPlanListed && remaining > 0; row++ {
		for i := range hours {
			if row < len(startsByHour[i]) && remaining > 0 {
				hours[i].Listed = append(hours[i].Listed, startsByHour[i][row].toAPI(f.summarizer))
				remaining--
			}
		}
	}
	return hours
}
