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

// JobFilter says which jobs are asked for. What is empty lets all pass.
type JobFilter struct {
	Query string // every word is in the name, group, schedule, command or targets, or names a machine of the job
	State string // "failing", "running", "paused", "skipped", "hand"
	Group string
}

// JobStates are the states by which jobs are looked for.
var JobStates = []string{"failing", "running", "paused", "skipped", "hand"}

// Jobs gives up to limit jobs behind a place in the list. NextCursor is the place of the last one.
func (sc *Summarizer) Jobs(ctx context.Context, f JobFilter, after string, limit int) (api.JobList, error) {
	out := api.JobList{Jobs: []api.JobSummary{}, Total: sc.View.JobCount(), Counts: map[string]int{}}
	all, err := sc.allJobs(ctx)
	if err != nil {
		return out, err
	}
	found := sc.finder(ctx, f.Query)
	jobs := slices.DeleteFunc(slices.Clone(all.placed), func(j *jobView) bool {
		if f.Group != "" && j.Job.Group != f.Group || !found(j) {
			return true
		}
		out.Counts["all"]++
		states := sc.statesOf(j)
		for _, state := range states {
			out.Counts[state]++
		}
		return f.State != "" && !slices.Contains(states, f.State)
	})
	for _, j := range jobs {
		if j.place <= after {
			continue
		}
		if len(out.Jobs) == limit {
			last := out.Jobs[limit-1]
			out.NextCursor = last.Group + "\n" + last.Name
			break
		}
		out.Jobs = append(out.Jobs, sc.jobSummary(j, nil))
	}
	return out, nil
}

// statesOf tells by which states a job is found.
func (sc *Summarizer) statesOf(j *jobView) (states []string) {
	_, pause := sc.holds.of(j.Job.Name, j.Job.Group)
	for state, in := range map[string]bool{
		"failing": failing(&j.JobStatus),
		"running": j.LastRun != nil && !j.LastRun.State.Final(),
		"paused":  pause != nil,
		"skipped": sc.skippedLast(j),
		"hand":    sc.never(j) && len(j.Job.Before()) == 0 && j.Job.AfterFailure == "",
	} {
		if in {
			states = append(states, state)
		}
	}
	return states
}

// skippedLast reports whether the last start of a job did not happen, and was due within a day.
func (sc *Summarizer) skippedLast(j *jobView) bool {
	if j.Skipped == 0 {
		return false
	}
	skips := sc.skips(j.Job.Name, forever, 2) // of two in a row, at most one is a shadow
	if len(skips) == 0 {
		return false
	}
	last := skips[len(skips)-1].Last
	return last >= sc.Now.Add(-lately).Unix() && (j.LastRun == nil || last*1000 > j.LastRun.ClaimedMillis)
}

// never reports whether a job is not due any more: people start it.
func (sc *Summarizer) never(j *jobView) bool {
	_, due := cronexpr.Of(&j.Job.Schedule).NextUnix(sc.Now.Unix())
	return !due
}

// Bounds of what is told of one job.
const (
	maxJobStarts = 50
	maxUpcoming  = 5
	maxSick      = 10 // machines that fail
	lookBack     = 10 // runs in which they are looked for
)

// Job gives all that is known of a job.
func (sc *Summarizer) Job(ctx context.Context, name string) (api.JobDetail, error) {
	status, err := FindJob(sc.View, name)
	if err != nil {
		return api.JobDetail{}, err
	}
	was, err := sc.m.index.Job(ctx, name, sc.View.Index())
	if err != nil {
		return api.JobDetail{}, err
	}
	j := &jobView{JobStatus: status, was: was, next: sc.next(&status, was.Usual)}
	j.machines = sc.lastMachineCount(&status)
	said := sc.listen(ctx)
	out := api.JobDetail{JobSummary: sc.jobSummary(j, said), Starts: sc.jobStarts(j, said), Upcoming: sc.upcomingOf(j)}
	out.FailingMachines = sc.failingMachines(j, said)
	if len(out.FailingMachines) > 0 {
		out.FailingCount = max(len(out.FailsOn), out.Last.Failed, len(out.FailingMachines))
	}
	if out.Running != nil {
		running := sc.told(j.LastRun, was.Usual)
		out.Running = &running
	}
	out.Trend = sc.trend(name)
	out.Off = sc.daysOff(&status.Job.Schedule)
	out.Job = JobOf(&status, sc.Now, j.next)
	out.Job.Written, out.Job.Source = status.Job.Written, sc.m.Node.Source(name, status.Digest)
	out.Definition = string(status.Job.Written)
	return out, nil
}

