package summary

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

const (
	// maxJobStarts is the maximum number of entries in a job's recent history. An entry is either a run or a record of
	// skipped starts.
	maxJobStarts = 50
	// maxUpcoming limits the length of two lists in a job's details: the upcoming start times and the excluded days.
	maxUpcoming = 5
	// excludedDaysAhead is how many days ahead a job's schedule is searched for excluded days, such as holidays.
	excludedDaysAhead = 366
	// maxFailingMachines limits how many failing machines a job's details describe.
	maxFailingMachines = 10
)

// Job returns the details of the named job.
func (s *Summarizer) Job(ctx context.Context, name string) (api.JobDetail, error) {
	status, err := FindJob(s.View, name)
	if err != nil {
		return api.JobDetail{}, err
	}
	history, err := s.service.index.Job(ctx, name, s.View.Index())
	if err != nil {
		return api.JobDetail{}, err
	}
	usualDuration := history.Usual
	j := &jobWithHistory{JobStatus: status, history: history, nextStart: s.nextUnskippedStart(&status, usualDuration)}
	j.machineCount, j.nextMachineCount = s.lastAndNextMachineCount(&status)

	lastLines := s.newLastOutputLineReader(ctx)
	out := api.JobDetail{
		JobSummary: s.summarizeJob(j, lastLines),
		Starts:     s.jobStartHistory(j, lastLines),
		Upcoming:   s.upcomingStartTimes(j),
	}

	open := openFailuresOf(s.View, &status).onMachines()
	out.FailingMachines = s.summarizeFailingMachines(open, lastLines)
	out.FailingCount = len(open)

	// Replace the basic summary of the run in progress with a complete one.
	if out.Running != nil {
		out.Running = new(s.summarizeRun(j.LastRun, usualDuration))
	}
	out.Trend = s.jobDurationTrend(name)
	out.DaysOff = s.upcomingExcludedDays(&status.Job.Schedule)

	out.Job = s.FullJob(&status, j.nextStart)
	out.Definition = string(out.Job.Written)
	return out, nil
}

// jobStartHistory returns the job's latest runs and skipped starts, newest first.
func (s *Summarizer) jobStartHistory(j *jobWithHistory, lastLines *lastOutputLineReader) []api.JobStart {
	starts := []api.JobStart{}
	s.View.RunsOfJob(j.Job.Name, fromNewestRun, func(r *model.Run) bool {
		runSummary := s.summarizeRun(r, j.history.Usual)
		hasRunMessage := r.Text != "" // such as why the run ended without targets
		if runSummary.Failed > 0 || hasRunMessage {
			runSummary.First = lastLines.firstFailure(r)
		}
		starts = append(starts, api.JobStart{RunSummary: runSummary})
		return len(starts) < maxJobStarts
	})

	// Each series of skipped starts becomes one entry. LastSkips returns all series since the given time, and adds
	// older ones to reach the given count. With farFuture, only the count matters.
	for _, skip := range s.View.LastSkips(j.Job.Name, farFuture, maxJobStarts) {
		apiSkip := SkipOf(&skip)
		starts = append(starts, api.JobStart{
			Job: j.Job.Name, Group: j.Job.Group, State: stateSkipped, Started: unixSecondsToAPITime(skip.Last),
			Skip: &apiSkip,
		})
	}

	slices.SortStableFunc(starts, func(a, b api.JobStart) int { return cmp.Compare(b.Started, a.Started) })
	return firstN(starts, maxJobStarts)
}

// upcomingStartTimes returns the job's next scheduled times, except those that will be skipped.
func (s *Summarizer) upcomingStartTimes(j *jobWithHistory) []api.Time {
	next := []api.Time{}
	if j.nextStart == 0 {
		return next
	}
	schedule := scheduleOf(j.Job)
	windows := s.windows.forJob(j.Job.Name, j.Job.Group)
	atUnix := int64(j.nextStart) / 1000 // an api.Time is in milliseconds
	found := true
	for found && len(next) < maxUpcoming {
		next = append(next, unixSecondsToAPITime(atUnix))
		atUnix, found = nextStartOutsideMaintenance(schedule, windows, atUnix)
	}
	return next
}

// upcomingExcludedDays returns the next few days that schedule.Except excludes, such as holidays. It looks one year
// ahead.
func (s *Summarizer) upcomingExcludedDays(schedule *model.Schedule) (days []api.DayOff) {
	if schedule.Except == "" {
		return nil
	}
	zone, err := cronexpr.LoadLocation(schedule.Timezone)
	if err != nil {
		return nil
	}

	parsed := cronexpr.CompileCached(schedule)
	year, month, today := s.Now.In(zone).Date()
	for i := 0; i <= excludedDaysAhead && len(days) < maxUpcoming; i++ {
		noon := time.Date(year, month, today+i, 12, 0, 0, 0, zone)
		reason := parsed.SkipReason(noon) // empty if the day is not excluded
		day := cronexpr.SkippedDay{Day: noon.Format(time.DateOnly), Reason: reason}
		// Don't list the days that an "every" interval skips, because there would be too many.
		if reason != "" && !day.SkippedByRecurrence() {
			days = append(days, api.DayOff(day))
		}
	}
	return days
}

// summarizeFailingMachines describes the first few of the machines on which a job is failing. The longest streak comes
// first. Machines that never started the command come last.
func (s *Summarizer) summarizeFailingMachines(open openFailures, lastLines *lastOutputLineReader) []api.FailingMachine {
	open = slices.Clone(open)
	rank := func(f model.OpenFailure) int {
		if f.State == model.NotStarted {
			return f.Streak - math.MaxInt32
		}
		return f.Streak
	}
	slices.SortStableFunc(open, func(a, b model.OpenFailure) int { return cmp.Compare(rank(b), rank(a)) })

	out := []api.FailingMachine{}
	for _, f := range firstN(open, maxFailingMachines) {
		machine := api.FailingMachine{
			Machine: f.Machine, State: f.State.String(), InARow: f.Streak, RunsExamined: f.Streak + 1,
		}
		if t, ok := s.View.FindTarget(f.Run, f.Machine); ok {
			machine.State = t.State.String()
			machine.Line = lastLines.messageOf(&t)
		}
		out = append(out, machine)
	}
	return out
}
