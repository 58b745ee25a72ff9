package summary

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// JobContext holds what the API says about a job that its status alone doesn't determine.
type JobContext struct {
	Next, NextPlanned api.Time
	Maintenance       *api.Window
	Problems          []api.JobProblem
	HoldsBack         []string
	HeldBackBy        string
}

// ContextOf returns the context of a job. The caller supplies the time of the job's next start.
func (s *Summarizer) ContextOf(status *model.JobStatus, nextStart api.Time) JobContext {
	maintenance := s.windows.activeForJob(status.Job.Name, status.Job.Group)
	return JobContext{
		Next:        nextStart,
		NextPlanned: s.NextPlannedStart(status.Job.Name),
		Maintenance: windowToAPIOrNil(maintenance, s.Now),
		Problems:    OpenProblems(s.View, status),
		HoldsBack:   s.findHeldBackJobs(status),
		HeldBackBy:  s.findFailingPredecessor(status),
	}
}

// ListedJob returns a job as lists of jobs show it. The result depends only on the arguments and the time.
func (s *Summarizer) ListedJob(status *model.JobStatus, context *JobContext) api.Job {
	out := JobOf(status, s.Now, context.Next)
	out.NextPlanned = context.NextPlanned
	out.Maintenance = context.Maintenance
	out.Problems = context.Problems
	out.HoldsBack = context.HoldsBack
	out.HeldBackBy = context.HeldBackBy
	out.FailsElsewhere = MachinesWithOlderFailures(s.View, status)
	return out
}

// FullJob is like ListedJob, but adds the job's pending starts, and how and where it is written.
func (s *Summarizer) FullJob(status *model.JobStatus, nextStart api.Time) api.Job {
	out := s.ListedJob(status, new(s.ContextOf(status, nextStart)))
	s.AddPendingStarts(&out)
	out.Chain = s.ChainOf(out.Name)
	out.Written = status.Job.AsWritten // the user's YAML, converted to JSON
	if job := status.Job; job.Function == "" && job.Shell == "" {
		out.RunsWith = script.RunnerOf(job.Command, job.Env).String()
	}
	out.Source = s.service.Node.JobSource(status.Job.Name, status.Digest)
	return out
}

