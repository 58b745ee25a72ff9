package summary

import (
	"cmp"
	"context"
	"sort"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// missingCountTimeout limits how long a search counts the runs whose output is no longer stored.
const missingCountTimeout = 3 * time.Second

// searchScope holds the range of runs that a search covers, and its deadline.
type searchScope struct {
	oldest, newest *saltpeter.Run
	deadline       time.Time // zero if there is no time limit
}

// runSearch waits until the node admits another search, and then calls searchRuns to do the work. The call is skipped
// if the search covers no runs. On the last page, the result also says when the history begins.
func (s *Summarizer) runSearch(
	ctx context.Context, search *Search, searchRuns func(searchScope) (api.SearchEnd, error),
) (api.SearchEnd, error) {
	var scope searchScope
	if search.Budget > 0 {
		scope.deadline = time.Now().Add(search.Budget)
	}
	if err := s.service.searchLimiter.acquire(ctx); err != nil {
		return api.SearchEnd{}, err
	}
	defer s.service.searchLimiter.release()
	end := api.SearchEnd{Complete: true}
	scope.oldest, scope.newest = search.runRange(s.View)
	if scope.newest != nil {
		var err error
		if end, err = searchRuns(scope); err != nil {
			return api.SearchEnd{}, err
		}
	}
	if end.Before == 0 {
		search.addHistoryStart(s.View, &end)
	}
	return end, nil
}

// runRange returns the oldest and the newest run for the search's job and period, or nil if there is none. It ignores
// the other filters, because each step of the binary search would have to read the whole history to apply them.
func (s *Search) runRange(v View) (oldest, newest *saltpeter.Run) {
	filter := s.indexedFilter(v)
	newest = newestRunBelow(v, filter, s.Before)
	if newest == nil {
		return nil, nil
	}
	lowest := sort.Search(int(newest.Num), func(n int) bool { return newestRunBelow(v, filter, uint64(n)+1) != nil })
	return newestRunBelow(v, filter, uint64(lowest)+1), newest
}

// addHistoryStart sets end.HistoryFrom and end.ShorterJobs if the search's period begins before the history does.
func (s *Search) addHistoryStart(v View, end *api.SearchEnd) {
	from, shorter := historyStart(v, &s.RunQuery)
	if int64(from) > s.SinceMillis {
		end.HistoryFrom = from
	}
	for _, jobFrom := range shorter {
		end.ShorterJobs += boolToInt(int64(jobFrom) > s.SinceMillis)
	}
}

// countMissingOutput counts the selected runs whose output is no longer stored, down to run number lowestNum. The
// caller must hold a worker slot of the searchLimiter. After each step through the history, the slot is released
// briefly and keepAlive is called.
func (s *Summarizer) countMissingOutput(
	ctx context.Context, search *Search, lowestNum uint64, keepAlive func(),
) api.MissingOutput {
	var missing api.MissingOutput
	deadline := time.Now().Add(min(cmp.Or(search.Budget, missingCountTimeout), missingCountTimeout))
	q := search.RunQuery
	q.base.OutputDropped = true
	for before := search.Before; ; {
		before = q.walkOneStep(s.View, before, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			if r.Num < lowestNum {
				return false
			}
			addMissingRun(&missing, r)
			return true
		})
		if before <= lowestNum {
			return missing
		}
		s.service.searchLimiter.releaseWorkerDuring(keepAlive)
		if ctx.Err() != nil || time.Now().After(deadline) {
			missing.AtLeast = true
			return missing
		}
	}
}

// addMissingRun counts a run whose output is no longer stored, either as deleted or as not restored. r.OutputDropped
// must be true.
func addMissingRun(missing *api.MissingOutput, r *saltpeter.Run) {
	if r.OutputNotRestored {
		missing.NotRestored++
	} else {
		missing.Deleted++
	}
}
