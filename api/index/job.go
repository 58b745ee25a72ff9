package index

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
)

// summarizeJob builds the summary of a job from its most recent runs.
func summarizeJob(view View, name string) *Job {
	job := &Job{}
	lastFailed := false
	streakEnded := false
	view.RunsOfJob(name, 0, func(r *saltpeter.Run) bool {
		if r.Attempt != nil && r.Attempt.Next != "" {
			return true // the next attempt represents this run too
		}
		if len(job.Recent) < maxRecent {
			job.Recent = append(job.Recent, toRecentRun(r))
		}
		if !streakEnded && r.State.Final() && !r.TriedAgain() {
			switch {
			case job.InARow == 0:
				lastFailed = IsJobFailure(r)
				job.InARow = 1
			case IsJobFailure(r) != lastFailed:
				streakEnded = true
			default:
				job.InARow++
			}
		}
		streakMayGrow := !streakEnded && job.InARow < MaxInARow
		return len(job.Recent) < maxRecent || streakMayGrow
	})
	slices.Reverse(job.Recent)
	job.Usual = medianDuration(job.Recent)
	job.Expected = expectedDuration(job.Recent, job.Usual)
	return job
}

func toRecentRun(r *saltpeter.Run) RecentRun {
	s := RecentRun{ID: r.ID, At: cmp.Or(r.Tick*1000, r.ClaimedMillis), State: r.State, Failed: IsJobFailure(r)}
	s.Class = r.Class()
	s.isCatchUp = r.Cause == saltpeter.CauseCatchUp
	s.isPartial = len(r.Machines) > 0
	if r.State.Final() {
		s.Took = r.EndedMillis - RunStartMillis(r)
	}
	return s
}

// IsRunFailure reports whether the run state s always means failure. It returns false for RunNoTargets, which is only
// sometimes a failure. Use [IsJobFailure] to cover that case.
func IsRunFailure(s saltpeter.RunState) bool {
	return s == saltpeter.RunFailed || s == saltpeter.RunLaunchFailed
}

// IsJobFailure reports whether r counts as a failure of its job. Failed runs count, and so do runs whose target
// expression matched no machine. These runs don't count:
//   - killed or canceled runs
//   - runs skipped because their machines were busy or under maintenance
func IsJobFailure(r *saltpeter.Run) bool {
	if r.State != saltpeter.RunNoTargets {
		return IsRunFailure(r.State)
	}
	noneMatched := int(r.Counts[saltpeter.Unmatched]) == r.Counts.Total()
	return noneMatched && len(r.Machines) == 0 && r.EndReason != saltpeter.ReasonCanceled
}

// medianDuration returns the median duration of the successful runs, or 0 if there are none. It ignores catch-up
// runs, which have few machines and can outnumber the scheduled ones.
func medianDuration(runs []RecentRun) time.Duration {
	var durations []int64
	for _, r := range runs {
		if r.State == saltpeter.RunOK && !r.isCatchUp {
			durations = append(durations, max(r.Took, 1))
		}
	}
	if len(durations) == 0 {
		return 0
	}
	slices.Sort(durations)
	return time.Duration(durations[len(durations)/2]) * time.Millisecond
}

// latestRunCount is how many successful runs in a row it takes to change a job's expected duration.
const latestRunCount = 3

// expectedDuration predicts how long a job's next run will take. Normally it returns usual. But if the last few
// successful runs were all slower, or all faster, it returns their median. Catch-up runs and runs limited to some
// machines are ignored.
func expectedDuration(runs []RecentRun, usual time.Duration) time.Duration {
	var latest []time.Duration
	for _, r := range slices.Backward(runs) {
		if r.State == saltpeter.RunOK && !r.isCatchUp && !r.isPartial && len(latest) < latestRunCount {
			latest = append(latest, time.Duration(max(r.Took, 1))*time.Millisecond)
		}
	}
	if len(latest) < latestRunCount || (slices.Min(latest) <= usual && usual <= slices.Max(latest)) {
		return usual
	}
	slices.Sort(latest)
	return latest[latestRunCount/2]
}

// RunStartMillis returns when a run's first machine was launched, in Unix milliseconds. If no machine was launched, it
// returns when the run was created.
func RunStartMillis(r *saltpeter.Run) int64 { return cmp.Or(r.StartedMillis, r.ClaimedMillis) }
