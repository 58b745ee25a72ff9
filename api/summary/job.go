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
)

func retryOf(r saltpeter.Retry) *api.JobRetry {
	if r.Times == 0 {
		return nil
	}
	return &api.JobRetry{Times: r.Times, Delay: r.Delay.Seconds(), Lost: r.Lost}
}

// JobOf gives a job whose next start is known.
func JobOf(s *saltpeter.JobStatus, now time.Time, next api.Time) api.Job {
	j := s.Job
	shape := api.Job{
		Name: j.Name, Group: j.Group,
		Schedule: api.Schedule{
			Expr: expression(&j.Schedule), Written: j.Schedule.Written,
			Timezone: cmp.Or(j.Schedule.Timezone, "UTC"), DayMatch: dayMatch(j.Schedule.MatchAny), Every: j.Schedule.Every,
		},
		Command: j.Command, User: j.User, Cwd: j.Cwd, Env: j.Env, Targets: j.Targets, TargetType: j.TargetType,
		NumberOfTargets: j.NumberOfTargets, Batch: batchText(j.Batch),
		Unreachable: unreachableText(j.Unreachable), Success: successText(j.Success),
		After: j.After, AfterAll: j.AfterAll, AfterFailure: j.AfterFailure, Parameters: j.Parameters, Secrets: j.Secrets, Limits: j.Limits, Uses: j.Uses, StartWithin: j.StartWithin.Seconds(),
		Retry: retryOf(j.Retry), Timeout: j.Timeout.Seconds(), SoftTimeout: j.SoftTimeout.Seconds(), KillGrace: j.KillGrace.Seconds(),
		MisfireGrace: j.MisfireGrace.Seconds(), AllowOverlap: j.AllowOverlap, Overlap: cmp.Or(j.Overlap, j.Queue), Splay: j.Splay.Seconds(), StopAfter: j.StopAfter.String(), OutputLimit: j.OutputLimit,
		UseWrapper: j.UseWrapper, Start: j.Start, Notify: j.Notify, NotifyAfter: j.NotifyAfter, FinishWithin: j.FinishWithin.Seconds(), HeartbeatURL: j.HeartbeatURL,
		Active: s.Active, LastRun: runOrNil(s.LastRun), LastEnd: runOrNil(lastEnd(s)), FailsOn: failsOn(s), Skipped: s.Skipped,
		Digest: s.Digest.String(), Revision: s.Revision, Paused: windowOrNil(s.Paused, now),
		AfterMissing: s.AfterMissing,
	}
	schedule := cronexpr.Of(&j.Schedule)
	_, due := schedule.Next(now)
	shape.Schedule.Except = schedule.Except()
	shape.Schedule.Words, shape.Never, shape.Next = whenDue(j, schedule.Words(), due), !due, next
	return shape
}

func lastEnd(s *saltpeter.JobStatus) *saltpeter.Run {
	if last := s.LastRun; last != nil && len(last.Machines) == 0 && (last.State == saltpeter.RunKilled || last.State == saltpeter.RunNoTargets) {
		return last
	}
	return s.LastEnd
}

// failsOn names the machines on which a job fails. What it owes as a whole has no name.
func failsOn(j *saltpeter.JobStatus) (machines []string) {
	for _, name := range j.FailsOn {
		if name != "" {
			machines = append(machines, name)
		}
	}
	return machines
}

// whenDue says in words when a job starts: by its schedule, after other jobs, or both.
func whenDue(j *saltpeter.Job, schedule string, due bool) string {
	var parts []string
	if due {
		parts = append(parts, schedule)
	}
	if before := j.Before(); len(before) > 0 {
		parts = append(parts, "after "+strings.Join(before, " and "))
	}
	if j.AfterFailure != "" {
		parts = append(parts, "after a failure of "+j.AfterFailure)
	}
	return cmp.Or(strings.Join(parts, ", and "), schedule)
}

func batchText(b saltpeter.Batch) string {
	switch {
	case b.Size == 0:
		return ""
	case b.Percent:
		return strconv.Itoa(b.Size) + "%"
	default:
		return strconv.Itoa(b.Size)
	}
}

func unreachableText(s saltpeter.Share) string {
	if s == saltpeter.Whole {
		return "ignore"
	}
	return successText(s)
}

func successText(s saltpeter.Share) string {
	if s == 0 {
		return ""
	}
	return s.String()
}

// KnownOf gives what somebody said of a failure, nil for nothing.
func KnownOf(k *saltpeter.KnownFailure) *api.Known {
	if k == nil {
		return nil
	}
	return &api.Known{By: k.Actor, Remark: k.Remark, Since: api.Time(k.Millis)}
}

