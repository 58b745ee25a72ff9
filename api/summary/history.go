package summary

import (
	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// CountRuns counts the runs that match q, by state. A long history can be counted over several calls: beforeNum, budget
// and the second result work as in [RunQuery.Walk].
func CountRuns(v View, q *RunQuery, beforeNum uint64, budget int) (out api.RunCounts, next uint64) {
	out = api.RunCounts{States: map[string]int{}}
	next = q.Walk(v, beforeNum, budget, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		out.States[r.State.String()]++
		return true
	})
	out.HistoryFrom, out.Shorter = historyStart(v, q)
	return out, next
}

// historyStart returns when the stored run history begins.
//
// If q names a single job, the time is for that job alone, and laterStartByJob is empty. Otherwise the time is for the
// whole cluster. Some of q's jobs may have a shorter history, and laterStartByJob holds their start times.
func historyStart(v View, q *RunQuery) (from api.Time, laterStartByJob map[string]api.Time) {
	m := q.newMatcher(v)
	from = api.Time(v.HistoryFrom(m.filter.Job))
	laterStartByJob = map[string]api.Time{}
	if m.filter.Job != "" {
		return from, laterStartByJob
	}
	v.Jobs("", func(j saltpeter.JobStatus) bool {
		if j.Trimmed && m.filter.PassesJob(j.Job.Name, j.Job.Group) {
			if jobFrom := api.Time(v.HistoryFrom(j.Job.Name)); jobFrom > from {
				laterStartByJob[j.Job.Name] = jobFrom
			}
		}
		return true
	})
	return from, laterStartByJob
}
