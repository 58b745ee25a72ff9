package summary

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// JobFilter selects jobs. An empty field matches all jobs.
type JobFilter struct {
	// Query is a list of words. Each word must occur in the job's name, group, description, schedule, command or
	// targets, or name one of the job's machines.
	Query string
	State string // one of JobStates
	Group string
}

// JobStates lists the valid values of [JobFilter.State]. The state "hand" selects jobs that only start manually.
var JobStates = []string{"failing", "running", "paused", "skipped", "hand", "slower"}

// Jobs returns up to limit jobs that match the filter, sorted by group and name. For the next page, call it again with
// the result's NextCursor. If limit is 0, the result has only the counts.
func (s *Summarizer) Jobs(ctx context.Context, filter JobFilter, cursor string, limit int) (api.JobList, error) {
	out := api.JobList{Jobs: []api.JobSummary{}, Total: s.View.JobCount(), Counts: map[string]int{}}
	all, err := s.allJobs(ctx)
	if err != nil {
		return out, err
	}
	matchesQuery := s.newJobMatcher(ctx, filter.Query)
	slowdowns := s.findSlowerJobs(all.byName)
	jobs := slices.DeleteFunc(slices.Clone(all.byGroup), func(j *jobWithHistory) bool {
		if (filter.Group != "" && j.Job.Group != filter.Group) || !matchesQuery(j) {
			return true
		}
		out.Counts["all"]++
		states := s.jobStateLabels(j)
		if slowdowns[j.Job.Name].slowerThan != "" {
			states = append(states, "slower")
		}
		for _, state := range states {
			out.Counts[state]++
		}
		return filter.State != "" && !slices.Contains(states, filter.State)
	})
	if limit == 0 {
		return out, nil
	}
	for _, j := range jobs {
		if j.sortKey <= cursor {
			continue
		}
		if len(out.Jobs) == limit {
			last := out.Jobs[limit-1]
			out.NextCursor = last.Group + "\n" + last.Name
			break
		}
		job := s.summarizeJob(j, nil)
		job.SlowerThan = slowdowns[job.Name].slowerThan
		out.Jobs = append(out.Jobs, job)
	}
	return out, nil
}

// jobStateLabels returns the states that apply to the job, such as "failing" or "paused". Users can filter the job list
// by these states; see [JobStates].
func (s *Summarizer) jobStateLabels(j *jobWithHistory) (states []string) {
	_, pause := s.windows.activeForJob(j.Job.Name, j.Job.Group)
	for state, applies := range map[string]bool{
		"failing": isFailing(&j.JobStatus),
		"running": j.LastRun != nil && !j.LastRun.State.Final(),
		"paused":  pause != nil,
		"skipped": s.lastStartWasSkipped(j),
		"hand":    s.hasNoFutureScheduledTime(j) && len(j.Job.Predecessors()) == 0 && j.Job.AfterFailure == "",
	} {
		if applies {
			states = append(states, state)
		}
	}
	return states
}

// lastStartWasSkipped reports whether the job's most recent start was skipped, and was due within the last day.
func (s *Summarizer) lastStartWasSkipped(j *jobWithHistory) bool {
	if j.Skipped == 0 {
		return false
	}
	// Fetch two skip records. recentSkippedStarts drops the records of shadow mode, and at most one of two consecutive
	// records can be of that kind.
	skips := s.recentSkippedStarts(j.Job.Name, farFuture, 2)
	if len(skips) == 0 {
		return false
	}
	last := skips[len(skips)-1].Last
	return last >= s.Now.Add(-recentPeriod).Unix() && (j.LastRun == nil || last*1000 > j.LastRun.ClaimedMillis)
}

// hasNoFutureScheduledTime reports whether the job's schedule will never be due again.
func (s *Summarizer) hasNoFutureScheduledTime(j *jobWithHistory) bool {
	_, due := cronexpr.CompileCached(&j.Job.Schedule).NextUnix(s.Now.Unix())
	return !due
}

// Limits on the details that are reported about one job.
const (
	maxJobStarts       = 50
	maxUpcoming        = 5
	maxFailingMachines = 10
	maxStreakRuns      = 10 // recent runs that are checked for a machine's failure streak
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
	j := &jobWithHistory{JobStatus: status, history: history, nextStart: s.nextStartOf(&status, history.Usual)}
	j.machineCount, j.nextMachineCount = s.lastAndNextMachineCount(&status)
	lastLines := s.newLastOutputLineReader(ctx)
	out := api.JobDetail{
		JobSummary: s.summarizeJob(j, lastLines),
		Starts:     s.jobStartHistory(j, lastLines),
		Upcoming:   s.upcomingStartTimes(j),
	}
	out.FailingMachines = s.summarizeFailingMachines(j, lastLines)
	if len(out.FailingMachines) > 0 {
		out.FailingCount = max(len(out.FailsOn), len(out.FailingMachines))
		if !hasCompleteFailingMachineList(&status) {
			out.FailingCount = max(out.FailingCount, out.Last.Failed)
		}
	}
	if out.Running != nil {
		running := s.summarizeRun(j.LastRun, history.Usual)
		out.Running = &running
	}
	out.Trend = s.jobDurationTrend(name)
	out.Off = s.upcomingExcludedDays(&status.Job.Schedule)
	out.Job = JobOf(&status, s.Now, j.nextStart)
	out.Job.FailsElsewhere = MachinesWithOlderFailures(s.View, &status)
	s.AddPendingStarts(&out.Job)
	out.Job.Written = status.Job.Written
	out.Job.Source = s.service.Node.Source(name, status.Digest)
	out.Definition = string(status.Job.Written)
	return out, nil
}