// jobStarts lists a job's last starts.
func (sc *Summarizer) jobStarts(j *jobView, said *listener) []api.JobStart {
	starts := []api.JobStart{}
	sc.View.RunsOfJob(j.Job.Name, 0, func(r *saltpeter.Run) bool {
		sum := sc.told(r, j.was.Usual)
		if sum.Failed > 0 || r.Text != "" {
			sum.First = said.first(r)
		}
		starts = append(starts, api.JobStart{RunSummary: sum})
		return len(starts) < maxJobStarts
	})
	for _, s := range sc.View.LastSkips(j.Job.Name, forever, maxJobStarts) {
		shape := SkipOf(&s)
		starts = append(starts, api.JobStart{RunSummary: api.RunSummary{Job: j.Job.Name, Group: j.Job.Group, State: skippedStart, Started: tick(s.Last)}, Skip: &shape})
	}
	slices.SortStableFunc(starts, func(a, b api.JobStart) int { return cmp.Compare(b.Started, a.Started) })
	return starts[:min(len(starts), maxJobStarts)]
}

// upcomingOf lists the next starts of a job.
func (sc *Summarizer) upcomingOf(j *jobView) []api.Time {
	next := []api.Time{}
	if j.next == 0 {
		return next
	}
	s, windows := cronexpr.Of(&j.Job.Schedule), sc.holds.over(j.Job.Name, j.Job.Group)
	for at, due := int64(j.next)/1000, true; due && len(next) < maxUpcoming; at, due = free(s, windows, at) {
		next = append(next, tick(at))
	}
	return next
}

// daysOff lists the next days that a job's schedule has, and that are excepted. Those that its rhythm leaves out are most.
func (sc *Summarizer) daysOff(schedule *saltpeter.Schedule) (list []api.DayOff) {
	if schedule.Except == "" {
		return nil
	}
	zone, err := cronexpr.LoadLocation(schedule.Timezone)
	if err != nil {
		return nil
	}
	s := cronexpr.Of(schedule)
	year, month, today := sc.Now.In(zone).Date()
	for i := 0; i <= 366 && len(list) < maxUpcoming; i++ {
		day := time.Date(year, month, today+i, 12, 0, 0, 0, zone)
		off := cronexpr.DayOff{Day: day.Format(time.DateOnly), For: s.Off(day)}
		if off.For != "" && !off.Rhythm() {
			list = append(list, api.DayOff(off))
		}
	}
	return list
}

// whereFailing names the machines on which a job fails. While an older program is a member they are those of its last run.
func (sc *Summarizer) whereFailing(j *jobView) []string {
	names := failsOn(&j.JobStatus)
	if len(names) > 0 {
		return names
	}
	sc.View.TargetsOf(j.LastEnd.Num, 0, func(t saltpeter.Target) bool {
		if wentWrong(&t) {
			names = append(names, t.Machine)
		}
		return len(names) < maxGroupNames
	})
	return names
}

// failingMachines tells of the machines on which a job fails, and for how many runs in a row.
func (sc *Summarizer) failingMachines(j *jobView, said *listener) []api.FailingMachine {
	out := []api.FailingMachine{}
	if !failing(&j.JobStatus) {
		return out
	}
	var runs []*saltpeter.Run
	sc.View.RunsOfJob(j.Job.Name, j.LastEnd.Num+1, func(r *saltpeter.Run) bool {
		if r.State.Final() {
			runs = append(runs, r)
		}
		return len(runs) < lookBack
	})
	for _, name := range sc.whereFailing(j) {
		m := api.FailingMachine{Machine: name, State: saltpeter.Failed.String(), Of: len(runs)}
		for _, r := range runs {
			t, ok := sc.View.FindTarget(r.Num, name)
			if !ok || t.State.LeftOut() {
				continue // that run says nothing of it
			}
			if !wentWrong(&t) {
				break
			}
			if m.InARow++; m.InARow == 1 {
				m.State, m.Line = t.State.String(), said.lastLine(&t)
			}
		}
		out = append(out, m)
	}
	slices.SortStableFunc(out, func(a, b api.FailingMachine) int { return cmp.Compare(b.InARow, a.InARow) })
	return out[:min(len(out), maxSick)]
}
