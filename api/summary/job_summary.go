package summary

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// maxRecentStarts is how many of a job's latest starts its summary lists.
const maxRecentStarts = 20

// maxBriefDescriptionBytes limits the length of a job's description in lists.
const maxBriefDescriptionBytes = 200

// stateSkipped is the state that is shown when a job was due but did not run.
const stateSkipped = "skipped"

// summarizeJob returns the job's summary, for use in lists of jobs. If the job's last run failed and lastLines is not
// nil, the summary also describes that run's first failure.
func (s *Summarizer) summarizeJob(j *jobWithHistory, lastLines *lastOutputLineReader) api.JobSummary {
	scheduleHasEnded := j.nextStart == 0 && s.hasNoFutureScheduledTime(j)
	scheduleText := scheduleOf(j.Job).Description()
	out := api.JobSummary{
		Name:          j.Job.Name,
		Group:         j.Job.Group,
		Description:   abbreviateDescription(j.Job),
		InARow:        streakLengthOf(j),
		UsualMillis:   j.history.Usual.Milliseconds(),
		Next:          j.nextStart,
		ScheduleWords: describeTriggers(j.Job, scheduleText, !scheduleHasEnded),
		Timezone:      cmp.Or(j.Job.Schedule.Timezone, "UTC"),
		Expr:          cronexpr.FieldsOf(&j.Job.Schedule).Expr(),
		Targets:       j.machineCount,
		Recent:        recentStarts(j.history.Recent, s.latestSkipRecords(j.Job.Name, maxRecentStarts)),
	}

	// StatusRun is the finished run that represents the job's status. LastRun is the newest run, finished or not.
	if r := j.StatusRun; r != nil {
		last := summarizeRunOfJob(r, j.Job, j.history.Usual)
		if lastLines != nil && r.FailsJob() {
			last.First = lastLines.firstFailure(r)
		}
		out.State = last.State
		out.Last = &last
	} else if j.LastRun != nil && j.LastRun.State.Final() { // the job's first run is waiting for its retry
		out.State = j.LastRun.State.String()
	}
	if r := newestUnfinishedRun(s.View, &j.JobStatus); r != nil {
		out.Running = new(basicRunSummary(r, j.history.Usual))
	}

	context := s.ContextOf(&j.JobStatus, j.nextStart)
	out.Failing = j.IsFailing()
	out.FailsOn = failingMachineNames(&j.JobStatus)
	out.Problems = context.Problems
	out.HoldsBack = context.HoldsBack
	out.HeldBackBy = context.HeldBackBy
	out.FailuresEnded = haveFailuresEnded(&j.JobStatus)
	out.Known = KnownFailureOf(j.JobStatus.Known)
	out.NextPlanned = context.NextPlanned
	out.Maintenance = context.Maintenance
	if j.PausedAt(s.Now.UnixMilli()) {
		out.Paused = windowToAPIOrNil(j.JobStatus.Paused, s.Now)
	}
	return out
}

// newestUnfinishedRun returns the job's newest run that is in progress, or nil. Newer runs may have finished.
func newestUnfinishedRun(v View, j *model.JobStatus) (newest *model.Run) {
	if j.LastRun != nil && !j.LastRun.State.Final() {
		return j.LastRun
	}
	if j.ActiveRuns > 0 {
		for r := range v.UnfinishedRuns {
			if r.Job == j.Job.Name && (newest == nil || r.Num > newest.Num) {
				newest = r
			}
		}
	}
	return newest
}

// streakLengthOf returns the length of the job's current streak of failures or successes.
func streakLengthOf(j *jobWithHistory) int {
	streakInHistory := j.history.Streak // consecutive runs that all failed, or all did not
	failuresInStatus := j.FailureStreak // consecutive failed runs and missed starts
	if !j.HasFailed() || failuresInStatus <= 0 {
		return streakInHistory
	}

	// A success on other machines ends the streak in the history, although the job is still failing. So use the count
	// in the status.
	streak := min(failuresInStatus, index.MaxStreak)

	// That count restarts after a restore, so a streak of failures in the history may be longer.
	recent := j.history.Recent
	newestRunFailed := len(recent) > 0 && recent[len(recent)-1].Failed
	if newestRunFailed {
		streak = max(streak, streakInHistory)
	}
	return streak
}

// latestSkipRecords returns the job's latest skip records, oldest first. It tries to return at least n.
//
// Skips due to shadow mode are omitted. In that mode, another scheduler runs the job.
func (s *Summarizer) latestSkipRecords(job string, n int) []model.Skip {
	// The time farFuture selects records by count alone. Ask for twice as many, because up to every second record can
	// be from shadow mode.
	return s.recentSkippedStarts(job, farFuture, 2*n)
}

