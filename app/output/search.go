package output

import (
	"cmp"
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

	mu       sync.Mutex // guards the fields below
	epoch    uint64
	restored restoredRuns // cached for that epoch; nil until first needed
}

// NewScanner returns a Scanner for a state machine. It starts no goroutines.
func NewScanner(state *fsm.Store) *Scanner { return &Scanner{state: state} }

// storageKeyRange is the inclusive range of storage keys in one segment file. Each key identifies the stored output of
// one run.
type storageKeyRange struct{ low, high uint64 }

// Scan searches the output from the newest segment to the oldest, and returns the number of damaged segments. If this
// node lacks segments, it fails with CodeUnavailable, which makes clients try the next node.
func (s *Scanner) Scan(ctx context.Context, scan *grep.ScanRequest) (unreadable int, err error) {
	view := s.state.View()
	store := s.state.Output()
	if store == nil {
		scan.OnProgress(0)
		return 0, nil
	}
	if !store.Complete() {
		return 0, toSearchError(outlog.ErrSegmentsMissing)
	}
	keys, err := s.indexRunsByStorageKey(ctx, view, store, scan)
	if err != nil || !scan.OnProgress(scan.MaxRun) {
		return 0, toSearchError(err)
	}
	var remaining []uint64 // for each unread segment, the newest run that it may contain
	shouldContinue := true
	stats, err := store.Search(ctx, &outlog.SearchQuery{
		Lines: scan.Matcher,
		Segment: func(low, high uint64) bool {
			newest := keys.newestRunInSegment(storageKeyRange{low, high}, scan)
			if newest > 0 {
				remaining = append(remaining, newest)
			}
			return newest > 0
		},
		Run: func(key uint64) bool {
			run := keys.restored.runForKey(key)
			return scan.MinRun <= run && run <= scan.MaxRun && scan.WantsRun(run)
		},
		Found: func(line outlog.MatchedLine) {
			ref := saltpeter.TargetRef{Run: keys.restored.runForKey(line.Key.Run), Target: line.Key.Target}
			scan.OnMatch(grep.MatchedLine{
				Ref:      ref,
				AtMillis: int64(line.AtMillis),
				Order:    [2]uint64{line.Segment, uint64(line.Position)},
				Text:     line.Text,
			})
		},
		Next: func() bool {
			// Don't stop after the last segment, because lines whose beginning was unreadable may still follow.
			if len(remaining) > 1 {
				remaining = remaining[1:]
				shouldContinue = s.state.View().Epoch() == view.Epoch() && scan.OnProgress(slices.Max(remaining))
			}
			return shouldContinue
		},
	})
	if s.state.View().Epoch() != view.Epoch() {
		err = outlog.ErrStale
	}
	if err == nil && shouldContinue {
		scan.OnProgress(0)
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

// runsByStorageKey maps storage keys to run numbers. A run's output is normally stored with the run number as its
// key. Only output that was restored from a backup has a different key.
type runsByStorageKey struct {
	restored restoredRuns
	// mixed covers the segments that hold both ordinary and restored output. It holds each one's highest ordinary run
	// number, which the segment's key range does not show.
	mixed map[storageKeyRange]uint64
}

// indexRunsByStorageKey builds the mapping from storage keys to run numbers that a search needs. It has to read
// segment files only if some output was restored from a backup.
func (s *Scanner) indexRunsByStorageKey(
	ctx context.Context, view *fsm.View, store *outlog.Store, scan *grep.ScanRequest,
) (runsByStorageKey, error) {
	keys := runsByStorageKey{mixed: map[storageKeyRange]uint64{}}
	hasRestored := false
	var mixed []storageKeyRange
	var highest uint64
	_, err := store.Search(ctx, &outlog.SearchQuery{
		Lines: scan.Matcher,
		Segment: func(low, high uint64) bool {
			hasRestored = hasRestored || high >= fsm.RestoredKey
			if low > scan.MaxRun || high < fsm.RestoredKey {
				return false
			}
			mixed = append(mixed, storageKeyRange{low, high})
			return true
		},
		Run: func(key uint64) bool {
			if key < fsm.RestoredKey {
				highest = max(highest, key)
			}
			return false
		},
		Next: func() bool {
			if len(mixed) > 0 {
				keys.mixed[mixed[0]] = max(keys.mixed[mixed[0]], highest)
				mixed, highest = mixed[1:], 0
			}
			return true
		},
	})
	if hasRestored {
		keys.restored = s.loadRestoredRuns(view)
	}
	return keys, err
}

// newestRunInSegment returns the highest run number that a segment file may contain, or 0 if there is none. Only runs
// from scan.MinRun to scan.MaxRun count.
func (k runsByStorageKey) newestRunInSegment(segment storageKeyRange, scan *grep.ScanRequest) (newest uint64) {
	if high := cmp.Or(k.mixed[segment], segment.high); segment.low <= scan.MaxRun && high >= scan.MinRun {
		newest = min(high, scan.MaxRun)
	}
	for _, r := range k.restored[k.restored.firstIndexAtOrAboveKey(segment.low):k.restored.firstIndexAtOrAboveKey(
		segment.high+1)] {
		if scan.MinRun <= r.num && r.num <= scan.MaxRun {
			newest = max(newest, r.num)
		}
	}
	return newest
}

// restoredRuns lists the runs whose output was restored from a backup, sorted by the key under which that output is
// stored.
type restoredRuns []restoredRun

type restoredRun struct{ key, num uint64 }

func (s *Scanner) loadRestoredRuns(view *fsm.View) restoredRuns {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restored == nil || s.epoch != view.Epoch() {
		s.epoch = view.Epoch()
		s.restored = restoredRuns{}
		view.RestoredOutputs(func(key, num uint64) bool {
			s.restored = append(s.restored, restoredRun{key, num})
			return true
		})
		slices.SortFunc(s.restored, func(a, b restoredRun) int { return cmp.Compare(a.key, b.key) })
	}
	return s.restored
}

// firstIndexAtOrAboveKey returns the index of the first run whose storage key is at least minKey.
func (rs restoredRuns) firstIndexAtOrAboveKey(minKey uint64) int {
	i, _ := slices.BinarySearchFunc(rs, minKey, func(r restoredRun, key uint64) int { return cmp.Compare(r.key, key) })
	return i
}

// runForKey returns the number of the run whose output has the given storage key, or 0 if there is none.
func (rs restoredRuns) runForKey(key uint64) uint64 {
	if key < fsm.RestoredKey {
		return key
	}
	if i := rs.firstIndexAtOrAboveKey(key); i < len(rs) && rs[i].key == key {
		return rs[i].num
	}
	return 0
}
