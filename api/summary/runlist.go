package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// sliceRuns is how many runs are filtered between two looks at the clock.
const sliceRuns = 20_000

// walkUntil is RunQuery.Walk with a time at which it stops. It gets ahead even if that time has passed.
func (q RunQuery) walkUntil(v View, before uint64, until time.Time, yield func(*saltpeter.Run, *saltpeter.Target) bool) (next uint64) {
	span := q.indexedFilter(v)
	for first := true; ; first = false {
		r := newestBelow(v, span, before)
		if r == nil {
			return 0
		}
		if !first && time.Now().After(until) {
			return r.Num + 1
		}
		q.lowest = r.Num - min(r.Num-1, sliceRuns)
		refused := false
		before = q.Walk(v, r.Num+1, sliceRuns/4, func(r *saltpeter.Run, t *saltpeter.Target) bool {
			refused = !yield(r, t)
			return !refused
		})
		if refused {
			return before
		}
		before = max(before, q.lowest)
	}
}

// walkSlice is RunQuery.Walk for one slice of the history: its work is bounded, however few runs match.
func (q RunQuery) walkSlice(v View, before uint64, yield func(*saltpeter.Run, *saltpeter.Target) bool) (next uint64) {
	return q.walkUntil(v, before, time.Time{}, yield)
}

// Runs gives one page of the runs that a search chooses, newest first. It ignores the search text. Set Limit and Budget.
func (sc *Summarizer) Runs(s Search) (runs []api.Run, end api.SearchEnd) {
	runs = []api.Run{}
	end.Before = s.walkUntil(sc.View, s.Before, time.Now().Add(s.Budget), func(r *saltpeter.Run, t *saltpeter.Target) bool {
		if len(runs) == s.Limit {
			return false
		}
		item := RunOf(r)
		if t != nil {
			item.Machine = new(MachineOf(t))
		}
		runs = append(runs, item)
		return true
	})
	if end.Complete = end.Before == 0; !end.Complete {
		end.Reached = api.Time(newestBelow(sc.View, saltpeter.RunFilter{}, end.Before).ClaimedMillis)
	}
	return runs, end
}
