package summary

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
	"github.com/syscollective/saltpeter/internal/plain"
)

func retryToAPI(r saltpeter.Retry) *api.JobRetry {
	if r.Times == 0 {
		return nil
	}
	return &api.JobRetry{Times: r.Times, Delay: r.Delay.Seconds(), Lost: r.Lost}
}

// JobOf converts a job's status to its API form. The caller supplies the time of the job's next start.
func JobOf(status *saltpeter.JobStatus, now time.Time, nextStart api.Time) api.Job {
	job := status.Job
	out := api.Job{
		Name:        job.Name,
		Group:       job.Group,
		Description: job.Description,
		Schedule: api.Schedule{
			Expr:     formatSchedule(&job.Schedule),
			Written:  job.Schedule.Written,
			Timezone: cmp.Or(job.Schedule.Timezone, "UTC"),
			DayMatch: formatCronDayOperator(job.Schedule.MatchAny),
			Every:    job.Schedule.Every,
		},
		Command:               job.Command,
		Function:              job.Function,
		User:                  job.User,
		Cwd:                   job.Cwd,
		Env:                   job.Env,
		Targets:               job.Targets,
		TargetType:            job.TargetType,
		NumberOfTargets:       job.NumberOfTargets,
		Batch:                 formatBatchSize(job.Batch),
		Unreachable:           formatUnreachableTolerance(job.Unreachable),
		Success:               formatPercentOrEmpty(job.Success),
		After:                 job.After,
		AfterAll:              job.AfterAll,
		AfterFailure:          job.AfterFailure,
		Parameters:            job.Parameters,
		ParameterDescriptions: job.ParameterDescriptions,
		Secrets:               job.Secrets,
		Limits:                job.Limits,
		Uses:                  job.Uses,
		StartWithin:           job.StartWithin.Seconds(),
		Retry:                 retryToAPI(job.Retry),
		CatchUp:               job.CatchUp.Seconds(),
		Timeout:               job.Timeout.Seconds(),
		SoftTimeout:           job.SoftTimeout.Seconds(),
		KillGrace:             job.KillGrace.Seconds(),
		MisfireGrace:          job.MisfireGrace.Seconds(),
		AllowOverlap:          job.AllowOverlap,
		Overlap:               cmp.Or(job.Overlap, job.Queue),
		Splay:                 job.Splay.Seconds(),
		StopAfter:             job.StopAfter.String(),
		OutputLimit:           job.OutputLimit,
		UseWrapper:            job.UseWrapper,
		Start:                 job.Start,
		Shell:                 job.Shell,
		Notify:                job.Notify,
		NotifyOutput:          job.NotifyOutput,
		NotifyAfter:           job.NotifyAfter,
		FinishWithin:          job.FinishWithin.Seconds(),
		HeartbeatURL:          job.HeartbeatURL,
		Active:                status.Active,
		LastRun:               runToAPIOrNil(status.LastRun),
		LastEnd:               runToAPIOrNil(lastFinishedRunToReport(status)),
		FailsOn:               failingMachineNames(status),
		Known:                 KnownFailureOf(status.Known),
		Skipped:               status.Skipped,
		Digest:                status.Digest.String(),
		Revision:              status.Revision,
		Paused:                windowToAPIOrNil(status.Paused, now),
		AfterMissing:          status.AfterMissing,
	}
	schedule := cronexpr.CompileCached(&job.Schedule)
	_, due := schedule.Next(now)
	out.Schedule.Except = schedule.ExcludedDateNames()
	out.Schedule.Words = describeTriggers(job, schedule.Description(), due)
	out.Never = !due
	out.Next = nextStart
	return out
}

// lastFinishedRunToReport chooses which finished run the API shows for a job. Normally it returns status.LastEnd. If
// the newest run was killed or found no machines, it returns that run instead. This exception applies only to runs
// meant for all of the job's machines.
func lastFinishedRunToReport(status *saltpeter.JobStatus) *saltpeter.Run {
	last := status.LastRun
	if last == nil || len(last.Machines) > 0 {
		return status.LastEnd
	}
	if last.State == saltpeter.RunKilled || last.State == saltpeter.RunNoTargets {
		return last
	}
	return status.LastEnd
}

// failingMachineNames returns the machines on which a job has failed and not succeeded since. It omits the empty name,
// which represents a failure of the job as a whole.
func failingMachineNames(j *saltpeter.JobStatus) (machines []string) {
	for _, name := range j.FailsOn {
		if name != "" {
			machines = append(machines, name)
		}
	}
	return machines
}

