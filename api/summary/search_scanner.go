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
	// maxConcurrentSearches is the number of searches that a node runs at the same time.
	maxConcurrentSearches = 4
	// searchAdmitTimeout is how long a new search waits for another one to finish.
	searchAdmitTimeout = 2 * time.Second
	// maxSearchOvertime is the extra time that a search gets, beyond its budget, to finish its first run.
	maxSearchOvertime = 10 * time.Second
	// maxBufferedItems limits the runs and lines that a search keeps in memory.
	maxBufferedItems = 20_000
	// bytesPerTurn is the amount of output that a search reads before it lets other searches run.
	bytesPerTurn = 256 << 10
	// maxExtraPendingRuns limits the surplus runs in a search's buffer. A search that still needs n runs may buffer
	// n+maxExtraPendingRuns. deferOldestRunToNextScan also uses this number, to decide when to halve the scan's range.
	maxExtraPendingRuns = 256
)

// searchLimiter keeps output searches from slowing down the node. It admits at most maxConcurrentSearches at a time.
// The admitted searches take turns on the worker slots, of which there is one per two CPU cores.
type searchLimiter struct{ admitted, workers chan struct{} }

func newSearchLimiter() searchLimiter {
	return searchLimiter{
		make(chan struct{}, maxConcurrentSearches), make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1)),
	}
}

// acquire blocks until the search is admitted and holds a worker slot. If it returns nil, the caller must call release.
func (l searchLimiter) acquire(ctx context.Context) error {
	select {
	case l.admitted <- struct{}{}:
		l.workers <- struct{}{}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(searchAdmitTimeout):
		return saltpeter.Errorf(saltpeter.CodeTooMany, "this node is busy with %d other searches",
			maxConcurrentSearches).
			WithHint("try again, or ask another node")
	}
}

func (l searchLimiter) release() { <-l.workers; <-l.admitted }

// yieldWorkerSlotWhile gives up the caller's worker slot while f runs, so that other searches can work.
func (l searchLimiter) yieldWorkerSlotWhile(f func()) {
	<-l.workers
	defer func() { l.workers <- struct{}{} }()
	f()
}

// newSearchProgress describes how far back a search has read. Runs numbered below beforeNum are still unread.
// oldestInScope is the last run that the search has to read.
func newSearchProgress(v View, beforeNum uint64, oldestInScope *saltpeter.Run) api.SearchEnd {
	if beforeNum <= oldestInScope.Num {
		return api.SearchEnd{Complete: true}
	}
	return api.SearchEnd{
		Before: beforeNum, Reached: api.Time(newestRunBeforeNumber(v, saltpeter.RunFilter{}, beforeNum).ClaimedMillis),
	}
}

// runOutputScanner turns the unordered matching lines of an output search into one result per run, emitted newest run
// first. T is the type of that result. If too many lines are buffered, the oldest runs are left for a later scan.
type runOutputScanner[T any] struct {
	// limit is the maximum number of runs to emit, or 0 for no limit.
	limit int
	// includesReasons makes the scanner treat the recorded reasons for failures as lines of output.
	includesReasons bool
	// onLine adds a matching line to a run's result, and reports whether the result grew.
	onLine func(result *T, r *saltpeter.Run, t *saltpeter.Target, l *grep.MatchedLine) (grew bool)
	// onRun receives a completed run, and reports whether to continue.
	onRun func(r *saltpeter.Run, result *T) bool
	// keepAlive is called whenever the scan yields its worker slot, and reports whether to continue.
	keepAlive func(before uint64) bool

	grep.LineMatcher
	limiter  searchLimiter
	matcher  *runMatcher
	deadline time.Time // zero if there is no time limit
	cancel   context.CancelCauseFunc

	// Runs with numbers of at least completedFrom are completed. initialCompletedFrom is its value when the search
	// began.
	initialCompletedFrom, completedFrom uint64
	floor                               uint64 // runs with lower numbers are deferred to the next scan
	pending                             btree.Map[uint64, *partiallyScannedRun[T]]
	rejected                            map[uint64]bool  // runs that don't match the query
	target                              saltpeter.Target // the target of the previous line
	targetMatches                       bool
	buffered                            int // pending runs plus the lines or messages stored for them
	deferrals                           int // calls to deferOldestRunToNextScan in the current scan
	emittedRuns                         int
	turnBytes                           int // bytes read since the worker slot was last yielded
	stopped                             bool
}

// partiallyScannedRun is a run for which the scan may still find more lines.
type partiallyScannedRun[T any] struct {
	run      *saltpeter.Run
	result   T
	buffered int
	hasMatch bool
}

// errSearchStopped cancels a scan when the search has enough results or has run out of time.
var errSearchStopped = errors.New("the search was stopped")

// scan searches the output of the runs in the given range. The caller must have acquired the searchLimiter.
func (s *runOutputScanner[T]) scan(
	ctx context.Context, summarizer *Summarizer, search *Search, scope searchRunRange, lines grep.LineMatcher,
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
	s.initialCompletedFrom = newest.Num + 1
	s.completedFrom = newest.Num + 1
	unreadable := 0
	for s.completedFrom > oldest.Num && !s.stopped {
		s.floor = oldest.Num
		s.deferrals = 0
		damaged, err := summarizer.service.Node.Scan(scanCtx, &grep.ScanRequest{
			Matcher:    s,
			MinRun:     s.floor,
			MaxRun:     s.completedFrom - 1,
			WantsRun:   s.wantsRun,
			OnMatch:    s.handleLine,
			OnProgress: s.searchReasonsAndEmitRuns,
		})
		if err != nil && !errors.Is(context.Cause(scanCtx), errSearchStopped) {
			return api.SearchEnd{}, err
		}
		unreadable = max(unreadable, damaged)
	}
	end := newSearchProgress(summarizer.View, s.completedFrom, oldest)
	end.Unreadable = unreadable
	end.Complete = end.Complete && unreadable == 0
	end.Missing = summarizer.countMissingOutput(ctx, search, end.Before, func() { s.keepAlive(s.completedFrom) })
	return end, nil
}

