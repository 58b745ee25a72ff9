package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the matching runs by state. before, budget and next are those of RunQuery.Walk.
func CountRuns(v View, q *RunQuery, before uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}}
	next = q.Walk(v, before, budget, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	out.HistoryFrom, out.Shorter = historyStart(v, q)
	return out, next
}

// historyStart returns when the history of a query's job begins, or the whole history if it names none. In that case,
// shorter has the chosen jobs whose own history begins later.
func historyStart(v View, q *RunQuery) (from api.Time, shorter map[string]api.Time) {
	m := q.matcher(v)
	from, shorter = api.Time(v.HistoryFrom(m.filter.Job)), map[string]api.Time{}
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