// MachinesWithOlderFailures returns the machines on which the job is still failing because of earlier runs. It omits
// the machines that failed in the job's last finished run. See [api.Job.FailsElsewhere].
func MachinesWithOlderFailures(v View, j *saltpeter.JobStatus) []string {
	last := lastFinishedRunToReport(j)
	if last == nil {
		return nil
	}
	return machinesFailingFromOtherRuns(v, j, last.Num)
}

// machinesFailingFromOtherRuns returns the machines on which a job is failing, except those that failed in the given
// run.
func machinesFailingFromOtherRuns(v View, j *saltpeter.JobStatus, run uint64) []string {
	names := failingMachineNames(j)
	if len(names) == 0 {
		return nil
	}
	failedInRun := map[string]bool{}
	v.FindOutcomes(run, index.IsFailure, func(machine string) { failedInRun[machine] = true })
	return slices.DeleteFunc(names, func(name string) bool { return failedInRun[name] })
}

// describeTriggers describes in English when a job starts: on its schedule, after other jobs, or both. scheduleText is
// the English description of the schedule alone.
func describeTriggers(j *saltpeter.Job, scheduleText string, hasFutureTicks bool) string {
	var parts []string
	if hasFutureTicks {
		parts = append(parts, scheduleText)
	}
	if predecessors := j.Predecessors(); len(predecessors) > 0 {
		parts = append(parts, "after "+strings.Join(predecessors, " and "))
	}
	if j.AfterFailure != "" {
		parts = append(parts, "after a failure of "+j.AfterFailure)
	}
	return cmp.Or(strings.Join(parts, ", and "), scheduleText)
}

func formatBatchSize(b saltpeter.Batch) string {
	switch {
	case b.Size == 0:
		return ""
	case b.Percent:
		return strconv.Itoa(b.Size) + "%"
	default:
		return strconv.Itoa(b.Size)
	}
}

func formatUnreachableTolerance(s saltpeter.Share) string {
	if s == saltpeter.FullShare {
		return "ignore"
	}
	return formatPercentOrEmpty(s)
}

func formatPercentOrEmpty(s saltpeter.Share) string {
	if s == 0 {
		return ""
	}
	return s.String()
}

// KnownFailureOf converts a known failure to its API form. It returns nil if k is nil.
func KnownFailureOf(k *saltpeter.KnownFailure) *api.Known {
	if k == nil {
		return nil
	}
	return &api.Known{By: k.Actor, Remark: k.Remark, Since: api.Time(k.Millis)}
}

func formatSchedule(s *saltpeter.Schedule) string {
	return s.Sec + " " + s.Min + " " + s.Hour + " " + s.Dom + " " + s.Mon + " " + s.Dow + " " + s.Year
}

func formatCronDayOperator(matchAny bool) string {
	if matchAny {
		return "or"
	}
	return "and"
}

// maxRecentStarts is the number of recent starts in a job's summary.
const maxRecentStarts = 20

// stateSkipped is reported in place of a run state for a skipped start.
const stateSkipped = "skipped"

// basicRunSummary returns the parts of a run's summary that can be computed from the run alone. usualDuration is how
// long the job normally takes, or 0 if unknown.
func basicRunSummary(r *saltpeter.Run, usualDuration time.Duration) api.RunSummary {
	return api.RunSummary{
		ID:          r.ID,
		Job:         r.Job,
		Group:       r.Group,
		State:       r.State.String(),
		Started:     cmp.Or(unixSecondsToAPITime(r.Tick), api.Time(r.ClaimedMillis)),
		Ended:       api.Time(r.EndedMillis),
		Cause:       r.Cause,
		Actor:       r.Actor,
		Note:        r.Note,
		Machines:    r.Counts.Total(),
		Finished:    r.Counts.Total() - r.Counts.Unfinished(),
		Failed:      r.Counts.Counted() - int(r.Counts[saltpeter.OK]) - countIgnoredUnreachable(r),
		NotStarted:  int(r.Counts[saltpeter.NotStarted]),
		Killed:      int(r.Counts[saltpeter.Killed]),
		Ignored:     countIgnoredUnreachable(r),
		Skipped:     r.Counts.Skipped(),
		DidNotRun:   r.Class().DidNotRun(),
		UsualMillis: usualDuration.Milliseconds(),
		Retry:       attemptToAPI(r.Attempt),
		Partial:     isRunOnMachineSubset(r),
	}
}

// summarizeRunOfJob returns a summary of r, a run of job. The run is marked as partial if the job uses only some of its
// machines each time (number_of_targets).
func summarizeRunOfJob(r *saltpeter.Run, job *saltpeter.Job, usualDuration time.Duration) api.RunSummary {
	summary := basicRunSummary(r, usualDuration)
	summary.Partial = summary.Partial || job.NumberOfTargets > 0
	return summary
}

