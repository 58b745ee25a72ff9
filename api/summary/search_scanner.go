package summary

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/tidwall/btree"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/grep"
)

// Limits on searches.
const (
	// maxSearches is the number of searches that a node runs at the same time.
	maxSearches = 4
	// admitTimeout is how long a new search waits for another one to finish.
	admitTimeout = 2 * time.Second
	// maxOvertime is how long a search may exceed its budget if it has not completed a single run yet.
	maxOvertime = 10 * time.Second
	// maxBufferedItems limits the runs and lines that a search keeps in memory.
	maxBufferedItems = 20_000
	// bytesPerTurn is the amount of output that a search reads before it lets other searches run.
	bytesPerTurn = 256 << 10
	// maxExtraPendingRuns is the number of runs that may be pending beyond the search's limit. It is also the number of
	// runs that are deferred individually before half of the remaining runs are deferred at once.
	maxExtraPendingRuns = 256
)

// searchLimiter prevents searches from slowing down the node. It admits only maxSearches at a time. The admitted
// searches take turns using worker slots, of which there is one for every two CPU cores.
type searchLimiter struct{ admitted, workers chan struct{} }

func newSearchLimiter() searchLimiter {
	return searchLimiter{make(chan struct{}, maxSearches), make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))}
}

// acquire blocks until the search is admitted and holds a worker slot. If it returns nil, the caller must call release.
func (l searchLimiter) acquire(ctx context.Context) error {
	select {
	case l.admitted <- struct{}{}:
		l.workers <- struct{}{}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(admitTimeout):
		return saltpeter.Errorf(saltpeter.CodeTooMany, "this node is busy with %d other searches", maxSearches).
			WithHint("try again, or ask another node")
	}
}

func (l searchLimiter) release() { <-l.workers; <-l.admitted }

// yieldDuring releases the caller's worker slot while f runs, so that other searches can work.
func (l searchLimiter) yieldDuring(f func()) {
	<-l.workers
	defer func() { l.workers <- struct{}{} }()
	f()
}

// newSearchEnd describes the progress of a search that has not read the runs with numbers below before. oldest is the
// oldest run in the search's scope.
func newSearchEnd(v View, before uint64, oldest *saltpeter.Run) api.SearchEnd {
	if before <= oldest.Num {
		return api.SearchEnd{Complete: true}
	}
	return api.SearchEnd{
		Before: before, Reached: api.Time(newestRunBelow(v, saltpeter.RunFilter{}, before).ClaimedMillis),
	}
}

// runScanner groups the unordered lines of a scan by run, and emits the completed runs newest first. T accumulates the
// lines of one run. If too much is buffered, the oldest runs are deferred to a later scan.
type runScanner[T any] struct {
	// limit is the maximum number of runs to emit, or 0 for no limit.
	limit int
	// onLine adds a matching line to a run's result, and reports whether the result grew.
	onLine func(result *T, r *saltpeter.Run, t *saltpeter.Target, l *grep.Line) (grew bool)
	// onRun receives a completed run, and reports whether to continue.
	onRun func(r *saltpeter.Run, result *T) bool
	// keepAlive is called whenever the scan yields its worker slot, and reports whether to continue.
	keepAlive func(before uint64) bool

	grep.LineMatcher
	limiter  searchLimiter
	matcher  *runMatcher
	deadline time.Time // zero if there is no time limit
	cancel   context.CancelCauseFunc

	// Runs with numbers from before upward are completed. initialBefore is the value that before started with.
	initialBefore, before uint64
	floor                 uint64 // runs with lower numbers are deferred to the next scan
	pending               btree.Map[uint64, *pendingRun[T]]
	rejected              map[uint64]bool  // runs that don't match the query
	target                saltpeter.Target // the target of the previous line
	targetMatches         bool
	buffered              int // pending runs plus the lines or messages stored for them
	deferrals             int // calls to deferOldest in the current scan
	emittedRuns           int
	turnBytes             int // bytes read since the worker slot was last yielded
	stopped               bool
}

// pendingRun is a run for which the scan may still find more lines.
type pendingRun[T any] struct {
	run      *saltpeter.Run
	result   T
	buffered int
	hasMatch bool
}

// errStopped cancels a scan when the search has enough results or has run out of time.
var errStopped = errors.New("the search was stopped")

// scan searches the output of the runs in scope. The caller must hold a worker slot of the searchLimiter.
func (s *runScanner[T]) scan(
	ctx context.Context, summarizer *Summarizer, search *Search, scope searchScope, lines grep.LineMatcher,
) (api.SearchEnd, error) {
	oldest, newest := scope.oldest, scope.newest
	scanCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s.deadline = scope.deadline
	s.cancel = cancel
	s.LineMatcher = lines
	s.limiter = summarizer.service.searchLimiter
	s.matcher = search.newMatcher(summarizer.View)
	s.rejected = map[uint64]bool{}
	s.initialBefore = newest.Num + 1
	s.before = newest.Num + 1
	unreadable := 0
	for s.before > oldest.Num && !s.stopped {
		s.floor = oldest.Num
		s.deferrals = 0
		damaged, err := summarizer.service.Node.Scan(scanCtx, &grep.Scan{
			Matcher:    s,
			MinRun:     s.floor,
			MaxRun:     s.before - 1,
			WantsRun:   s.wantsRun,
			OnMatch:    s.handleLine,
			OnProgress: s.emitCompleted,
		})
		if err != nil && !errors.Is(context.Cause(scanCtx), errStopped) {
			return api.SearchEnd{}, err
		}
		unreadable = max(unreadable, damaged)
	}
	end := newSearchEnd(summarizer.View, s.before, oldest)
	end.Unreadable = unreadable
	end.Complete = end.Complete && unreadable == 0
	end.Missing = summarizer.countMissingOutput(ctx, search, end.Before, func() { s.keepAlive(s.before) })
	return end, nil
}