// May implements [grep.LineMatcher] by reporting whether the lines may contain a match. After every bytesPerTurn bytes,
// it also lets other searches take a turn.
func (s *runOutputScanner[T]) May(lines []byte) bool {
	s.turnBytes += len(lines)
	if s.turnBytes >= bytesPerTurn {
		s.turnBytes = 0
		s.limiter.yieldWorkerSlotWhile(s.updateStoppedFlag)
		if s.stopped {
			s.cancel(errSearchStopped)
		}
	}
	return !s.stopped && s.LineMatcher.May(lines)
}

// updateStoppedFlag sets s.stopped if the search is out of time or keepAlive returns false.
func (s *runOutputScanner[T]) updateStoppedFlag() {
	s.stopped = s.stopped || s.isOutOfTime() || !s.keepAlive(s.completedFrom)
}

// isOutOfTime reports whether the search has passed its deadline. Until the search has finished its first run, the
// deadline is extended by maxSearchOvertime.
func (s *runOutputScanner[T]) isOutOfTime() bool {
	if s.deadline.IsZero() {
		return false
	}
	overtime := time.Since(s.deadline)
	if s.completedFrom < s.initialCompletedFrom {
		return overtime > 0
	}
	return overtime > maxSearchOvertime
}

func (s *runOutputScanner[T]) wantsRun(run uint64) bool { return run >= s.floor && !s.rejected[run] }

func (s *runOutputScanner[T]) handleLine(line grep.MatchedLine) {
	entry := s.getOrAddPendingRun(line.Ref.Run)
	if entry == nil {
		return
	}
	if line.Ref != s.target.Ref {
		s.target.Ref = line.Ref
		s.targetMatches = false
		s.matcher.view.TargetsOf(line.Ref.Run, line.Ref.Target, func(t saltpeter.Target) bool {
			s.target = t
			s.targetMatches = s.matcher.MatchesMachine(t.Machine, t.State)
			return false
		})
	}
	if s.targetMatches {
		s.addLine(entry, &s.target, &line)
	}
	for s.pending.Len() > 1 && s.isOverBufferLimit() {
		s.deferOldestRunToNextScan()
	}
}

func (s *runOutputScanner[T]) addLine(entry *partiallyScannedRun[T], t *saltpeter.Target, line *grep.MatchedLine) {
	grew := boolToInt(s.onLine(&entry.result, entry.run, t, line))
	entry.hasMatch = true
	entry.buffered += grew
	s.buffered += grew
}

// isOverBufferLimit reports whether the scanner holds too much in memory. That is so if it buffers more than
// maxBufferedItems lines and runs, or far more runs than it may still return.
func (s *runOutputScanner[T]) isOverBufferLimit() bool {
	if s.buffered > maxBufferedItems {
		return true
	}
	return s.limit > 0 && s.pending.Len() > s.limit-s.emittedRuns+maxExtraPendingRuns
}

// getOrAddPendingRun returns the buffer for a run's matching lines, and creates it if needed. It returns nil if the run
// does not match the query, or is left for a later scan.
func (s *runOutputScanner[T]) getOrAddPendingRun(num uint64) *partiallyScannedRun[T] {
	if entry, ok := s.pending.Get(num); ok || !s.wantsRun(num) {
		return entry
	}
	run, ok := s.matcher.view.Run(num)
	if !ok || !s.matcher.filter.Passes(run) || !s.matcher.matchesRemainingConditions(run, nil) {
		s.rejected[num] = true
		return nil
	}
	entry := &partiallyScannedRun[T]{run: run, buffered: 1}
	s.pending.Set(num, entry)
	s.buffered++
	return entry
}

// deferOldestRunToNextScan frees memory by dropping the oldest buffered run. The next scan reads that run again.
//
// Dropping runs one by one can be slow: if a file stores 100,000 small runs, oldest first, each would be buffered and
// then dropped. So after every maxExtraPendingRuns calls, the older half of the remaining runs is deferred at once.
func (s *runOutputScanner[T]) deferOldestRunToNextScan() {
	oldest, _, _ := s.pending.Min()
	s.floor = oldest + 1
	s.deferrals++
	if s.deferrals%maxExtraPendingRuns == 0 {
		s.floor += (s.completedFrom - 1 - s.floor) / 2
	}
	for num, entry, ok := s.pending.Min(); ok && num < s.floor; num, entry, ok = s.pending.Min() {
		s.pending.Delete(num)
		s.buffered -= entry.buffered
	}
}

// emitCompletedRuns passes the fully scanned runs to the onRun callback, and reports whether the scan should continue.
// A run is fully scanned if its number is greater than completedAbove.
func (s *runOutputScanner[T]) emitCompletedRuns(completedAbove uint64) bool {
	clear(s.rejected)
	s.limiter.yieldWorkerSlotWhile(func() {
		for !s.stopped {
			num, entry, ok := s.pending.Max()
			if !ok || num <= completedAbove {
				break
			}
			s.pending.Delete(num)
			s.buffered -= entry.buffered
			s.completedFrom = num
			if entry.hasMatch {
				s.emittedRuns++
				s.stopped = !s.onRun(entry.run, &entry.result) || s.emittedRuns == s.limit
			}
		}
		if !s.stopped {
			s.completedFrom = min(s.completedFrom, max(completedAbove+1, s.floor))
			s.updateStoppedFlag()
		}
	})
	return !s.stopped && s.completedFrom > s.floor
}