// summarizeJob returns the summary of j. If lastLines is not nil, the summary includes the first failure of the last
// run.
func (s *Summarizer) summarizeJob(j *jobWithHistory, lastLines *lastOutputLineReader) api.JobSummary {
	isDue := j.nextStart != 0 || !s.hasNoFutureScheduledTime(j)
	out := api.JobSummary{
		Name:        j.Job.Name,
		Group:       j.Job.Group,
		Description: abbreviateDescription(j.Job),
		InARow:      j.history.InARow,
		UsualMillis: j.history.Usual.Milliseconds(),
		Next:        j.nextStart,
		Words:       describeTriggers(j.Job, cronexpr.CompileCached(&j.Job.Schedule).Description(), isDue),
		Timezone:    cmp.Or(j.Job.Schedule.Timezone, "UTC"),
		Expr:        formatSchedule(&j.Job.Schedule),
		Targets:     j.machineCount,
		Recent:      recentStarts(j.history.Recent, s.recentSkippedStarts(j.Job.Name, farFuture, 2*maxRecentStarts)),
	}
	if r := j.LastEnd; r != nil {
		last := summarizeRunOfJob(r, j.Job, j.history.Usual)
		if lastLines != nil && index.IsJobFailure(r) {
			last.First = lastLines.firstFailure(r)
		}
		out.State = last.State
		out.Last = &last
	} else if j.LastRun != nil && j.LastRun.State.Final() { // the first run is waiting for its retry
		out.State = j.LastRun.State.String()
	}
	out.FailsOn = failingMachineNames(&j.JobStatus)
	// Runs on other machines don't end the failure streak, so use the job's own count.
	if isFailing(&j.JobStatus) && j.Failures > 0 {
		out.InARow = min(j.Failures, index.MaxInARow)
		// The Failures count restarts after a restore, so the streak in the history may be longer.
		if n := len(j.history.Recent); n > 0 && j.history.Recent[n-1].Failed {
			out.InARow = max(out.InARow, j.history.InARow)
		}
	}
	if r := j.LastRun; r != nil && !r.State.Final() {
		out.Running = new(basicRunSummary(r, j.history.Usual))
	}
	out.NextPlanned = s.NextPlannedStart(j.Job.Name)
	out.Known = KnownFailureOf(j.JobStatus.Known)
	maintenance, pause := s.windows.activeForJob(j.Job.Name, j.Job.Group)
	out.Maintenance = windowToAPIOrNil(maintenance, s.Now)
	out.Paused = windowToAPIOrNil(pause, s.Now)
	return out
}

// maxBriefDescriptionBytes limits the length of a job's description in lists.
const maxBriefDescriptionBytes = 200

// abbreviateDescription returns the first line of the job's description, for use in lists.
func abbreviateDescription(job *saltpeter.Job) string {
	line, _, _ := strings.Cut(job.Description, "\n")
	return plain.SingleLine(line, maxBriefDescriptionBytes)
}

func windowToAPIOrNil(w *saltpeter.Window, now time.Time) *api.Window {
	if w == nil {
		return nil
	}
	return new(WindowOf(w, now))
}

// recentStarts merges runs and skips into one list of the latest maxRecentStarts starts, oldest first.
func recentStarts(runs []index.RecentRun, skips []saltpeter.Skip) []api.Start {
	starts := make([]api.Start, 0, maxRecentStarts)
	for _, r := range runs {
		starts = append(starts, api.Start{
			At: api.Time(r.At), State: r.State.String(), Run: r.ID, Millis: r.Took, DidNotRun: r.Class.DidNotRun(),
		})
	}
	for _, skip := range slices.Backward(skips) {
		if len(runs) > 0 && len(starts) >= maxRecentStarts && unixSecondsToAPITime(skip.Last) < starts[0].At {
			break
		}
		for i := range min(skip.Count, maxRecentStarts) {
			starts = append(starts, api.Start{
				At: unixSecondsToAPITime(estimateSkippedStartTime(&skip, skip.Count-1-i)), State: stateSkipped,
			})
		}
	}
	slices.SortStableFunc(starts, func(a, b api.Start) int { return cmp.Compare(a.At, b.At) })
	return starts[max(0, len(starts)-maxRecentStarts):]
}

// estimateSkippedStartTime estimates when the i-th of several consecutive skipped starts was due, in Unix seconds. It
// assumes even spacing, because only the first and last times are recorded.
func estimateSkippedStartTime(skip *saltpeter.Skip, i uint64) int64 {
	if skip.Count < 2 {
		return skip.Last
	}
	return skip.First + int64(float64(skip.Last-skip.First)*float64(i)/float64(skip.Count-1))
}