// recentStarts merges a job's runs and its skipped starts into one list, oldest first. It keeps only the newest
// maxRecentStarts entries.
func recentStarts(runs []index.RecentRun, skips []model.Skip) []api.Start {
	starts := make([]api.Start, 0, maxRecentStarts)
	for _, r := range runs {
		starts = append(starts, api.Start{
			At: api.Time(r.AtMillis), State: r.State.String(), Class: r.Class.String(), Run: r.ID,
			Millis:    r.DurationMillis,
			DidNotRun: r.Class.DidNotRun(),
		})
	}

	// Each skip record is a series of Count skipped starts, from First to Last. Begin with the newest record.
	for _, skip := range slices.Backward(skips) {
		isOlderThanAllRuns := len(runs) > 0 && unixSecondsToAPITime(skip.Last) < api.Time(runs[0].AtMillis)
		if isOlderThanAllRuns && len(starts) >= maxRecentStarts {
			break
		}
		oldestNeeded := skip.Count - min(skip.Count, maxRecentStarts)
		for i := oldestNeeded; i < skip.Count; i++ {
			due := estimateSkippedStartTime(&skip, i)
			skipped := api.Start{At: unixSecondsToAPITime(due), State: stateSkipped, Class: api.ClassSkipped}
			starts = append(starts, skipped)
		}
	}

	slices.SortStableFunc(starts, func(a, b api.Start) int { return cmp.Compare(a.At, b.At) })
	excess := max(len(starts)-maxRecentStarts, 0)
	return starts[excess:]
}

// estimateSkippedStartTime estimates when one of several consecutive skipped starts was due, in Unix seconds. i is the
// zero-based index of that start.
func estimateSkippedStartTime(skip *model.Skip, i uint64) int64 {
	if skip.Count < 2 {
		return skip.Last
	}
	// Only the first and last times are recorded, so assume that the starts are evenly spaced.
	return skip.First + int64(float64(skip.Last-skip.First)*float64(i)/float64(skip.Count-1))
}

// abbreviateDescription returns the first line of the job's description, for use in lists.
func abbreviateDescription(job *model.Job) string {
	line, _, _ := strings.Cut(job.Description, "\n")
	return plain.SingleLine(line, maxBriefDescriptionBytes)
}

// summarizeRunOfJob returns the summary of the run r, given its job's definition. If the job picks only some of its
// machines for each run (number_of_targets), the run is marked as partial.
func summarizeRunOfJob(r *model.Run, job *model.Job, usualDuration time.Duration) api.RunSummary {
	summary := basicRunSummary(r, usualDuration)
	summary.Partial = summary.Partial || job.NumberOfTargets > 0
	return summary
}

// unknownUsualDuration is a placeholder for callers that don't know or don't need a job's usual duration.
const unknownUsualDuration time.Duration = 0

// basicRunSummary returns the parts of a run's summary that can be computed from the run alone. usualDuration is how
// long the job normally takes, or 0 if unknown.
func basicRunSummary(r *model.Run, usualDuration time.Duration) api.RunSummary {
	// Counted is the number of machines that have finished and were not skipped.
	unsuccessful := r.Counts.Counted() - int(r.Counts[model.OK])
	ignored := countIgnoredUnreachable(r)
	return api.RunSummary{
		ID:          r.ID,
		Job:         r.Job,
		Group:       r.Group,
		State:       r.State.String(),
		Class:       classOf(r),
		Started:     dueTimeOf(r),
		Ended:       api.Time(r.EndedMillis),
		Rebooting:   len(rebootingMachinesOf(r)),
		Cause:       r.Cause,
		Actor:       r.Actor,
		Note:        r.Note,
		Machines:    r.Counts.Total(),
		Finished:    r.Counts.Total() - r.Counts.Unfinished(),
		Failed:      unsuccessful - ignored,
		NotStarted:  int(r.Counts[model.NotStarted]),
		Killed:      int(r.Counts[model.Killed]),
		Ignored:     ignored,
		Skipped:     r.Counts.Skipped(),
		DidNotRun:   r.Class().DidNotRun(),
		UsualMillis: usualDuration.Milliseconds(),
		Retry:       attemptToAPI(r),
		Partial:     isRunOnMachineSubset(r),
	}
}

// dueTimeOf returns a run's scheduled time. A manual run has none, so it counts from its creation.
func dueTimeOf(r *model.Run) api.Time {
	return cmp.Or(unixSecondsToAPITime(r.Tick), api.Time(r.ClaimedMillis))
}