func expression(s *saltpeter.Schedule) string {
	return s.Sec + " " + s.Min + " " + s.Hour + " " + s.Dom + " " + s.Mon + " " + s.Dow + " " + s.Year
}

func dayMatch(or bool) string {
	if or {
		return "or"
	}
	return "and"
}

// maxStarts is how many of a job's last starts its summary has.
const maxStarts = 20

// skippedStart is the state of a start that did not happen.
const skippedStart = "skipped"

func runSummary(r *saltpeter.Run, usual time.Duration) api.RunSummary {
	return api.RunSummary{
		ID: r.ID, Job: r.Job, Group: r.Group, State: r.State.String(), Started: cmp.Or(tick(r.Tick), api.Time(r.ClaimedMillis)), Ended: api.Time(r.EndedMillis),
		Cause: r.Cause, Actor: r.Actor, Note: r.Note, Machines: r.Counts.Total(), Finished: r.Counts.Total() - r.Counts.Unfinished(),
		Failed: r.Counts.Counted() - int(r.Counts[saltpeter.OK]) - r.Ignored, UsualMillis: usual.Milliseconds(),
		Retry: attemptOf(r.Attempt), Partial: isPartial(r),
	}
}

// jobSummary puts together what is known of a job. With said, it has the first failure of the last run.
func (sc *Summarizer) jobSummary(j *jobView, said *listener) api.JobSummary {
	out := api.JobSummary{
		Name: j.Job.Name, Group: j.Job.Group, InARow: j.was.InARow, UsualMillis: j.was.Usual.Milliseconds(), Next: j.next,
		Words:    whenDue(j.Job, cronexpr.Of(&j.Job.Schedule).Words(), j.next != 0 || !sc.never(j)),
		Timezone: cmp.Or(j.Job.Schedule.Timezone, "UTC"), Expr: expression(&j.Job.Schedule), Targets: j.machines,
		Recent: recentStarts(j.was.Recent, sc.skips(j.Job.Name, forever, 2*maxStarts)),
	}
	if r := j.LastEnd; r != nil {
		last := runSummary(r, j.was.Usual)
		if said != nil && index.Failed(r.State) {
			last.First = said.first(r)
		}
		out.State, out.Last = last.State, &last
	}
	out.FailsOn = failsOn(&j.JobStatus)
	if failing(&j.JobStatus) && j.Failures > 0 { // runs on other machines in between don't end the row
		out.InARow = min(j.Failures, index.MaxInARow)
		if n := len(j.was.Recent); n > 0 && index.Failed(j.was.Recent[n-1].State) { // Failures starts again after a restore
			out.InARow = max(out.InARow, j.was.InARow)
		}
	}
	if r := j.LastRun; r != nil && !r.State.Final() {
		out.Running = new(runSummary(r, j.was.Usual))
	}
	out.Known = KnownOf(j.JobStatus.Known)
	maintenance, pause := sc.holds.of(j.Job.Name, j.Job.Group)
	out.Maintenance, out.Paused = windowOrNil(maintenance, sc.Now), windowOrNil(pause, sc.Now)
	return out
}

func windowOrNil(w *saltpeter.Window, now time.Time) *api.Window {
	if w == nil {
		return nil
	}
	return new(WindowOf(w, now))
}

// recentStarts puts runs and skips in one line, oldest first.
func recentStarts(runs []index.Start, skips []saltpeter.Skip) []api.Start {
	starts := make([]api.Start, 0, maxStarts)
	for _, r := range runs {
		starts = append(starts, api.Start{At: api.Time(r.At), State: r.State.String(), Run: r.ID, Millis: r.Took})
	}
	for _, s := range slices.Backward(skips) {
		if len(runs) > 0 && len(starts) >= maxStarts && tick(s.Last) < starts[0].At {
			break
		}
		for i := range min(s.Count, maxStarts) {
			starts = append(starts, api.Start{At: tick(skipAt(&s, s.Count-1-i)), State: skippedStart})
		}
	}
	slices.SortStableFunc(starts, func(a, b api.Start) int { return cmp.Compare(a.At, b.At) })
	return starts[max(0, len(starts)-maxStarts):]
}

// skipAt gives when the i-th start of a series was due, as if they lay at even distances: only the ends are recorded.
func skipAt(s *saltpeter.Skip, i uint64) int64 {
	if s.Count < 2 {
		return s.Last
	}
	return s.First + int64(float64(s.Last-s.First)*float64(i)/float64(s.Count-1))
}