// JobOf converts a job's status to its API form, without its [JobContext].
func JobOf(status *model.JobStatus, now time.Time, nextStart api.Time) api.Job {
	job := status.Job
	out := api.Job{
		Name:        job.Name,
		Group:       job.Group,
		Description: job.Description,
		Schedule: api.Schedule{
			Expr:     cronexpr.FieldsOf(&job.Schedule).Expr(),
			Entries:  cronexpr.EntriesOf(&job.Schedule),
			Written:  job.Schedule.AsWritten,
			Timezone: cmp.Or(job.Schedule.Timezone, "UTC"),
			DayMatch: formatCronDayOperator(job.Schedule.MatchEitherDay),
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
		Unreachable:           formatUnreachableTolerance(job.MaxUnreachable),
		Success:               formatPercentOrEmpty(job.MinSuccess),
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
		Overlap:               cmp.Or(job.OverlapScope, job.OverlapAction), // both come from the job's "overlap" key
		Splay:                 job.Splay.Seconds(),
		StopAfter:             job.StopAfterFailures.String(),
		Reboot:                rebootToAPI(job.Reboot),
		OutputLimit:           job.OutputLimit,
		UseWrapper:            job.UseWrapper,
		StartMode:             job.StartMode,
		Shell:                 job.Shell,
		Notify:                job.Notify,
		NotifyOutput:          job.NotifyOutput,
		NotifyAfter:           job.NotifyAfter,
		FinishWithin:          job.FinishWithin.Seconds(),
		HeartbeatURL:          job.HeartbeatURL,
		Active:                status.ActiveRuns,
		LastRun:               runToAPIOrNil(status.LastRun),
		DecidingRun:           runToAPIOrNil(lastFinishedRunToReport(status)),
		Failing:               status.IsFailing(),
		AwaitsRetry:           status.AwaitsRetry,
		FailsOn:               failingMachineNames(status),
		FailuresEnded:         haveFailuresEnded(status),
		Known:                 KnownFailureOf(status.Known),
		Skipped:               status.Skipped,
		SkippedRuns:           status.SkippedRuns,
		LastChange:            jobChangeToAPI(status.LastChange),
		Digest:                status.Digest.String(),
		Revision:              status.Revision,
		Paused:                windowToAPIOrNil(status.Paused, now),
		AfterMissing:          status.PendingPredecessors,
	}

	schedule := scheduleOf(job)
	_, hasFutureTicks := schedule.Next(now)
	out.Schedule.Except = schedule.ExcludedDateNames()
	out.Schedule.Words = describeTriggers(job, schedule.Description(), hasFutureTicks)
	out.NeverDue = !hasFutureTicks
	out.Next = nextStart
	return out
}

// lastFinishedRunToReport returns the run that the API shows as the job's last finished run, or nil if there is none.
func lastFinishedRunToReport(status *model.JobStatus) *model.Run {
	newest := status.LastRun
	if newest == nil {
		return status.StatusRun
	}

	// While the job is failing, StatusRun is its newest failed run, which may be older than LastRun. Users should still
	// see that the newest run was killed or found no machines, unless it was meant for only some of the job's machines.
	wasForAllMachines := len(newest.Machines) == 0
	if wasForAllMachines && (newest.State == model.RunKilled || newest.State == model.RunNoTargets) {
		return newest
	}
	return status.StatusRun
}

// failingMachineNames returns the machines on which a job has failed and not succeeded since.
func failingMachineNames(j *model.JobStatus) (machines []string) {
	for _, name := range j.FailsOn {
		if name != "" { // an empty name stands for a failure of the job as a whole
			machines = append(machines, name)
		}
	}
	return machines
}

// MachinesWithOlderFailures returns the machines on which the job failed in an earlier run and has not recovered.
// Machines that also failed in the last finished run are left out. See [api.Job.FailsElsewhere].
func MachinesWithOlderFailures(v View, j *model.JobStatus) []string {
	last := cmp.Or(unfinishedFailedRun(v, j), lastFinishedRunToReport(j))
	if last == nil {
		return nil
	}
	return machinesFailingFromOtherRuns(v, j, last.Num)
}

// machinesFailingFromOtherRuns lists the machines where the job is currently failing. It leaves out the machines that
// failed or were killed in the run with the given number.
func machinesFailingFromOtherRuns(v View, j *model.JobStatus, run uint64) []string {
	names := failingMachineNames(j)
	if len(names) == 0 {
		return nil
	}
	failedInRun := map[string]bool{}
	v.FindMachinesByState(run, model.TargetState.IsUnsuccessful, func(machine string) { failedInRun[machine] = true })
	return slices.DeleteFunc(names, func(name string) bool { return failedInRun[name] })
}

// describeTriggers describes in English when a job starts: on its schedule, after other jobs, or both. scheduleText is
// the English description of the schedule alone.
func describeTriggers(j *model.Job, scheduleText string, hasFutureTicks bool) string {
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

func formatBatchSize(b model.Batch) string {
	switch {
	case b.Size == 0:
		return ""
	case b.Percent:
		return strconv.Itoa(b.Size) + "%"
	default:
		return strconv.Itoa(b.Size)
	}
}

func formatUnreachableTolerance(s model.Share) string {
	if s == model.FullShare {
		return "ignore"
	}
	return formatPercentOrEmpty(s)
}

func formatPercentOrEmpty(s model.Share) string {
	if s == 0 {
		return ""
	}
	return s.String()
}

// KnownFailureOf converts a known failure to its API form. It returns nil if k is nil.
func KnownFailureOf(k *model.KnownFailure) *api.Known {
	if k == nil {
		return nil
	}
	return &api.Known{By: k.Actor, Remark: k.Remark, Since: api.Time(k.Millis), Until: api.Time(k.UntilMillis)}
}

func formatCronDayOperator(matchAny bool) string {
	if matchAny {
		return "or"
	}
	return "and"
}

func retryToAPI(r model.Retry) *api.JobRetry {
	if r.Times == 0 {
		return nil
	}
	return &api.JobRetry{Times: r.Times, Delay: r.Delay.Seconds(), Lost: r.IncludesLost}
}
