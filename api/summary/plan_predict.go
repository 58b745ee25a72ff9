package summary

import (
	"cmp"
	"slices"

	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// This file predicts the starts of one job for a plan. It collects the job's starts from all sources, sorts them by
// time, and then goes through them to see which will be skipped and when the others will end.
//
// A tick is a scheduled time. A predecessor is a job whose success triggers this job. A frequent job has too many
// starts to list, so only its first start is predicted. Times are in Unix milliseconds, except that names ending in
// "Unix" hold seconds. A time of 0 means "never".
//
// The forecast period is from f.from to f.to. Prediction begins at f.lookbackFrom, which may be earlier, because a run
// that starts before the period may still be running during it.

// predictJobStarts predicts a job's starts in the forecast period, and stores them in job. If other jobs trigger this
// job, it predicts their starts first. Repeated calls for the same job do nothing.
func (f *runForecaster) predictJobStarts(job *jobForecast) {
	if job.visited {
		return
	}
	job.visited = true
	if f.startCount >= maxPlanStarts {
		f.truncated = true
		return
	}

	schedule := scheduleOf(job.Job)
	windows := f.summarizer.windows.forJob(job.Job.Name, job.Job.Group)
	ticks := f.scheduledTimesOf(schedule)
	if len(ticks) > f.maxListedTicks {
		f.predictFrequentJobStart(job, schedule, ticks, windows)
		return
	}

	// This call sets job.frequent if only frequent jobs trigger this one. There are then no starts to list.
	starts := f.predictDependentJobStarts(job, windows)
	if job.frequent {
		return
	}
	// Add the starts that the job misses because a predecessor is paused or in maintenance.
	starts = append(starts, f.predictBlockedDependentStarts(job)...)
	starts = f.appendIndependentStarts(starts, job, ticks)

	// The stable sort keeps a scheduled start before a planned start of the same second.
	slices.SortStableFunc(starts, func(a, b predictedRun) int { return cmp.Compare(a.at, b.at) })
	f.predictSkipsAndEndTimes(job, starts, windows)
	job.starts = starts
	f.startCount += len(starts)
}

// scheduledTimesOf returns the times at which a schedule is due during the forecast, in Unix milliseconds. It returns
// at most f.maxListedTicks+1 times. The slice is cached, so jobs with the same schedule share it.
func (f *runForecaster) scheduledTimesOf(schedule *cronexpr.Schedule) []int64 {
	ticks, cached := f.ticks[schedule]
	if cached {
		return ticks
	}

	atUnix, due := schedule.NextUnix(f.lookbackFrom / 1000)
	for due && atUnix*1000 < f.to && len(ticks) <= f.maxListedTicks {
		ticks = append(ticks, atUnix*1000)
		atUnix, due = schedule.NextUnix(atUnix)
	}
	f.ticks[schedule] = ticks
	return ticks
}

// appendIndependentStarts appends the job's current run, its scheduled runs, and any runs that users have planned. The
// ticks slice holds the scheduled times.
//
// It omits runs that another job triggers, and runs that use only some of the job's machines.
func (f *runForecaster) appendIndependentStarts(starts []predictedRun, job *jobForecast, ticks []int64) []predictedRun {
	starts = slices.Grow(starts, len(ticks))
	if isUnfinishedRunOnAllMachines(job.LastRun) {
		justBeforeNow := f.summarizer.Now.UnixMilli() - 1
		startedAt := min(index.RunStartMillis(job.LastRun), justBeforeNow)
		starts = append(starts, predictedRun{at: startedAt, running: true})
	}
	for _, at := range ticks {
		starts = append(starts, predictedRun{at: at})
	}
	for _, start := range job.plannedStarts {
		if !start.isOnMachineSubset() {
			starts = append(starts, start)
		}
	}
	return starts
}

// predictSkipsAndEndTimes predicts whether each upcoming run of a job will be skipped, and when it will end. It updates
// the starts slice in place, and the slice must be sorted by time. The windows argument holds the job's maintenance
// windows and pauses.
func (f *runForecaster) predictSkipsAndEndTimes(job *jobForecast, starts []predictedRun, windows []*model.Window) {
	duration := job.history.Expected.Milliseconds()
	var busyUntil int64 // when the job's previous run ends
	for i := range starts {
		start := &starts[i]
		start.job = job
		start.end = start.at // the overlap policy may delay this, and the duration is added below

		// A start that a user planned has already been checked, by loadPlannedStarts.
		if !start.running && start.planned == nil {
			job.skipIfPausedOrInMaintenance(start, windows)
		}
		if start.skipReason == 0 && start.at < busyUntil {
			f.applyOverlapPolicy(start, busyUntil)
		}

		willStart := start.skipReason == 0 && !start.running
		var noSubset []string // check all of the job's machines
		if willStart && f.summarizer.allMachinesInMaintenance(job.Job.Name, noSubset, start.at) {
			start.runsNowhere = true
			start.end = start.at // undo any delay
			job.addMaintenanceBlockedStart(start.at)
		}

		if start.willRunOnAnyMachine() {
			start.end += duration
			if start.running {
				// An unfinished run may be overdue, but it can't end before now.
				start.end = max(start.end, f.summarizer.Now.UnixMilli()+1)
			}
			busyUntil = start.end
		}

		if start.at >= f.from {
			job.recordFirstStartTimes(start)
		}
	}
}

// applyOverlapPolicy predicts what happens if a job is due while its previous run is still going. Depending on the
// job's settings, the new run is skipped, delayed until busyUntil, or started anyway. busyUntil is when the previous
// run ends.
func (f *runForecaster) applyOverlapPolicy(start *predictedRun, busyUntil int64) {
	job := start.job
	start.collides = true
	if start.at >= f.from && job.firstOverrun == 0 {
		job.firstOverrun = start.at
	}

	switch overlapPolicy(job.Job) {
	case "skip":
		start.skipReason = model.SkipOverlap
	case model.QueueWait:
		start.end = busyUntil // the caller adds the run's own duration
	}
}

// overlapPolicy returns the name of the policy, such as "allow" or "skip", that applies if j is due while it is still
// running.
func overlapPolicy(j *model.Job) string {
	if j.AllowOverlap {
		return "allow"
	}
	return cmp.Or(j.OverlapScope, j.OverlapAction, "skip")
}

// recordFirstStartTimes updates the job's forecast with one predicted run, and marks the job as due. The forecast keeps
// two times: when the job first runs, and when it can first trigger other jobs. The caller must pass the runs in
// chronological order.
func (j *jobForecast) recordFirstStartTimes(start *predictedRun) {
	j.isDue = true
	if j.firstStart == 0 && start.skipReason == 0 {
		j.firstStart = start.at
	}
	if j.firstTrigger == 0 && start.willRunOnAnyMachine() {
		j.firstTrigger = start.at
	}
}

// predictFrequentJobStart fills in the forecast for a job that runs very often. It predicts only when the job will
// first start, and whether the job's runs will overlap.
func (f *runForecaster) predictFrequentJobStart(
	job *jobForecast, schedule *cronexpr.Schedule, ticks []int64, windows []*model.Window,
) {
	job.frequent = true

	// Find the first scheduled time in the period. NextUnix excludes its argument, so begin just before the period.
	afterMillis := max(f.from-1, f.lookbackFrom)
	firstDueUnix, due := schedule.NextUnix(afterMillis / 1000)
	job.isDue = due && firstDueUnix*1000 < f.to
	if !job.isDue {
		return
	}

	// Find the first start that no maintenance window or pause of the job prevents.
	firstStartUnix, due := nextStartOutsideMaintenance(schedule, windows, firstDueUnix-1)
	if !due || firstStartUnix*1000 >= f.to {
		// Every start is blocked. Record the first one in job.blockedStarts.
		job.skipIfPausedOrInMaintenance(&predictedRun{at: firstDueUnix * 1000}, windows)
		return
	}
	job.firstStart = firstStartUnix * 1000

	// Set job.firstTrigger to the first start at which some machine is outside maintenance.
	startAtOrAfter := func(millis int64) int64 {
		if next, isDue := nextStartOutsideMaintenance(schedule, windows, (millis-1)/1000); isDue {
			return next * 1000
		}
		return 0
	}
	f.predictFirstRunnableStart(job, startAtOrAfter)
	if job.firstTrigger == 0 {
		return
	}

	// The job overruns if it takes longer than the gap between two scheduled times.
	for i := 1; i < len(ticks); i++ {
		if gap := ticks[i] - ticks[i-1]; gap < job.history.Expected.Milliseconds() {
			job.firstOverrun = job.firstTrigger + gap
			return
		}
	}
}

// predictDependentJobStarts predicts when the given job will be triggered by its predecessors. If all the predecessors
// run too often to list their runs, it calls predictFirstDependentStart instead and returns nil.
func (f *runForecaster) predictDependentJobStarts(
	job *jobForecast, windows []*model.Window,
) (starts []predictedRun) {
	var infrequent []*jobForecast // the predecessors whose starts are predicted one by one
	var frequentDoneAt int64      // when all frequent predecessors have run once
	for _, name := range job.Job.Predecessors() {
		predecessor := f.jobs[name]
		if predecessor == nil {
			return nil
		}
		f.predictJobStarts(predecessor)
		switch {
		case !predecessor.frequent:
			infrequent = append(infrequent, predecessor)
		case predecessor.firstTrigger == 0:
			return nil // the predecessor won't run, so it won't trigger job
		default:
			firstEnd := predecessor.firstTrigger + predecessor.history.Expected.Milliseconds()
			frequentDoneAt = max(frequentDoneAt, firstEnd)
		}
	}

	// If all predecessors are frequent, then so is job. frequentDoneAt is 0 if it has no predecessors.
	if len(infrequent) == 0 {
		if frequentDoneAt != 0 && frequentDoneAt < f.to {
			f.predictFirstDependentStart(job, frequentDoneAt, windows)
		}
		return nil
	}

	// Otherwise job starts each time that all infrequent predecessors have finished another run.
	after := f.summarizer.Now.UnixMilli()
	for len(starts) <= f.maxListedTicks {
		next, ok := f.nextTriggeredStart(infrequent, after)
		if !ok {
			break
		}
		starts = append(starts, next)
		after = next.at
	}
	return starts
}

// predictFirstDependentStart predicts only the first run of a job that other jobs trigger. It also sets job.frequent,
// which means that the job runs too often to list every run. firstDue is the time when the job is first triggered.
func (f *runForecaster) predictFirstDependentStart(job *jobForecast, firstDue int64, windows []*model.Window) {
	job.frequent = true
	job.isDue = true
	job.firstStart = firstTimeOutsideMaintenance(windows, firstDue, f.to)
	if job.firstStart == 0 {
		// Every start is blocked. Record the first one in job.blockedStarts.
		job.skipIfPausedOrInMaintenance(&predictedRun{at: firstDue}, windows)
	}

	// Set job.firstTrigger to the first start at which some machine is outside maintenance.
	startAtOrAfter := func(millis int64) int64 { return firstTimeOutsideMaintenance(windows, millis, f.to) }
	f.predictFirstRunnableStart(job, startAtOrAfter)
}

// nextTriggeredStart predicts when the given predecessor jobs will next trigger the job that depends on them. That
// happens once each predecessor has finished another run. Only runs that end after the given time (Unix milliseconds)
// count.
//
// ok is false if the job won't be triggered within the forecast period.
func (f *runForecaster) nextTriggeredStart(predecessors []*jobForecast, after int64) (next predictedRun, ok bool) {
	isNewRun := func(s predictedRun) bool { return s.willRunOnAnyMachine() && s.end > after }
	for _, predecessor := range predecessors {
		i := slices.IndexFunc(predecessor.starts, isNewRun)
		if i < 0 || predecessor.starts[i].end >= f.to {
			return predictedRun{}, false
		}
		if end := predecessor.starts[i].end; end > next.at {
			next = predictedRun{at: end, triggeredBy: predecessor}
		}
	}
	return next, true
}
