package output

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/grep"
	"github.com/syscollective/saltpeter/internal/outlog"
)

// Scanner searches the output that this node stores.
type Scanner struct {
	state *fsm.Store

	mu       sync.Mutex   // guards the fields below
	epoch    uint64       // the state's epoch when restored was loaded; a restore or recovery starts a new epoch
	restored restoredRuns // the runs whose output came from a backup; nil until first needed
}

// NewScanner returns a Scanner for a state machine. It starts no goroutines.
func NewScanner(state *fsm.Store) *Scanner { return &Scanner{state: state} }

// Scan searches the stored output files, newest first, and passes the matches to the request's callbacks. It returns
// the number of files that were too damaged to read.
//
// If this node has not fetched all files yet, Scan fails with CodeUnavailable. Clients then try the next node.
func (s *Scanner) Scan(ctx context.Context, scan *grep.ScanRequest) (unreadable int, err error) {
	// OnProgress takes the newest run that is not fully searched yet, or allSearched at the end. It returns false to
	// stop the search.
	const allSearched = 0

	view := s.state.View()
	store := s.state.Output()
	if store == nil {
		scan.OnProgress(allSearched)
		return 0, nil
	}
	if !store.Complete() {
		return 0, toSearchError(outlog.ErrSegmentsMissing)
	}

	// The store identifies output by storage key, which is not always the run's number.
	index, err := s.indexRunsByStorageKey(ctx, view, store, scan)
	if err != nil {
		return 0, toSearchError(err)
	}
	if !scan.OnProgress(scan.MaxRun) {
		return 0, nil
	}

	stateWasReplaced := func() bool { return s.state.View().Epoch() != view.Epoch() }
	var remaining []uint64 // for each unread segment, the newest run that it may contain
	shouldContinue := true
	stats, err := store.Search(ctx, &outlog.SearchQuery{
		Lines: scan.Matcher,

		// Segment is called for all segments first, and selects those to read.
		Segment: func(low, high uint64) bool {
			newest := index.newestRunInSegment(storageKeyRange{low, high}, scan)
			if newest == 0 {
				return false
			}
			remaining = append(remaining, newest)
			return true
		},

		// Run selects the runs to search within a segment.
		Run: func(key uint64) bool {
			run := index.restored.runForKey(key)
			return scan.MinRun <= run && run <= scan.MaxRun && scan.WantsRun(run)
		},

		Found: func(line outlog.MatchedLine) {
			ref := saltpeter.TargetRef{Run: index.restored.runForKey(line.Key.Run), Target: line.Key.Target}
			scan.OnMatch(grep.MatchedLine{
				Ref:      ref,
				AtMillis: int64(line.AtMillis),
				Order:    [2]uint64{line.Segment, uint64(line.Position)},
				Text:     line.Text,
			})
		},

		// Next is called after each segment, and reports the progress. It reports none after the last segment, because
		// the store then still has to search the lines whose beginning was unreadable.
		Next: func() bool {
			if len(remaining) > 1 {
				remaining = remaining[1:]
				shouldContinue = !stateWasReplaced() && scan.OnProgress(slices.Max(remaining))
			}
			return shouldContinue
		},
	})

	if stateWasReplaced() {
		err = outlog.ErrStale
	}
	if err == nil && shouldContinue {
		scan.OnProgress(allSearched)
	}
	return stats.Unread, toSearchError(err)
}

func toSearchError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, outlog.ErrSegmentsMissing):
		return saltpeter.Errorf(saltpeter.CodeUnavailable,
			"this node can't search yet: it is still fetching output from the others").
			WithHint("try again, or ask another node")
	case errors.Is(err, outlog.ErrStale):
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node's state was replaced during the search").
			WithHint("try again")
	}
	return fmt.Errorf("search output: %w", err)
}
