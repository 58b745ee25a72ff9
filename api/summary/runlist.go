package summary

import (
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// ListRuns returns one page of the runs that match q, newest first. The limit argument is the page size, and budget is
// roughly how many runs it may examine.
//
// Pass 0 as beforeNum for the first page. For the following page, pass the value returned in next. See [RunQuery.Walk]
// for details.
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
	end.Before = search.walkWithDeadline(s.View, search.BeforeRun, deadline, page.add)
	end.Complete = end.Before == 0
	if !end.Complete {
		newestUnread := newestRunBeforeNumber(s.View, model.RunFilter{}, end.Before)
		end.SearchedBackTo = api.Time(newestUnread.ClaimedMillis)
	}
	return page.runs, end
}

// runPage collects one page of runs from the run history. The limit field is the page size.
type runPage struct {
	view  View
	runs  []api.Run
	limit int
}

func newRunPage(v View, limit int) *runPage {
	return &runPage{view: v, runs: []api.Run{}, limit: limit}
}

// add appends the run r to the page, or returns false if the page is full. If t is not nil, the new entry also shows
// that machine's result.
func (p *runPage) add(r *model.Run, t *model.Target) bool {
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
