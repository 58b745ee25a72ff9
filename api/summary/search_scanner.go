package summary

import (
	"context"
	"errors"
	"time"

	"github.com/tidwall/btree"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/grep"
)

// A search consists of one or more scans. A scan reads the node's output in whatever order it is stored, but the search
// must deliver whole runs, newest (highest number) first. So the scanner buffers the matching lines of each run, which
// is then "pending". From time to time, the node reports that it has read all runs above some number. These runs are
// "completed", and the scanner emits them.
//
// If the buffer grows too large, the scanner "defers" the oldest pending runs: it discards their lines, and reads them
// again in the next scan. At any time, the run numbers fall into three ranges:
//
//	num < lowestInScan                   deferred to the next scan
//	lowestInScan <= num < completedFrom  covered by the current scan
//	completedFrom <= num                 completed
//
// Searches share a few worker slots (see searchLimiter). The scanner holds one, and gives it up at intervals.

const (
	// maxSearchOvertime is how far a search may exceed its time limit in order to finish at least one run.
	maxSearchOvertime = 10 * time.Second
	// maxBufferedItems limits how many runs and lines, taken together, a search keeps in memory.
	maxBufferedItems = 20_000
	// bytesPerTurn is the amount of output that a search reads before it lets other searches run.
	bytesPerTurn = 256 << 10
	// maxExtraPendingRuns is how many runs a search may buffer beyond the number that it still needs for its result.
	// This limits the search's memory use.
	maxExtraPendingRuns = 256
	// deferralsPerHalving controls how fast a scan sheds work when its buffer is full. The scan normally defers one run
	// at a time to the next scan. After this many deferrals, it defers the older half of its range at once.
	deferralsPerHalving = 256
)

// runOutputScanner searches the stored output of runs. It combines the matching lines of each run into one result of
// type T, and emits these results newest run first.
type runOutputScanner[T any] struct {
	// The caller sets the fields in this first block.

	// limit is the maximum number of runs to emit, or 0 for no limit.
	limit int
	// includesReasons makes the scanner also search the recorded reasons for failures, as if they were lines of output.
	includesReasons bool
	// onLine adds a matching line to a run's result, and reports whether the result grew.
	onLine func(result *T, r *model.Run, t *model.Target, l *grep.MatchedLine) (grew bool)
	// onRun receives a completed run, and reports whether to continue.
	onRun func(r *model.Run, result *T) bool
	// keepAlive is called whenever the scanner pauses for other searches, and reports whether to continue. The runs
	// numbered below before are still to be emitted.
	keepAlive func(before uint64) bool

	// The remaining fields hold the state of a search in progress.

	grep.LineMatcher // matches lines against the search text; the scanner overrides its MayMatch method

	limiter  searchLimiter
	matcher  *runMatcher // matches runs and machines against the query
	deadline time.Time   // zero if there is no time limit
	cancel   context.CancelCauseFunc

	// completedFrom tracks the search's progress: it is done with this run number and all higher ones.
	// initialCompletedFrom is the value at the beginning of the search.
	initialCompletedFrom, completedFrom uint64
	// lowestInScan is the lowest run number that the current scan covers. Older runs are left for the next scan.
	lowestInScan uint64

	pending  btree.Map[uint64, *partiallyScannedRun[T]] // keyed by run number
	rejected map[uint64]bool                            // the runs that are known not to match the query

	target        model.Target // the machine that printed the previous matching line
	targetMatches bool         // true if that machine matches the query

	buffered    int  // the number of pending runs, plus the lines or messages stored for them
	deferrals   int  // the number of calls to deferOldestRunToNextScan in the current scan
	emittedRuns int  // the number of runs passed to onRun
	turnBytes   int  // the bytes read since other searches last got a turn
	stopped     bool // true once the search has enough results or is out of time
}

// partiallyScannedRun is a run for which the scan may still find more lines.
type partiallyScannedRun[T any] struct {
	run      *model.Run
	result   T
	buffered int // this run's share of runOutputScanner.buffered
	hasMatch bool
}

// errSearchStopped cancels a scan when the search has enough results or has run out of time.
var errSearchStopped = errors.New("the search was stopped")

