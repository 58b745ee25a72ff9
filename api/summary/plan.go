package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// A plan is a forecast of the runs in a period. It assumes that every run succeeds and takes as long as it has lately.
//
// A job is due at its scheduled times (ticks), when other jobs (its predecessors) finish, when a user has planned a
// manual start, and when a retry is pending. Each such occasion is a start, which either becomes a run or is skipped.
// The forecast predicts every start, except for "frequent" jobs, which have too many to list. For those, it predicts
// only the first.
//
// A "planned start" is a manual start that a user has requested for later. The term does not refer to the plan.

// Limits on a plan.
const (
	// maxPlanRange is the longest period that a forecast can cover.
	maxPlanRange = 48 * time.Hour
	// planLookback is how long before the requested period a forecast begins. The extra time is needed because a run
	// that starts before the period may still be running during it.
	planLookback = 12 * time.Hour
	// maxPlanStarts is the maximum number of job starts in a forecast. When a forecast reaches this number, it omits
	// the remaining jobs.
	maxPlanStarts = 100_000
	// maxPlanListed is the maximum number of predicted runs that a forecast lists individually. The limit applies to
	// the whole forecast, not to each hour.
	maxPlanListed = 1500
	// maxPlanEarlier is the maximum number of earlier runs to show for each hour of a forecast. These are the runs that
	// started before that hour and are still running.
	maxPlanEarlier = 10
	// maxFrequentJobs limits the length of a forecast's list of frequent jobs. These jobs run too often for the
	// forecast to show every run.
	maxFrequentJobs = 200
	// maxPlanWindows limits how many maintenance windows a forecast lists.
	maxPlanWindows = 50

	hourMillis = int64(time.Hour / time.Millisecond)
)

// jobForecast is a job together with its predicted starts in a plan. Its times are in Unix milliseconds.
type jobForecast struct {
	*jobWithHistory
	nameOrder int  // the job's position when all jobs are sorted by name
	selected  bool // true if the job matches the plan's filter
	visited   bool // true once predictJobStarts has been called for the job
	isDue     bool // true if the job is due in the period, even if all its starts are skipped
	frequent  bool // true if the job starts too often for its starts to be listed

	// firstStart is the first start in the period that won't be skipped, or 0 if there is none.
	firstStart int64
	// firstTrigger is the first start in the period that can trigger other jobs, or 0 if there is none. It is later
	// than firstStart if all of the job's machines are in maintenance at first.
	firstTrigger int64
	// firstOverrun is the first time at which the job is due while it is still running, or 0 if that never happens.
	firstOverrun int64

	// starts lists the job's predicted runs and skipped starts.
	starts []predictedRun
	// blockedStarts lists the starts that maintenance or a pause prevents. The cause may apply to the job, to all its
	// machines, or to a predecessor. For a frequent job, the list is empty unless all starts are blocked, and then it
	// has only the first.
	blockedStarts []predictedRun
	// plannedStarts lists the planned starts and the pending retries. predictJobStarts copies most of them into starts.
	// addRemainingPlannedStarts copies the rest: those on only some machines, and all those of a frequent job.
	plannedStarts []predictedRun
	// hasRemainingPlannedStart is true if that rest includes a start in the period that won't be skipped. firstStart
	// doesn't cover such starts.
	hasRemainingPlannedStart bool
}

// predictedRun is a run, or a skipped start, in a forecast. Its times are in Unix milliseconds. If the job's duration
// is unknown, its end equals its start.
type predictedRun struct {
	job         *jobForecast
	at, end     int64
	triggeredBy *jobForecast        // the predecessor that triggers this start, or nil
	planned     *model.PlannedStart // nil unless a user planned the start
	retryOf     *model.Run          // nil unless the start is a pending retry
	running     bool                // true if the run has already started
	collides    bool                // true if the run is part of a conflict, such as an overrun

	// skipReason is 0 unless the start will be skipped.
	skipReason model.SkipReason
	// blockedBy is set if the start is skipped only because a direct or indirect predecessor is blocked. It is that
	// predecessor, and skipReason and runsNowhere then describe why it is blocked.
	blockedBy *jobForecast
	// runsNowhere is true if all of the job's machines will be in maintenance.
	runsNowhere bool
}

