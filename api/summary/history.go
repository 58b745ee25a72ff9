package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the runs that match q, by state. It goes from the run number beforeNum backward, and stops after
// reading about budget runs. To continue, call it again with next as beforeNum. See [RunQuery.Walk] for the meaning of
// zero values.
func CountRuns(v View, q *RunQuery, beforeNum uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}}
	next = q.Walk(v, beforeNum, budget, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	out.HistoryFrom, out.Shorter = historyStart(v, q)
	return out, next
}

// historyStart returns when the stored run history begins: for one job if q names exactly one, and otherwise for the
// whole cluster. In the second case, laterStartByJob has an entry for each of q's jobs whose own history is shorter.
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
