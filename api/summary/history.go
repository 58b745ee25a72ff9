package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the runs that match q, by state. The meaning of before, budget and next is the same as in
// [RunQuery.Walk].
func CountRuns(v View, q *RunQuery, before uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}}
	next = q.Walk(v, before, budget, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	out.HistoryFrom, out.Shorter = historyStart(v, q)
	return out, next
}

// historyStart returns when the history of q's job begins. If q does not name a single job, it returns when the whole
// history begins, and shorter maps each selected job whose own history begins later to that time.
func historyStart(v View, q *RunQuery) (from api.Time, shorter map[string]api.Time) {
	m := q.newMatcher(v)
	from = api.Time(v.HistoryFrom(m.filter.Job))
	shorter = map[string]api.Time{}
	if m.filter.Job != "" {
		return from, shorter
	}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		if j.Trimmed && m.filter.PassesJob(j.Job.Name, j.Job.Group) {
			if jobFrom := api.Time(v.HistoryFrom(j.Job.Name)); jobFrom > from {
				shorter[j.Job.Name] = jobFrom
			}
		}
		return true
	})
	return from, shorter
}
