package output

import (
	"cmp"
	"context"
	"slices"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// A search selects runs by number, but the output store knows only storage keys. Usually they are the same, because a
// run's output is stored with the run's number as its key. The exception is output that was restored from a backup,
// whose keys start at fsm.MinRestoredOutputKey. This file translates keys to run numbers.
//
// Output is stored in files called segments. A segment is "mixed" if it holds both ordinary and restored output.

// storageKeyRange is the inclusive range of keys that hold a run's output in one segment file.
type storageKeyRange struct{ low, high uint64 }

// runsByStorageKey maps keys in the output store to the runs that produced the output. It is used by searches.
type runsByStorageKey struct {
	restored restoredRuns
	// highestOrdinaryRun holds, for each mixed segment, the highest run number among the output that was not restored.
	// The segment's key range does not show this number, because restored output has higher keys.
	highestOrdinaryRun map[storageKeyRange]uint64
}

// indexRunsByStorageKey builds an index that tells a search which run is stored under each storage key. It reads output
// files only if some output was restored from a backup.
func (s *Scanner) indexRunsByStorageKey(
	ctx context.Context, view *fsm.View, store *outlog.Store, scan *grep.ScanRequest,
) (runsByStorageKey, error) {
	mixed := mixedSegmentScan{maxRun: scan.MaxRun, highestOrdinaryRun: map[storageKeyRange]uint64{}}

	// This search serves only to list the keys in the mixed segments. visitKey keeps it from matching lines.
	_, err := store.Search(ctx, &outlog.SearchQuery{
		Lines:          scan.Matcher,
		WantsSegment:   mixed.selectSegment,
		WantsRun:       mixed.visitKey,
		ShouldContinue: mixed.finishSegment,
	})

	index := runsByStorageKey{highestOrdinaryRun: mixed.highestOrdinaryRun}
	if mixed.sawRestoredOutput {
		index.restored = s.loadRestoredRuns(view)
	}
	return index, err
}

// mixedSegmentScan examines the segment files that mix ordinary output with output restored from a backup. For each
// file, it finds the highest run number in the ordinary output.
//
// The store first calls selectSegment for all files. It then reads the selected files in the same order. It calls
// visitKey for the keys in a file, and finishSegment at the end of that file.
type mixedSegmentScan struct {
	maxRun uint64 // the highest run number that the search needs

	pending          []storageKeyRange // the selected segments that are not finished; the first is being read
	highestInCurrent uint64            // the highest ordinary run so far in the segment that is being read

	highestOrdinaryRun map[storageKeyRange]uint64
	sawRestoredOutput  bool // in any segment, selected or not
}

// selectSegment reports whether to read the segment with the given range of keys.
func (m *mixedSegmentScan) selectSegment(low, high uint64) bool {
	if high < fsm.MinRestoredOutputKey {
		return false
	}
	m.sawRestoredOutput = true
	if low > m.maxRun {
		return false // the search needs no ordinary output from this segment
	}
	m.pending = append(m.pending, storageKeyRange{low, high})
	return true
}

// visitKey tracks the highest key in the current segment, ignoring output that was restored from a backup. It always
// returns false, because this scan needs only the keys.
func (m *mixedSegmentScan) visitKey(key uint64) (searchLines bool) {
	if key < fsm.MinRestoredOutputKey {
		m.highestInCurrent = max(m.highestInCurrent, key)
	}
	return false
}

// finishSegment records the result for the segment that was just read.
func (m *mixedSegmentScan) finishSegment() (keepGoing bool) {
	if len(m.pending) == 0 {
		return true // the store makes one extra call at the end
	}
	segment := m.pending[0]
	m.pending = m.pending[1:]

	// Several segments can have the same key range, so keep the maximum.
	m.highestOrdinaryRun[segment] = max(m.highestOrdinaryRun[segment], m.highestInCurrent)
	m.highestInCurrent = 0
	return true
}

// newestRunInSegment returns the number of the newest run that may have output in a segment file. It considers only
// runs between scan.MinRun and scan.MaxRun, and returns 0 if there is none.
func (k runsByStorageKey) newestRunInSegment(segment storageKeyRange, scan *grep.ScanRequest) (newest uint64) {
	// Consider the ordinary output, whose keys are run numbers.
	highestRun := k.highestOrdinaryRun[segment]
	if highestRun == 0 {
		highestRun = segment.high // nothing was recorded, usually because the segment is not mixed
	}
	if segment.low <= scan.MaxRun && highestRun >= scan.MinRun {
		newest = min(highestRun, scan.MaxRun)
	}

	// Consider the restored output.
	start := k.restored.firstIndexAtOrAboveKey(segment.low)
	end := k.restored.firstIndexAtOrAboveKey(segment.high + 1)
	for _, r := range k.restored[start:end] {
		if scan.MinRun <= r.num && r.num <= scan.MaxRun {
			newest = max(newest, r.num)
		}
	}
	return newest
}

// restoredRuns lists the runs whose output was restored from a backup. It is sorted by each run's key in the output
// store.
type restoredRuns []restoredRun

// restoredRun pairs a run's number with the key under which its restored output is stored.
type restoredRun struct{ key, num uint64 }

// loadRestoredRuns returns the runs whose output was restored from a backup. Listing them is expensive, so the result
// is cached until view.Epoch changes. Every restore changes the epoch.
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
	if key < fsm.MinRestoredOutputKey {
		return key
	}
	if i := rs.firstIndexAtOrAboveKey(key); i < len(rs) && rs[i].key == key {
		return rs[i].num
	}
	return 0
}