// scan searches the output of the given range of runs. The returned SearchEnd says how far back in the history the
// search got. The caller must have acquired the searchLimiter.
func (s *runOutputScanner[T]) scan(
	ctx context.Context, summarizer *Summarizer, search *Search, scope searchRunRange, pattern *grep.Pattern,
) (api.SearchEnd, error) {
	oldest, newest := scope.oldest, scope.newest
	scanCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	s.deadline = scope.deadline
	s.cancel = cancel
	s.LineMatcher = pattern
	pattern.ShouldContinue = func() bool { return s.pause() && ctx.Err() == nil }
	s.limiter = summarizer.service.searchLimiter
	s.matcher = search.newMatcher(summarizer.View)
	s.rejected = map[uint64]bool{}
	s.initialCompletedFrom = newest.Num + 1
	s.completedFrom = newest.Num + 1

	// One scan is enough, unless it has to defer runs to save memory.
	unreadable := 0 // the number of damaged output files
	for s.completedFrom > oldest.Num && !s.stopped {
		s.lowestInScan = oldest.Num
		s.deferrals = 0
		unreadableInScan, err := summarizer.service.Node.ScanOutput(scanCtx, &grep.ScanRequest{
			Matcher:    s,
			MinRun:     s.lowestInScan,
			MaxRun:     s.completedFrom - 1,
			WantsRun:   s.wantsRun,
			OnMatch:    s.handleLine,
			OnProgress: s.searchReasonsAndEmitRuns, // calls emitCompletedRuns
		})
		if err != nil && !errors.Is(context.Cause(scanCtx), errSearchStopped) {
			return api.SearchEnd{}, err
		}
		unreadable = max(unreadable, unreadableInScan)
	}

	end := newSearchProgress(summarizer.View, s.completedFrom, oldest)
	end.Unreadable = unreadable
	end.Complete = end.Complete && unreadable == 0
	keepAlive := func() { s.keepAlive(s.completedFrom) }
	end.Missing = summarizer.countMissingOutput(ctx, search, end.Before, keepAlive)
	return end, nil
}

// MayMatch implements [grep.LineMatcher]. It reports whether a block of lines may contain a match. It also pauses from
// time to time to let other searches run.
func (s *runOutputScanner[T]) MayMatch(lines []byte) bool {
	// All scanned output passes through this method, so it is a good place to take turns with other searches.
	s.turnBytes += len(lines)
	if s.turnBytes >= bytesPerTurn {
		s.pause()
	}
	return !s.stopped && s.LineMatcher.MayMatch(lines)
}

// pause lets other searches run, and reports whether this one goes on.
func (s *runOutputScanner[T]) pause() bool {
	s.turnBytes = 0
	s.limiter.yieldWorkerSlotWhile(s.updateStoppedFlag)
	if s.stopped {
		s.cancel(errSearchStopped)
	}
	return !s.stopped
}

// updateStoppedFlag sets s.stopped if the search is out of time or keepAlive returns false.
func (s *runOutputScanner[T]) updateStoppedFlag() {
	if s.stopped || s.isOutOfTime() {
		s.stopped = true
		return
	}
	s.stopped = !s.keepAlive(s.completedFrom)
}

// isOutOfTime reports whether the search has passed its deadline. A search that has not finished a single run yet gets
// extra time (maxSearchOvertime), so that even a slow search makes progress.
func (s *runOutputScanner[T]) isOutOfTime() bool {
	if s.deadline.IsZero() {
		return false
	}
	overtime := time.Since(s.deadline)
	hasCompletedARun := s.completedFrom < s.initialCompletedFrom
	if hasCompletedARun {
		return overtime > 0
	}
	return overtime > maxSearchOvertime
}

// wantsRun reports whether the current scan still needs the output of the run with the given number.
func (s *runOutputScanner[T]) wantsRun(run uint64) bool {
	return run >= s.lowestInScan && !s.rejected[run]
}

// handleLine buffers a matching line, if its run and its machine match the query.
func (s *runOutputScanner[T]) handleLine(line grep.MatchedLine) {
	entry := s.getOrAddPendingRun(line.Ref.Run)
	if entry == nil {
		return
	}

	// Consecutive lines usually come from the same machine, so look it up only when it changes.
	if line.Ref != s.target.Ref {
		s.target.Ref = line.Ref
		s.targetMatches = false
		// TargetsOf yields the run's machines, beginning with the given one.
		s.matcher.view.TargetsOf(line.Ref.Run, line.Ref.Target, func(t model.Target) bool {
			s.target = t
			s.targetMatches = s.matcher.MatchesMachine(t.Machine, t.State)
			return false // read only this machine
		})
	}
	if s.targetMatches {
		s.addLine(entry, &s.target, &line)
	}

	// Keep at least one run, so that the scan makes progress.
	for s.pending.Len() > 1 && s.isOverBufferLimit() {
		s.deferOldestRunToNextScan()
	}
}

