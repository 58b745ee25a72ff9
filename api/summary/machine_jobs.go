package summary

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/failure"
)

// MachineJob is a job that runs on one particular machine.
type MachineJob struct {
	Name, ScheduleText string // ScheduleText is the schedule in English
	// Next is the job's next start, or 0. IsSkipped is true if the machine will be in maintenance then.
	Next      api.Time
	IsSkipped bool
	IsPaused  bool
	// FailedRun is the run in which the job has failed on the machine, if it hasn't succeeded there since.
	FailedRun, Message string
}

// JobsOfMachine returns up to limit of the jobs that run on a machine: those that fail there, and then the others in
// the order of their next starts. It also counts all of both kinds.
func (s *Summarizer) JobsOfMachine(
	ctx context.Context, machine, group string, limit int,
) (jobs []MachineJob, failing, total int, err error) {
	all, err := s.jobsInGroup(ctx, group)
	machines := s.newMachineSet()
	machines.add(machine)
	failsHere := map[*jobWithHistory]bool{}
	all = slices.DeleteFunc(all, func(j *jobWithHistory) bool {
		if s.failsOn(&j.JobStatus, machine) {
			failsHere[j] = true
		}
		return !failsHere[j] && !machines.isUsedByJob(&j.JobStatus)
	})
	nextStarts := make(map[*jobWithHistory]api.Time, len(all))
	for _, j := range all {
		nextStarts[j] = s.nextStartOn(j, machine)
	}
	order := func(j *jobWithHistory) api.Time {
		if failsHere[j] {
			return 0
		}
		return cmp.Or(nextStarts[j], math.MaxInt64)
	}
	slices.SortStableFunc(all, func(a, b *jobWithHistory) int { return cmp.Compare(order(a), order(b)) })

	lastLines := s.newLastOutputLineReader(ctx)
	for _, j := range firstN(all, limit) {
		job := MachineJob{
			Name:         j.Job.Name,
			ScheduleText: describeTriggers(j.Job, scheduleOf(j.Job).Description(), !s.hasNoFutureScheduledTime(j)),
			Next:         nextStarts[j],
			IsSkipped:    nextStarts[j] != 0 && s.windows.forMachineAt(machine, int64(nextStarts[j])) != nil,
			IsPaused:     j.PausedAt(s.Now.UnixMilli()),
		}
		if failsHere[j] {
			job.FailedRun, job.Message = s.lastFailureOn(j.Job.Name, machine, lastLines)
		}
		jobs = append(jobs, job)
	}
	return jobs, len(failsHere), len(all), err
}

// nextStartOn returns the job's next scheduled time, or an earlier start that a user has planned for the machine.
func (s *Summarizer) nextStartOn(j *jobWithHistory, machine string) api.Time {
	for _, planned := range s.unskippedPlannedStarts(j.Job.Name) {
		if only := planned.Request.Machines; len(only) == 0 || slices.Contains(only, machine) {
			at := unixSecondsToAPITime(planned.Request.At)
			return min(at, cmp.Or(j.nextStart, at))
		}
	}
	return j.nextStart
}

// failsOn reports whether a job has failed on a machine, and not succeeded there since. A machine that a stopped run
// never reached is not to blame.
func (s *Summarizer) failsOn(j *model.JobStatus, machine string) bool {
	isListed := slices.Contains(j.FailsOn, machine)
	last := lastFailedRun(j)
	mayBeLeftOut := isListed && last != nil && last.Counts[model.NotStarted] > 0
	mayBeUnlisted := !isListed && last != nil && len(j.FailsOn) >= maxGroupNames
	if mayBeLeftOut || mayBeUnlisted {
		if t, found := s.View.FindTarget(last.Num, machine); found {
			return (isListed || last.CountsAsFailure(t.State)) && !failure.WasCanceledBeforeStart(&t)
		}
	}
	return isListed
}

func (s *Summarizer) lastFailureOn(job, machine string, lastLines *lastOutputLineReader) (run, message string) {
	query := RunQuery{Job: job, Machines: []string{machine}}
	s.View.FindRuns(query.newMatcher(s.View).filter, func(r *model.Run, _ *model.Target) bool {
		if t, found := s.View.FindTarget(r.Num, machine); found && t.State.IsUnsuccessful() {
			run, message = r.ID, lastLines.messageOf(&t)
		}
		return run == ""
	})
	return run, message
}

// FailingJobCounts returns how many jobs of a group fail on each machine. Each job names only its first machines.
func (s *Summarizer) FailingJobCounts(ctx context.Context, group string) (map[string]int, error) {
	jobs, err := s.jobsInGroup(ctx, group)
	counts := map[string]int{}
	for _, j := range jobs {
		for _, machine := range j.FailsOn {
			if s.failsOn(&j.JobStatus, machine) {
				counts[machine]++
			}
		}
	}
	return counts, err
}
