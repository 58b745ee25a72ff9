package summary

import (
	"context"
	"sort"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file has the steps that all searches of output share. It finds the range of runs to search, and reports what the
// search could not cover: the runs that it didn't reach, and those whose output or history is gone.

// missingCountTimeout limits how long a search may spend on counting the runs whose output is no longer stored.
const missingCountTimeout = 3 * time.Second

// searchRunRange holds the range of runs that a search covers, and its deadline.
type searchRunRange struct {
	oldest, newest *model.Run
	deadline       time.Time // zero if there is no time limit
}

// runSearchWithLimiter waits until the node has capacity for another search. It then calls searchRuns with the range of
// runs to search, unless that range is empty. The returned SearchEnd says how far back the search reached.
func (s *Summarizer) runSearchWithLimiter(
	ctx context.Context, search *Search, searchRuns func(searchRunRange) (api.SearchEnd, error),
) (api.SearchEnd, error) {
	var scope searchRunRange
	if search.Budget > 0 {
		scope.deadline = time.Now().Add(search.Budget)
	}

	if err := s.service.searchLimiter.acquire(ctx); err != nil {
		return api.SearchEnd{}, err
	}
	defer s.service.searchLimiter.release()

	end := api.SearchEnd{Complete: true}
	scope.oldest, scope.newest = search.oldestAndNewestRun(s.View)
	if scope.newest != nil {
		var err error
		if end, err = searchRuns(scope); err != nil {
			return api.SearchEnd{}, err
		}
	}

	// Only the last page reports where the history begins.
	isLastPage := end.Before == 0 // Before is the run number at which the next page continues
	if isLastPage {
		end.HistoryFrom, end.ShorterHistoryJobs = findMissingHistory(s.View, &search.RunQuery)
		end.NothingDeleted = end.HistoryFrom != 0 && IsHistoryWhole(s.View, &search.RunQuery)
	}
	return end, nil
}

// oldestAndNewestRun returns the oldest and the newest run that match the search's job and period. Both are nil if no
// run does.
func (s *Search) oldestAndNewestRun(v View) (oldest, newest *model.Run) {
	// Ignore the search's other conditions. With them, each lookup could read the whole history.
	filter := s.indexedFilter(v)
	newest = newestRunBeforeNumber(v, filter, s.BeforeRun)
	if newest == nil {
		return nil, nil
	}

	// A View iterates only from newer to older runs, so find the oldest by binary search.
	newestUpTo := func(num int) *model.Run { return newestRunBeforeNumber(v, filter, uint64(num)+1) }
	oldestNum := sort.Search(int(newest.Num), func(num int) bool { return newestUpTo(num) != nil })
	return newestUpTo(oldestNum), newest
}

// countMissingOutput counts the runs that could not be searched because their output is no longer stored. It ignores
// runs whose number is below lowestNum.
//
// It calls keepAlive periodically. The caller must have acquired the searchLimiter.
func (s *Summarizer) countMissingOutput(
	ctx context.Context, search *Search, lowestNum uint64, keepAlive func(),
) api.MissingOutput {
	timeout := missingCountTimeout
	if search.Budget != 0 {
		timeout = min(timeout, search.Budget)
	}
	deadline := time.Now().Add(timeout)

	var missing api.MissingOutput
	q := search.RunQuery
	q.base.OutputDropped = true
	before := search.BeforeRun
	for {
		// The walk goes from newer to older runs. It returns where to continue, or 0 at the end of the history.
		before = q.walkOneBatch(s.View, before, func(r *model.Run, _ *model.Target) bool {
			if r.Num < lowestNum {
				return false
			}
			countRunWithMissingOutput(&missing, r)
			return true
		})
		if before <= lowestNum {
			return missing
		}

		s.service.searchLimiter.yieldWorkerSlotWhile(keepAlive)
		if ctx.Err() != nil || time.Now().After(deadline) {
			missing.AtLeast = true // the counts are incomplete
			return missing
		}
	}
}

// countRunWithMissingOutput adds r to one of the counters in missing, depending on why r's output is gone: it was
// deleted, or it was not restored from a backup. r.OutputDropped must be true.
func countRunWithMissingOutput(missing *api.MissingOutput, r *model.Run) {
	if r.OutputNotRestored {
		missing.NotRestored++
	} else {
		missing.Deleted++
	}
}

// newSearchProgress reports how far back in the run history a search has reached. beforeNum is the search's position:
// runs with lower numbers are still unread. oldestInScope is the last run that the search needs to read.
func newSearchProgress(v View, beforeNum uint64, oldestInScope *model.Run) api.SearchEnd {
	if beforeNum <= oldestInScope.Num {
		return api.SearchEnd{Complete: true}
	}
	newestUnread := newestRunBeforeNumber(v, model.RunFilter{}, beforeNum)
	return api.SearchEnd{Before: beforeNum, SearchedBackTo: api.Time(newestUnread.ClaimedMillis)}
}
