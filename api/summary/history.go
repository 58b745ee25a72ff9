package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the matching runs by state. before, budget and next are those of RunQuery.Walk.
func CountRuns(v View, q *RunQuery, before uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}, Shorter: map[string]api.Time{}}
	next = q.Walk(v, before, budget, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	m := q.matcher(v)
	out.HistoryFrom = api.Time(v.HistoryFrom(m.filter.Job))
	if m.filter.Job != "" {
		return out, next
	}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		if j.Trimmed && m.filter.PassesJob(j.Job.Name, j.Job.Group) {
			if from := api.Time(v.HistoryFrom(j.Job.Name)); from > out.HistoryFrom {
				out.Shorter[j.Job.Name] = from
			}
		}
		return true
	})
	return out, next
}