// May implements [grep.LineMatcher]. It also yields the worker slot after every bytesPerTurn bytes.
func (s *runScanner[T]) May(lines []byte) bool {
	s.turnBytes += len(lines)
	if s.turnBytes >= bytesPerTurn {
		s.turnBytes = 0
		s.limiter.yieldDuring(s.checkShouldStop)
		if s.stopped {
			s.cancel(errStopped)
		}
	}
	return !s.stopped && s.LineMatcher.May(lines)
}

// checkShouldStop sets s.stopped if the search is out of time or keepAlive returns false.
func (s *runScanner[T]) checkShouldStop() {
	s.stopped = s.stopped || s.isOutOfTime() || !s.keepAlive(s.before)
}

// isOutOfTime reports whether the search has passed its deadline. A search that has not completed any run may exceed
// the deadline by maxOvertime.
func (s *runScanner[T]) isOutOfTime() bool {
	if s.deadline.IsZero() {
		return false
	}
	overtime := time.Since(s.deadline)
	if s.before < s.initialBefore {
		return overtime > 0
	}
	return overtime > maxOvertime
}

func (s *runScanner[T]) wantsRun(run uint64) bool { return run >= s.floor && !s.rejected[run] }

func (s *runScanner[T]) handleLine(line grep.Line) {
	entry := s.pendingRunFor(line.Ref.Run)
	if entry == nil {
		return
	}
	if line.Ref != s.target.Ref {
		s.target.Ref = line.Ref
		s.targetMatches = false
		s.matcher.view.TargetsOf(line.Ref.Run, line.Ref.Target, func(t saltpeter.Target) bool {
			s.target = t
			s.targetMatches = s.matcher.PassesTarget(t.Machine, t.State)
			return false
		})
	}
	if s.targetMatches {
		grew := boolToInt(s.onLine(&entry.result, entry.run, &s.target, &line))
		entry.hasMatch = true
		entry.buffered += grew
		s.buffered += grew
	}
	for s.pending.Len() > 1 && s.isOverBufferLimit() {
		s.deferOldest()
	}
}

// isOverBufferLimit reports whether the scanner buffers too many items, or far more runs than it may still emit.
func (s *runScanner[T]) isOverBufferLimit() bool {
	if s.buffered > maxBufferedItems {
		return true
	}
	return s.limit > 0 && s.pending.Len() > s.limit-s.emittedRuns+maxExtraPendingRuns
}

// pendingRunFor returns the pending entry for run number num, and creates it if needed. It returns nil if the run is
// deferred or does not match the query.
func (s *runScanner[T]) pendingRunFor(num uint64) *pendingRun[T] {
	if entry, ok := s.pending.Get(num); ok || !s.wantsRun(num) {
		return entry
	}
	run, ok := s.matcher.view.Run(num)
	if !ok || !s.matcher.filter.Passes(run) || !s.matcher.matchesMachines(run, nil) {
		s.rejected[num] = true
		return nil
	}
	entry := &pendingRun[T]{run: run, buffered: 1}
	s.pending.Set(num, entry)
	s.buffered++
	return entry
}

// deferOldest defers the oldest pending run to the next scan.
//
// A file with 100,000 small runs delivers them oldest first, so each run would displace the previous one. To avoid
// that, deferOldest periodically defers the older half of all remaining runs at once.
func (s *runScanner[T]) deferOldest() {
	oldest, _, _ := s.pending.Min()
	s.floor = oldest + 1
	s.deferrals++
	if s.deferrals%maxExtraPendingRuns == 0 {
		s.floor += (s.before - 1 - s.floor) / 2
	}
	for num, entry, ok := s.pending.Min(); ok && num < s.floor; num, entry, ok = s.pending.Min() {
		s.pending.Delete(num)
		s.buffered -= entry.buffered
	}
}

// emitCompleted emits the pending runs with numbers above completedAbove, for which the scan has found all lines. It
// reports whether the scan should continue.
func (s *runScanner[T]) emitCompleted(completedAbove uint64) bool {
	clear(s.rejected)
	s.limiter.yieldDuring(func() {
		for !s.stopped {
			num, entry, ok := s.pending.Max()
			if !ok || num <= completedAbove {
				break
			}
			s.pending.Delete(num)
			s.buffered -= entry.buffered
			s.before = num
			if entry.hasMatch {
				s.emittedRuns++
				s.stopped = !s.onRun(entry.run, &entry.result) || s.emittedRuns == s.limit
			}
		}
		if !s.stopped {
			s.before = min(s.before, max(completedAbove+1, s.floor))
			s.checkShouldStop()
		}
	})
	return !s.stopped && s.before > s.floor
}