// runForecaster predicts the runs in a period, to build an [api.Plan]. It also predicts jobs that the plan's filter
// excludes, because they can trigger or conflict with the selected jobs.
type runForecaster struct {
	summarizer *Summarizer
	// from and to are the part of the requested period that lies in the future, in Unix milliseconds.
	from, to int64
	// lookbackFrom is the time from which starts are predicted, in Unix milliseconds. It is up to planLookback earlier
	// than from.
	lookbackFrom int64
	// maxListedTicks is the largest number of scheduled times that a job may have without counting as frequent.
	maxListedTicks int

	jobs  map[string]*jobForecast        // all configured jobs, by name
	ticks map[*cronexpr.Schedule][]int64 // caches the results of scheduledTimesOf

	startCount  int  // the number of starts predicted so far
	comparisons int  // the work done so far to find runs that compete for machines
	truncated   bool // true if a limit was reached, so the plan is incomplete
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
	if err := checkPeriodLength(from, to, maxPlanRange, "48 hours"); err != nil {
		return out, err
	}
	if !to.After(s.Now) {
		return out, nil // the period is over
	}
	allJobs, err := s.jobsInGroup(ctx, allGroups)
	if err != nil {
		return out, err
	}

	// Give every job an empty forecast. f.jobs points into the jobs slice, so the steps below can use either.
	f := s.newRunForecaster(from, to, len(allJobs))
	matchesQuery := s.newJobMatcher(ctx, filter.Query)
	isSelected := func(j *jobWithHistory) bool {
		return (filter.Group == allGroups || j.Job.Group == filter.Group) && matchesQuery(j)
	}
	jobs := make([]jobForecast, len(allJobs))
	for i, j := range allJobs {
		jobs[i] = jobForecast{jobWithHistory: j, nameOrder: i, selected: isSelected(j)}
		f.jobs[j.Job.Name] = &jobs[i]
	}

	// Fill in each job's forecast. The two load calls set plannedStarts, which the predictions depend on.
	startsOfRemovedJobs := f.loadPlannedStarts(isSelected)
	f.loadPendingRetries()
	f.predictAllJobs(jobs)
	for i := range jobs {
		f.addRemainingPlannedStarts(&jobs[i])
		jobs[i].addToPlanTotals(&out)
	}

	// Build the plan. Conflicts come before the hours, because finding them sets the runs' collides field.
	starts := f.mergeStartsInPeriod(jobs, startsOfRemovedJobs)
	f.addRunConflictsToPlan(&out, jobs, starts)
	out.Hours = f.groupByHour(from.UnixMilli(), starts)
	out.Incomplete = f.truncated
	s.addMachinesInMaintenance(&out)
	f.addMaintenanceWindowsToPlan(&out)
	return out, ctx.Err()
}

func (s *Summarizer) newRunForecaster(from, to time.Time, jobCount int) *runForecaster {
	now := s.Now.UnixMilli()
	f := &runForecaster{
		summarizer:   s,
		lookbackFrom: max(now, from.Add(-planLookback).UnixMilli()),
		from:         max(now, from.UnixMilli()),
		to:           to.UnixMilli(),
		jobs:         make(map[string]*jobForecast, jobCount),
		ticks:        map[*cronexpr.Schedule][]int64{},
	}

	// List the starts of a job if it has at most one every other hour, plus a few so that short periods list some too.
	hours := int((f.to - f.lookbackFrom) / hourMillis)
	f.maxListedTicks = 4 + hours/2
	if f.maxListedTicks == hours { // some hourly jobs have one start more than others, but all must be treated alike
		f.maxListedTicks++
	}
	return f
}

// predictAllJobs predicts when the given jobs will run. A forecast holds only maxPlanStarts runs, so the jobs that are
// marked as selected go first.
func (f *runForecaster) predictAllJobs(jobs []jobForecast) {
	for i := range jobs {
		if jobs[i].selected {
			f.predictJobStarts(&jobs[i])
		}
	}
	for i := range jobs {
		if !jobs[i].selected {
			f.predictJobStarts(&jobs[i])
		}
	}
}

// mergeStartsInPeriod returns the jobs' predicted runs that overlap the forecast period, plus all of extraStarts. The
// list is sorted by start time, and then by job name.
func (f *runForecaster) mergeStartsInPeriod(jobs []jobForecast, extraStarts []*predictedRun) []*predictedRun {
	starts := slices.Grow(extraStarts, f.startCount)
	for i := range jobs {
		for n := range jobs[i].starts {
			start := &jobs[i].starts[n]
			if start.at >= f.from || start.end > f.from {
				starts = append(starts, start)
			}
		}
	}

	slices.SortFunc(starts, func(a, b *predictedRun) int {
		return cmp.Or(cmp.Compare(a.at, b.at), a.job.nameOrder-b.job.nameOrder)
	})
	return starts
}

// checkPeriodLength returns an error if the period is empty or longer than maxLength. maxLengthText spells out
// maxLength for the user, such as "48 hours".
func checkPeriodLength(from, to time.Time, maxLength time.Duration, maxLengthText string) error {
	if to.After(from) && to.Sub(from) <= maxLength {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "the time from %s to %s can't be shown",
		from.Format(time.RFC3339), to.Format(time.RFC3339)).
		WithHint("from must be before to, by at most %s", maxLengthText)
}
