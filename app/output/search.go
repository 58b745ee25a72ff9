package output

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/text/grep"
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

// ScanOutput searches the stored output, and passes the matches to the request's callbacks. The output is kept in files
// called segments, which are read newest first. ScanOutput returns the number of segments that were too damaged to
// read.
//
// If this node has not fetched all segments yet, ScanOutput fails with CodeUnavailable. Clients then try the next node.
func (s *Scanner) ScanOutput(ctx context.Context, scan *grep.ScanRequest) (unreadable int, err error) {
	// OnProgress takes the newest run that is not fully searched yet, or allSearched at the end. It returns false to
	// stop the search.
	const allSearched = 0

	view := s.state.View()
	store := s.state.Output()
	if store == nil { // the state machine has applied nothing yet
		scan.OnProgress(allSearched)
		return 0, nil
	}
	if !store.Complete() {
		return 0, toSearchError(outlog.ErrSegmentsMissing)
	}

	index, err := s.indexRunsByStorageKey(ctx, view, store, scan)
	if err != nil {
		return 0, toSearchError(err)
	}
	if !scan.OnProgress(scan.MaxRun) {
		return 0, nil
	}

	search := &segmentSearch{scan: scan, index: index, state: s.state, startEpoch: view.Epoch()}
	stats, err := store.Search(ctx, &outlog.SearchQuery{
		Lines:          scan.Matcher,
		WantsSegment:   search.selectSegment,
		WantsRun:       search.wantsStorageKey,
		OnMatch:        search.reportMatch,
		ShouldContinue: search.finishSegment,
	})
	if search.stateWasReplaced() {
		err = outlog.ErrStale
	}
	if err == nil && !search.stopped {
		scan.OnProgress(allSearched)
	}
	return stats.UnreadableSegments, toSearchError(err)
}

// segmentSearch holds the state of one call to ScanOutput. The output store calls its methods during the search.
//
// The methods convert between run numbers and storage keys. The two can differ if the output was restored from a
// backup.
type segmentSearch struct {
	scan       *grep.ScanRequest
	index      runsByStorageKey
	state      *fsm.Store
	startEpoch uint64

	// newestRuns holds the newest run that each unread segment may contain, in the order in which they are read.
	newestRuns []uint64
	stopped    bool // the search was told to end early
}

// selectSegment reports whether the search must read a segment, given the segment's range of storage keys. For a
// selected segment, it appends the newest possible run number to s.newestRuns.
//
// The store calls selectSegment for every segment before it starts reading.
func (s *segmentSearch) selectSegment(lowKey, highKey uint64) bool {
	newest := s.index.newestRunInSegment(storageKeyRange{lowKey, highKey}, s.scan)
	if newest == 0 { // the segment has none of the requested runs
		return false
	}
	s.newestRuns = append(s.newestRuns, newest)
	return true
}

// wantsStorageKey reports whether to search the output that is stored under key.
func (s *segmentSearch) wantsStorageKey(key uint64) bool {
	run := s.index.restored.runForKey(key)
	return s.scan.MinRun <= run && run <= s.scan.MaxRun && s.scan.WantsRun(run)
}

func (s *segmentSearch) reportMatch(line outlog.MatchedLine) {
	storageKey := line.Key.Run
	s.scan.OnMatch(grep.MatchedLine{
		Ref:           model.TargetRef{Run: s.index.restored.runForKey(storageKey), Target: line.Key.Target},
		ElapsedMillis: int64(line.AtMillis),
		SortKey:       [2]uint64{line.Segment, uint64(line.Position)}, // sorts the lines of one output
		Text:          line.Text,
	})
}

// finishSegment is called after a segment has been read. It reports the search's progress, and returns whether to
// continue.
func (s *segmentSearch) finishSegment() bool {
	// Don't report progress after the last segment. The store must still search any lines whose beginning was
	// unreadable.
	if len(s.newestRuns) > 1 {
		s.newestRuns = s.newestRuns[1:]
		s.stopped = s.stateWasReplaced() || !s.scan.OnProgress(slices.Max(s.newestRuns))
	}
	return !s.stopped
}

func (s *segmentSearch) stateWasReplaced() bool { return s.state.View().Epoch() != s.startEpoch }

func toSearchError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, outlog.ErrSegmentsMissing):
		return model.Errorf(model.CodeUnavailable,
			"this node can't search yet: it is still fetching output from the others").
			WithHint("try again, or ask another node")
	case errors.Is(err, outlog.ErrStale):
		return model.Errorf(model.CodeUnavailable, "this node's state was replaced during the search").
			WithHint("try again")
	}
	return fmt.Errorf("search output: %w", err)
}
