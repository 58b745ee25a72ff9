package summary

import (
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// CountRuns counts the runs that match q, and groups the counts by run state.
//
// The beforeNum and budget arguments let the caller count a long history in several calls. They and the returned next
// value work as in [RunQuery.Walk].
func CountRuns(v View, q *RunQuery, beforeNum uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}}
	next = q.Walk(v, beforeNum, budget, func(r *model.Run, _ *model.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	out.HistoryFrom, out.ShorterHistories = historyStart(v, q)
	out.NothingDeleted = IsHistoryWhole(v, q)
	return out, next
}

// findMissingHistory reports whether q's period reaches further back than the history. from is when the history begins,
// or 0 if it covers the period. shorterJobs counts q's jobs that may have lost more to their own limits.
func findMissingHistory(v View, q *RunQuery) (from api.Time, shorterJobs int) {
	begin := max(q.SinceMillis, q.ActiveSinceMillis)
	from, laterStartByJob := historyStart(v, q)
	for _, start := range laterStartByJob {
		if int64(start) > begin {
			shorterJobs++
		}
	}

	if int64(from) <= begin {
		from = 0
	}
	return from, shorterJobs
}

// IsHistoryWhole reports whether none of q's runs can have been deleted, as in a new cluster.
func IsHistoryWhole(v View, q *RunQuery) bool {
	j, _ := v.Job(q.Job)
	return !v.HasDeletedRuns() && !j.HistoryTrimmed
}

// findMissingHistoryOfPeriod is like findMissingHistory, but reports nothing for a query without a time filter. A query
// with only an end is about the time just before it.
func findMissingHistoryOfPeriod(v View, q RunQuery) (from api.Time, shorterJobs int) {
	if q.SinceMillis == 0 && q.ActiveSinceMillis == 0 {
		q.SinceMillis = q.UntilMillis
	}
	if q.SinceMillis == 0 && q.ActiveSinceMillis == 0 {
		return 0, 0
	}
	return findMissingHistory(v, &q)
}

// HistoryStartIfTruncated returns when the history begins if q's period begins earlier, and otherwise 0.
func HistoryStartIfTruncated(v View, q *RunQuery) api.Time {
	from, _ := findMissingHistoryOfPeriod(v, *q)
	return from
}

// CountJobsWithShorterHistory counts q's jobs that may have lost runs or skips of q's period to their own limits.
func CountJobsWithShorterHistory(v View, q *RunQuery) int {
	_, shorterJobs := findMissingHistoryOfPeriod(v, *q)
	return shorterJobs
}

// historyStart returns the time at which the stored run history begins. If q names exactly one job, it uses that job's
// history. Otherwise it uses the whole cluster's history, and laterStartByJob lists the matching jobs whose history
// begins later.
func historyStart(v View, q *RunQuery) (from api.Time, laterStartByJob map[string]api.Time) {
	filter := q.newMatcher(v).filter
	from = api.Time(v.HistoryStartMillis(filter.Job))
	laterStartByJob = map[string]api.Time{}
	if filter.Job != "" {
		return from, laterStartByJob
	}

	for j := range jobsIn(v) {
		// A job's history can only be shorter if it was trimmed to the per-job limit.
		if j.HistoryTrimmed && filter.MatchesJob(j.Job.Name, j.Job.Group) {
			if jobFrom := api.Time(v.HistoryStartMillis(j.Job.Name)); jobFrom > from {
				laterStartByJob[j.Job.Name] = jobFrom
			}
		}
	}
	return from, laterStartByJob
}