// jobStartHistory returns the job's latest runs and skipped starts, newest first.
func (s *Summarizer) jobStartHistory(j *jobWithHistory, lastLines *lastOutputLineReader) []api.JobStart {
	starts := []api.JobStart{}
	s.View.RunsOfJob(j.Job.Name, 0, func(r *saltpeter.Run) bool {
		runSummary := s.summarizeRun(r, j.history.Usual)
		if runSummary.Failed > 0 || r.Text != "" {
			runSummary.First = lastLines.firstFailure(r)
		}
		starts = append(starts, api.JobStart{RunSummary: runSummary})
		return len(starts) < maxJobStarts
	})
	for _, skip := range s.View.LastSkips(j.Job.Name, farFuture, maxJobStarts) {
		apiSkip := SkipOf(&skip)
		starts = append(starts, api.JobStart{
			RunSummary: api.RunSummary{
				Job: j.Job.Name, Group: j.Job.Group, State: stateSkipped, Started: unixSecondsToAPITime(skip.Last),
			},
			Skip: &apiSkip,
		})
	}
	slices.SortStableFunc(starts, func(a, b api.JobStart) int { return cmp.Compare(b.Started, a.Started) })
	return starts[:min(len(starts), maxJobStarts)]
}

// upcomingStartTimes returns the job's next scheduled times, except those that will be skipped.
func (s *Summarizer) upcomingStartTimes(j *jobWithHistory) []api.Time {
	next := []api.Time{}
	if j.nextStart == 0 {
		return next
	}
	schedule := cronexpr.CompileCached(&j.Job.Schedule)
	windows := s.windows.forJob(j.Job.Name, j.Job.Group)
	at, due := int64(j.nextStart)/1000, true
	for due && len(next) < maxUpcoming {
		next = append(next, unixSecondsToAPITime(at))
		at, due = nextStartOutsideMaintenance(schedule, windows, at)
	}
	return next
}

// upcomingExcludedDays returns the next few days that schedule.Except excludes, such as holidays. It looks one year
// ahead. Days skipped by an "every" interval are not listed, because there would be too many.
func (s *Summarizer) upcomingExcludedDays(schedule *saltpeter.Schedule) (days []api.DayOff) {
	if schedule.Except == "" {
		return nil
	}
	zone, err := cronexpr.LoadLocation(schedule.Timezone)
	if err != nil {
		return nil
	}
	parsed := cronexpr.CompileCached(schedule)
	year, month, today := s.Now.In(zone).Date()
	for i := 0; i <= 366 && len(days) < maxUpcoming; i++ {
		day := time.Date(year, month, today+i, 12, 0, 0, 0, zone)
		off := cronexpr.SkippedDay{Day: day.Format(time.DateOnly), For: parsed.SkipReason(day)}
		if off.For != "" && !off.SkippedByRecurrence() {
			days = append(days, api.DayOff(off))
		}
	}
	return days
}

// machinesWhereJobFails returns the machines on which the job is failing. The job's status normally lists them, but the
// list is empty while any node runs an older version. The fallback is the machines that failed in the run j.LastEnd.
func (s *Summarizer) machinesWhereJobFails(j *jobWithHistory) []string {
	names := failingMachineNames(&j.JobStatus)
	if len(names) > 0 {
		return names
	}
	s.View.TargetsOf(j.LastEnd.Num, 0, func(t saltpeter.Target) bool {
		if targetFailed(&t) {
			names = append(names, t.Machine)
		}
		return len(names) < maxGroupNames
	})
	return names
}

// recentFinishedRuns returns up to maxStreakRuns finished runs of the job, newest first. The list begins with
// j.LastEnd, the run that determines the job's status.
func (s *Summarizer) recentFinishedRuns(j *jobWithHistory) (runs []*saltpeter.Run) {
	s.View.RunsOfJob(j.Job.Name, j.LastEnd.Num+1, func(r *saltpeter.Run) bool {
		if r.State.Final() {
			runs = append(runs, r)
		}
		return len(runs) < maxStreakRuns
	})
	return runs
}

// summarizeFailingMachines returns the machines on which j is failing, with the length of each machine's failure
// streak, longest first. Machines that never started the command come last.
func (s *Summarizer) summarizeFailingMachines(j *jobWithHistory, lastLines *lastOutputLineReader) []api.FailingMachine {
	out := []api.FailingMachine{}
	if !isFailing(&j.JobStatus) {
		return out
	}
	runs := s.recentFinishedRuns(j)
	for _, name := range s.machinesWhereJobFails(j) {
		machine := api.FailingMachine{Machine: name, State: saltpeter.Failed.String(), Of: len(runs)}
		for _, r := range runs {
			target, ok := s.View.FindTarget(r.Num, name)
			if !ok || target.State.IsSkipped() {
				continue // the machine took no part in this run
			}
			if !targetFailed(&target) {
				break
			}
			machine.InARow++
			if machine.InARow == 1 {
				machine.State = target.State.String()
				machine.Line = lastLines.messageOf(&target)
			}
		}
		out = append(out, machine)
	}
	notStarted := saltpeter.NotStarted.String()
	slices.SortStableFunc(out, func(a, b api.FailingMachine) int {
		return cmp.Or(boolToInt(a.State == notStarted)-boolToInt(b.State == notStarted), b.InARow-a.InARow)
	})
	return out[:min(len(out), maxFailingMachines)]
}
