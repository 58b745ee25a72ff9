package summary

import (
	"cmp"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the runs that match q, and groups the counts by run state.
//
// The beforeNum and budget arguments let the caller count a long history in several calls. They and the returned next
// value work as in [RunQuery.Walk].
func CountRuns(v View, q *RunQuery, beforeNum uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}}
	next = q.Walk(v, beforeNum, budget, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	out.HistoryFrom, out.Shorter = historyStart(v, q)
	return out, next
}

// CountJobsWithShorterHistory counts q's jobs that may have lost runs or skips of q's period to their own limits.
// It returns 0 if q has no time filter, or names exactly one job. [HistoryStartIfTruncated] covers the latter case.
func CountJobsWithShorterHistory(v View, q *RunQuery) int {
	earliestRequested := cmp.Or(q.SinceMillis, q.UntilMillis)
	if earliestRequested == 0 {
		return 0
	}
	_, laterStartByJob := historyStart(v, q)
	return countStartsAfter(laterStartByJob, earliestRequested)
}

// countStartsAfter returns the number of jobs whose history begins after the given Unix time.
func countStartsAfter(startByJob map[string]api.Time, millis int64) (count int) {
	for _, start := range startByJob {
		if int64(start) > millis {
			count++
		}
	}
	return count
}

// historyStart returns the time at which the stored run history begins. If q names exactly one job, it uses that job's
// history. Otherwise it uses the whole cluster's history, and laterStartByJob lists the matching jobs whose history
// begins later.
func historyStart(v View, q *RunQuery) (from api.Time, laterStartByJob map[string]api.Time) {
	filter := q.newMatcher(v).filter
	from = api.Time(v.HistoryFrom(filter.Job))
	laterStartByJob = map[string]api.Time{}
	if filter.Job != "" {
		return from, laterStartByJob
	}

	v.Jobs(fromFirstJob, func(j saltpeter.JobStatus) bool {
		// A job's history can only be shorter if it was trimmed to the per-job limit.
		if j.Trimmed && filter.PassesJob(j.Job.Name, j.Job.Group) {
			if jobFrom := api.Time(v.HistoryFrom(j.Job.Name)); jobFrom > from {
				laterStartByJob[j.Job.Name] = jobFrom
			}
		}
		return true
	})
	return from, laterStartByJob
}
