package summary

import (
	"cmp"
	"context"
	"sort"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// maxCountTime bounds how long a search counts the runs whose output is gone.
const maxCountTime = 3 * time.Second

// searchScope is the range of runs that a search covers, and the time that it may take.
type searchScope struct {
	oldest, newest *saltpeter.Run
	until          time.Time // zero = no limit
}

// runSearch waits until the node admits a search, and calls read unless the search covers no runs. It adds to the
// result how far the history reaches.
func (sc *Summarizer) runSearch(
	ctx context.Context, s *Search, read func(searchScope) (api.SearchEnd, error),
) (api.SearchEnd, error) {
	var scope searchScope
	if s.Budget > 0 {
		scope.until = time.Now().Add(s.Budget)
	}
	if err := sc.m.searches.admit(ctx); err != nil {
		return api.SearchEnd{}, err
	}
	defer sc.m.searches.leave()
	end := api.SearchEnd{Complete: true}
	if scope.oldest, scope.newest = s.span(sc.View); scope.newest != nil {
		var err error
		if end, err = read(scope); err != nil {
			return api.SearchEnd{}, err
		}
	}
	if end.Before == 0 {
		s.addHistoryStart(sc.View, &end)
	}
	return end, nil
}

// span returns the oldest and the newest run in a search's job and period, or nil if there is none. It ignores the
// other filters, because each probe of the bisection would read the whole history to apply them.
func (s *Search) span(v View) (oldest, newest *saltpeter.Run) {
	f := s.indexedFilter(v)
	if newest = newestBelow(v, f, s.Before); newest == nil {
		return nil, nil
	}
	lowest := sort.Search(int(newest.Num), func(n int) bool { return newestBelow(v, f, uint64(n)+1) != nil })
	return newestBelow(v, f, uint64(lowest)+1), newest
}

// addHistoryStart records in end where the search's period begins before the history does.
func (s *Search) addHistoryStart(v View, end *api.SearchEnd) {
	from, shorter := historyStart(v, &s.RunQuery)
	if int64(from) > s.SinceMillis {
		end.HistoryFrom = from
	}
	for _, jobFrom := range shorter {
		end.ShorterJobs += btoi(int64(jobFrom) > s.SinceMillis)
	}
}

// countMissingOutput counts the runs that a search chooses and whose output is gone, down to run number lowest.
// The caller must hold a turn. Between slices of the history, the turn is released and keepAlive is called.
func (sc *Summarizer) countMissingOutput(ctx context.Context, s *Search, lowest uint64, keepAlive func()) api.MissingOutput {
	var missing api.MissingOutput
	until := time.Now().Add(min(cmp.Or(s.Budget, maxCountTime), maxCountTime))
	q := s.RunQuery
	q.outputDropped = true
	for before := s.Before; ; {
		before = q.walkSlice(sc.View, before, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
			if r.Num < lowest {
				return false
			}
			addMissingRun(&missing, r)
			return true
		})
		if before <= lowest {
			return missing
		}
		sc.m.searches.pause(keepAlive)
		if ctx.Err() != nil || time.Now().After(until) {
			missing.AtLeast = true
			return missing
		}
	}
}

// addMissingRun counts a run with OutputDropped under its reason.
func addMissingRun(missing *api.MissingOutput, r *saltpeter.Run) {
	if r.OutputNotRestored {
		missing.NotRestored++
	} else {
		missing.Deleted++
	}
}
