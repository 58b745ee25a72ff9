package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// ListRuns returns up to limit runs that match q, newest first. It begins below the run number beforeNum, and reads
// about budget runs at most. To continue, pass next as beforeNum. See [RunQuery.Walk] for details.
func ListRuns(v View, q *RunQuery, beforeNum uint64, limit, budget int) (runs []api.Run, next uint64) {
	page := newRunPage(v, limit)
	next = q.Walk(v, beforeNum, budget, page.add)
	return page.runs, next
}

// Runs returns one page of the runs that search selects, newest first. It ignores search.Text. Callers must set
// search.Limit and search.Budget.
func (s *Summarizer) Runs(search Search) (runs []api.Run, end api.SearchEnd) {
	page := newRunPage(s.View, search.Limit)
	deadline := time.Now().Add(search.Budget)
	end.Before = search.walkWithDeadline(s.View, search.Before, deadline, page.add)
	end.Complete = end.Before == 0
	if !end.Complete {
		newestUnread := newestRunBeforeNumber(s.View, saltpeter.RunFilter{}, end.Before)
		end.Reached = api.Time(newestUnread.ClaimedMillis)
	}
	return page.runs, end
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

// add appends the run r to the page, or returns false if the page is full. t is optional. It is the result of one
// machine in r, which the entry then includes.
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
