package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// runsPerWalkStep is the number of runs that are filtered between two checks of the deadline.
const runsPerWalkStep = 20_000

// walkWithDeadline is like [RunQuery.Walk], but stops at the deadline. It always reads at least one batch of up to
// runsPerWalkStep runs, even if the deadline has passed.
func (q RunQuery) walkWithDeadline(
	v View, before uint64, deadline time.Time, yield func(*saltpeter.Run, *saltpeter.Target) bool,
) (next uint64) {
	filter := q.indexedFilter(v)
	for first := true; ; first = false {
		r := newestRunBeforeNumber(v, filter, before)
		if r == nil {
			return 0
		}
		if !first && time.Now().After(deadline) {
			return r.Num + 1
		}
		q.base.Lowest = r.Num - min(r.Num-1, runsPerWalkStep)
		stopped := false
		before = q.Walk(v, r.Num+1, runsPerWalkStep/4, func(r *saltpeter.Run, t *saltpeter.Target) bool {
			stopped = !yield(r, t)
			return !stopped
		})
		if stopped {
			return before
		}
		before = max(before, q.base.Lowest)
	}
}

// walkOneBatch examines about runsPerWalkStep runs, and calls yield for those that match. It thus returns quickly even
// if matches are rare. See [RunQuery.Walk] for how to continue with the next batch.
func (q RunQuery) walkOneBatch(
	v View, before uint64, yield func(*saltpeter.Run, *saltpeter.Target) bool,
) (next uint64) {
	return q.walkWithDeadline(v, before, time.Time{}, yield)
}

// runPage collects up to limit runs from a walk through the history.
type runPage struct {
	view  View
	runs  []api.Run
	limit int
}

func newRunPage(v View, limit int) *runPage {
	return &runPage{view: v, runs: []api.Run{}, limit: limit}
}

// add appends a run to the page, or returns false if the page is full. If t is not nil, the entry includes that
// machine's result.
func (p *runPage) add(r *saltpeter.Run, t *saltpeter.Target) bool {
	if len(p.runs) == p.limit {
		return false
	}
	item := runToAPIWithJobChanges(p.view, r)
	if t != nil {
		item.Machine = new(MachineOf(t))
	}
	p.runs = append(p.runs, item)
	return true
}

// ListRuns returns up to limit runs that match q, newest first. Unlike [Summarizer.Runs], it limits the number of runs
// read, not the time spent. beforeNum, budget and the second result work as in [RunQuery.Walk].
func ListRuns(v View, q *RunQuery, beforeNum uint64, limit, budget int) (runs []api.Run, next uint64) {
	page := newRunPage(v, limit)
	next = q.Walk(v, beforeNum, budget, page.add)
	return page.runs, next
}

// Runs returns one page of the runs that search selects, newest first. It ignores search.Text. Callers must set
// search.Limit and search.Budget.
func (s *Summarizer) Runs(search Search) (runs []api.Run, end api.SearchEnd) {
	page := newRunPage(s.View, search.Limit)
	end.Before = search.walkWithDeadline(s.View, search.Before, time.Now().Add(search.Budget), page.add)
	end.Complete = end.Before == 0
	if !end.Complete {
		end.Reached = api.Time(newestRunBeforeNumber(s.View, saltpeter.RunFilter{}, end.Before).ClaimedMillis)
	}
	return page.runs, end
}