func (s *runOutputScanner[T]) addLine(entry *partiallyScannedRun[T], t *model.Target, line *grep.MatchedLine) {
	grew := s.onLine(&entry.result, entry.run, t, line)
	entry.hasMatch = true
	if grew {
		entry.buffered++
		s.buffered++
	}
}

// isOverBufferLimit reports whether the scanner holds too much in memory. That is the case if it has more than
// maxBufferedItems items, or far more pending runs than it needs to finish the search.
func (s *runOutputScanner[T]) isOverBufferLimit() bool {
	if s.buffered > maxBufferedItems {
		return true
	}
	runsStillNeeded := s.limit - s.emittedRuns
	return s.limit > 0 && s.pending.Len() > runsStillNeeded+maxExtraPendingRuns
}

// getOrAddPendingRun returns the buffer that collects a run's matching lines, creating it if needed. It returns nil if
// the query excludes the run, or if a later scan will handle the run.
func (s *runOutputScanner[T]) getOrAddPendingRun(num uint64) *partiallyScannedRun[T] {
	if entry, ok := s.pending.Get(num); ok {
		return entry
	}
	if !s.wantsRun(num) {
		return nil
	}

	run, ok := s.matcher.view.Run(num)
	var anyMachine *model.Target
	if !ok || !s.matcher.filter.Matches(run) || !s.matcher.matchesRemainingConditions(run, anyMachine) {
		s.rejected[num] = true
		return nil
	}

	entry := &partiallyScannedRun[T]{run: run, buffered: 1} // the run itself counts as one item
	s.pending.Set(num, entry)
	s.buffered++
	return entry
}

// deferOldestRunToNextScan frees memory by leaving the oldest pending run for the next scan. From time to time, it
// defers many runs at once.
func (s *runOutputScanner[T]) deferOldestRunToNextScan() {
	oldest, _, _ := s.pending.Min()
	s.lowestInScan = oldest + 1

	// Deferring runs one by one can be slow. If a file stores 100,000 small runs, oldest first, each would be buffered
	// and then discarded. So from time to time, defer the older half of the scan's range at once.
	s.deferrals++
	if s.deferrals%deferralsPerHalving == 0 {
		highestInScan := s.completedFrom - 1
		s.lowestInScan += (highestInScan - s.lowestInScan) / 2
	}

	// Discard the pending runs that are now outside the scan.
	for {
		num, entry, ok := s.pending.Min()
		if !ok || num >= s.lowestInScan {
			return
		}
		s.pending.Delete(num)
		s.buffered -= entry.buffered
	}
}

// emitCompletedRuns emits each pending run whose number is greater than completedAbove, newest first. The caller must
// have finished searching those runs. The result is true if the current scan should continue.
func (s *runOutputScanner[T]) emitCompletedRuns(completedAbove uint64) bool {
	clear(s.rejected) // only a cache, which would otherwise keep growing

	// The callbacks may block, so let other searches work meanwhile.
	s.limiter.yieldWorkerSlotWhile(func() {
		for !s.stopped {
			num, entry, ok := s.pending.Max()
			if !ok || num <= completedAbove {
				break
			}
			s.emitRun(num, entry)
		}
		if s.stopped {
			return
		}

		// The runs without matching lines are completed too, except the deferred ones.
		lowestCompleted := max(completedAbove+1, s.lowestInScan)
		s.completedFrom = min(s.completedFrom, lowestCompleted)
		s.updateStoppedFlag()
	})
	scanHasRunsLeft := s.completedFrom > s.lowestInScan
	return !s.stopped && scanHasRunsLeft
}

// emitRun removes a completed run from the buffer, and passes it to s.onRun if it has a match. It stops the search if
// no more runs are wanted.
func (s *runOutputScanner[T]) emitRun(num uint64, entry *partiallyScannedRun[T]) {
	s.pending.Delete(num)
	s.buffered -= entry.buffered
	s.completedFrom = num
	if !entry.hasMatch {
		return
	}

	s.emittedRuns++
	wantsMore := s.onRun(entry.run, &entry.result)
	s.stopped = !wantsMore || s.emittedRuns == s.limit
}
