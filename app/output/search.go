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

	mu       sync.Mutex // guards what follows
	epoch    uint64
	restored restoredRuns // of that epoch; nil until they are needed
}

// NewScanner starts nothing.
func NewScanner(state *fsm.Store) *Scanner { return &Scanner{state: state} }

// keyRange is the lowest and the highest key of a run in a segment.
type keyRange struct{ low, high uint64 }

// Scan reads the output from the newest segment to the oldest, and counts the segments that are damaged. A node that lacks segments refuses
// with CodeUnavailable, on which clients turn to the next node.
func (s *Scanner) Scan(ctx context.Context, scan *grep.Scan) (unreadable int, err error) {
	v, store := s.state.View(), s.state.Output()
	if store == nil {
		scan.Passed(0)
		return 0, nil
	}
	if !store.Complete() {
		return 0, scanError(outlog.ErrNotHere)
	}
	keys, err := s.keysOf(ctx, v, store, scan)
	if err != nil || !scan.Passed(scan.Highest) {
		return 0, scanError(err)
	}
	var ahead []uint64 // for each segment still to read, the newest run that it may have
	more := true
	did, err := store.Search(ctx, &outlog.Query{
		Lines: scan.Lines,
		Segment: func(low, high uint64) bool {
			newest := keys.newestIn(keyRange{low, high}, scan)
			if newest > 0 {
				ahead = append(ahead, newest)
			}
			return newest > 0
		},
		Run: func(key uint64) bool {
			run := keys.restored.runOf(key)
			return scan.Lowest <= run && run <= scan.Highest && scan.Wants(run)
		},
		Found: func(l outlog.Line) {
			ref := saltpeter.TargetRef{Run: keys.restored.runOf(l.Key.Run), Target: l.Key.Target}
			scan.Found(grep.Line{Ref: ref, AtMillis: int64(l.AtMillis), Order: [2]uint64{l.Segment, uint64(l.Place)}, Text: l.Text})
		},
		Next: func() bool {
			if len(ahead) > 1 { // after the last segment there may be lines whose beginning was unreadable
				ahead = ahead[1:]
				more = s.state.View().Epoch() == v.Epoch() && scan.Passed(slices.Max(ahead))
			}
			return more
		},
	})
	if s.state.View().Epoch() != v.Epoch() {
		err = outlog.ErrStale
	}
	if err == nil && more {
		scan.Passed(0)
	}
	return did.Unread, scanError(err)
}

func scanError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, outlog.ErrNotHere):
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node can't search yet: it is still fetching output from the others").WithHint("try again, or ask another node")
	case errors.Is(err, outlog.ErrStale):
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node's state was replaced during the search").WithHint("try again")
	}
	return fmt.Errorf("search output: %w", err)
}

// storedKeys says which runs the keys in the segments stand for.
type storedKeys struct {
	restored restoredRuns
	// mixed has the highest run number in each segment that has both kinds of keys. Its range doesn't tell.
	mixed map[keyRange]uint64
}

// keysOf reads nothing unless the store has output from a backup.
func (s *Scanner) keysOf(ctx context.Context, v *fsm.View, store *outlog.Store, scan *grep.Scan) (storedKeys, error) {
	keys, some := storedKeys{mixed: map[keyRange]uint64{}}, false
	var mixed []keyRange
	var highest uint64
	_, err := store.Search(ctx, &outlog.Query{
		Lines: scan.Lines,
		Segment: func(low, high uint64) bool {
			if some = some || high >= fsm.RestoredKey; low > scan.Highest || high < fsm.RestoredKey {
				return false
			}
			mixed = append(mixed, keyRange{low, high})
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
	if some {
		keys.restored = s.restoredIn(v)
	}
	return keys, err
}

// newestIn gives the newest run of a scan that a segment may have, 0 if it has none.
func (k storedKeys) newestIn(segment keyRange, scan *grep.Scan) (newest uint64) {
	if high := cmp.Or(k.mixed[segment], segment.high); segment.low <= scan.Highest && high >= scan.Lowest {
		newest = min(high, scan.Highest)
	}
	for _, r := range k.restored[k.restored.from(segment.low):k.restored.from(segment.high+1)] {
		if scan.Lowest <= r.num && r.num <= scan.Highest {
			newest = max(newest, r.num)
		}
	}
	return newest
}

// restoredRuns are the runs whose output came with a backup, sorted by key.
type restoredRuns []restoredRun

type restoredRun struct{ key, num uint64 }

func (s *Scanner) restoredIn(v *fsm.View) restoredRuns {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restored == nil || s.epoch != v.Epoch() {
		s.epoch, s.restored = v.Epoch(), restoredRuns{}
		v.RestoredOutputs(func(key, num uint64) bool {
			s.restored = append(s.restored, restoredRun{key, num})
			return true
		})
		slices.SortFunc(s.restored, func(a, b restoredRun) int { return cmp.Compare(a.key, b.key) })
	}
	return s.restored
}

// from gives the position of the first run whose key is not lower.
func (rs restoredRuns) from(key uint64) int {
	i, _ := slices.BinarySearchFunc(rs, key, func(r restoredRun, key uint64) int { return cmp.Compare(r.key, key) })
	return i
}

// runOf gives the number of the run that a key stands for, 0 if there is none.
func (rs restoredRuns) runOf(key uint64) uint64 {
	if key < fsm.RestoredKey {
		return key
	}
	if i := rs.from(key); i < len(rs) && rs[i].key == key {
		return rs[i].num
	}
	return 0
}
