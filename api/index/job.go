package index

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Job summarizes a job's recent runs.
type Job struct {
	Recent []RecentRun // most recent runs, oldest first
	// Streak is the length of the current streak: the number of consecutive finished runs that all failed, or all did
	// not fail. Counting stops at MaxStreak.
	Streak int
	Usual  time.Duration // median duration of recent successful runs; 0 if unknown
	// Expected is the duration that forecasts assume for the next run. It equals Usual, unless the latest runs were all
	// slower or all faster.
	Expected time.Duration
}

// MaxStreak caps Job.Streak, the length of a job's streak of failures or successes.
const MaxStreak = 100

// RecentRun is the part of a run that a job's summary stores.
type RecentRun struct {
	ID             string
	AtMillis       int64 // scheduled time, or else creation time, in Unix ms
	DurationMillis int64 // duration in ms; 0 until the run is finished
	State          model.RunState
	// Failed reports whether the run counts as a failure of its job; see [model.Run.FailsJob].
	Failed bool
	Class  model.RunClass

	isCatchUp bool // the run was a late one, for machines that missed a scheduled run
	isPartial bool // the run was limited to some of the job's machines
}

// Job returns the summary of a job. The summary is at least as recent as the Raft log index minIndex.
func (x *Index) Job(ctx context.Context, name string, minIndex uint64) (*Job, error) {
	jobs, err := x.Jobs(ctx, []string{name}, minIndex)
	if err != nil {
		return nil, err
	}
	return jobs[0], nil
}

// Jobs is like [Index.Job] for several jobs. It returns the summaries in the same order as names.
func (x *Index) Jobs(ctx context.Context, names []string, minIndex uint64) ([]*Job, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	view, err := x.discardStaleSummaries(ctx, minIndex)
	if err != nil {
		return nil, err
	}

	out := make([]*Job, len(names))
	for i, name := range names {
		job := x.jobs[name]
		if job == nil {
			job = summarizeJob(view, name)
			x.jobs[name] = job
		}
		out[i] = job
	}
	return out, nil
}

// summarizeJob builds the summary of a job from its most recent runs.
func summarizeJob(view View, name string) *Job {
	job := &Job{}
	var streak runStreak
	view.RunsOfJob(name, fromNewestRun, func(r *model.Run) bool {
		wasRetried := r.Attempt != nil && r.Attempt.Next != ""
		if wasRetried {
			return true // the retry is listed in place of this run
		}

		if len(job.Recent) < maxRecent {
			job.Recent = append(job.Recent, toRecentRun(r))
		}
		streak.addOlderRun(r)
		return len(job.Recent) < maxRecent || streak.mayGrow()
	})

	slices.Reverse(job.Recent)
	job.Streak = streak.length
	job.Usual = medianDuration(job.Recent)
	job.Expected = expectedDuration(job.Recent, job.Usual)
	return job
}

// runStreak counts a job's most recent consecutive runs with the same outcome. Either all of them failed, or none did.
type runStreak struct {
	length int
	failed bool // the runs in the streak are failures
	ended  bool // a run with the other outcome was found
}

// addOlderRun extends the streak if r has the same outcome as the runs in it, and ends the streak otherwise. Add runs
// from newest to oldest.
func (s *runStreak) addOlderRun(r *model.Run) {
	hasFinalOutcome := r.State.Final() && !r.HasRetry() // HasRetry includes a retry that is only planned
	if s.ended || !hasFinalOutcome {
		return
	}

	failed := r.FailsJob()
	if s.length > 0 && failed != s.failed {
		s.ended = true
		return
	}
	s.failed = failed
	s.length++
}

func (s *runStreak) mayGrow() bool { return !s.ended && s.length < MaxStreak }

func toRecentRun(r *model.Run) RecentRun {
	scheduledMillis := r.Tick * 1000 // Tick is in Unix seconds, and 0 if the run was not scheduled
	recent := RecentRun{
		ID:        r.ID,
		AtMillis:  cmp.Or(scheduledMillis, r.ClaimedMillis),
		State:     r.State,
		Failed:    r.FailsJob(),
		Class:     r.Class(),
		isCatchUp: r.Cause == model.CauseCatchUp,
		isPartial: len(r.Machines) > 0,
	}
	if r.State.Final() {
		recent.DurationMillis = r.EndedMillis - RunStartMillis(r)
	}
	return recent
}

// medianDuration returns the median duration of the successful runs, or 0 if there are none.
func medianDuration(runs []RecentRun) time.Duration {
	var durations []int64
	for _, r := range runs {
		// Catch-up runs would distort the median: they have few machines, and can outnumber the scheduled runs.
		if r.State == model.RunOK && !r.isCatchUp {
			durations = append(durations, max(r.DurationMillis, 1)) // 0 would mean unknown
		}
	}
	if len(durations) == 0 {
		return 0
	}
	slices.Sort(durations)
	return time.Duration(durations[len(durations)/2]) * time.Millisecond
}

// latestRunCount is how many successful runs in a row must be slower than usual, or faster than usual, to change a
// job's expected duration.
const latestRunCount = 3

// expectedDuration predicts how long a job's next run will take, given its recent runs and its usual duration. If the
// last few successful runs were all slower than usual, or all faster, the result is their median. Otherwise it is the
// usual duration.
func expectedDuration(runs []RecentRun, usual time.Duration) time.Duration {
	var latest []time.Duration
	for _, r := range slices.Backward(runs) {
		ranOnAllMachines := !r.isCatchUp && !r.isPartial
		if r.State == model.RunOK && ranOnAllMachines && len(latest) < latestRunCount {
			latest = append(latest, time.Duration(max(r.DurationMillis, 1))*time.Millisecond)
		}
	}
	if len(latest) < latestRunCount {
		return usual
	}

	slices.Sort(latest)
	allSlower := latest[0] > usual
	allFaster := latest[latestRunCount-1] < usual
	if allSlower || allFaster {
		return latest[latestRunCount/2]
	}
	return usual
}

// RunStartMillis returns when a run's first machine was launched, in Unix milliseconds. If no machine was launched, it
// returns when the run was created.
func RunStartMillis(r *model.Run) int64 { return cmp.Or(r.StartedMillis, r.ClaimedMillis) }
