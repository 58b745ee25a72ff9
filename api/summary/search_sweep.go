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

// Bounds of searches.
const (
	maxSearches = 4                // at a time on a node
	searchWait  = 2 * time.Second  // for one of them to end
	overtime    = 10 * time.Second // beyond its budget, for a search that has not finished a single run
	maxHeld     = 20_000           // runs and lines that a search keeps in memory
	turnBytes   = 256 << 10        // of output that are searched in one turn
	crowded     = 256              // runs that may wait beyond the limit, and that are put off one by one
)

// searches keeps searches from slowing the node down: few are admitted, and they take turns on half of the cores.
type searches struct{ admitted, turns chan struct{} }

func newSearches() searches {
	return searches{make(chan struct{}, maxSearches), make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))}
}

// admit returns when a search has its place and its turn. The caller must call leave.
func (s searches) admit(ctx context.Context) error {
	select {
	case s.admitted <- struct{}{}:
		s.turns <- struct{}{}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(searchWait):
		return saltpeter.Errorf(saltpeter.CodeTooMany, "this node is busy with %d other searches", maxSearches).WithHint("try again, or ask another node")
	}
}

func (s searches) leave() { <-s.turns; <-s.admitted }

// pause lets other searches work while f runs.
func (s searches) pause(f func()) {
	<-s.turns
	defer func() { s.turns <- struct{}{} }()
	f()
}

// newestBelow gives the newest run that passes a filter and has a number below before (0 = any); nil if there is none.
func newestBelow(v View, f saltpeter.RunFilter, before uint64) (found *saltpeter.Run) {
	f.Before = before
	v.FindRuns(f, func(r *saltpeter.Run, _ *saltpeter.Target) bool { found = r; return false })
	return found
}

// endAt says how far a search came that has not read the runs below before.
func endAt(v View, before uint64, oldest *saltpeter.Run) api.SearchEnd {
	if before <= oldest.Num {
		return api.SearchEnd{Complete: true}
	}
	return api.SearchEnd{Before: before, Reached: api.Time(newestBelow(v, saltpeter.RunFilter{}, before).ClaimedMillis)}
}

// sweep puts the lines of a scan, which come in no order, together by run, and hands the runs on newest first. T is what is kept of a run.
// When too much is waiting, the oldest runs are put off to another scan.
type sweep[T any] struct {
	limit int                                                                            // of runs; 0 = all
	add   func(kept *T, r *saltpeter.Run, t *saltpeter.Target, l *grep.Line) (grew bool) // takes a line
	done  func(r *saltpeter.Run, kept *T) bool                                           // takes a complete run, and says whether to continue
	alive func(before uint64) bool                                                       // is called between turns, and says whether to continue

	grep.Lines
	searches searches
	filter   *runMatcher
	until    time.Time // zero = no limit
	cancel   context.CancelCauseFunc

	start, before uint64 // runs from before on are done; start is its first value
	floor         uint64 // runs below it are left to the next scan
	waiting       btree.Map[uint64, *waitingRun[T]]
	rejected      map[uint64]bool  // by the filter
	target        saltpeter.Target // of the last line
	targetWanted  bool
	held, putOff  int
	handed, read  int // runs; bytes in this turn
	stopped       bool
}

type waitingRun[T any] struct {
	run   *saltpeter.Run
	kept  T
	held  int
	found bool
}

// errStopped ends a scan whose caller has enough.
var errStopped = errors.New("the search was stopped")

// run scans the output of the runs in scope. The caller must hold a turn.
func (w *sweep[T]) run(
	ctx context.Context, sc *Summarizer, s *Search, scope searchScope, lines grep.Lines,
) (api.SearchEnd, error) {
	oldest, newest := scope.oldest, scope.newest
	scanCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w.until, w.cancel = scope.until, cancel
	w.Lines, w.searches, w.filter, w.rejected = lines, sc.m.searches, s.matcher(sc.View), map[uint64]bool{}
	w.start, w.before = newest.Num+1, newest.Num+1
	unreadable := 0
	for w.before > oldest.Num && !w.stopped {
		w.floor, w.putOff = oldest.Num, 0
		unread, err := sc.m.Node.Scan(scanCtx, &grep.Scan{
			Lines: w, Lowest: w.floor, Highest: w.before - 1, Wants: w.wants, Found: w.found, Passed: w.passed,
		})
		if err != nil && !errors.Is(context.Cause(scanCtx), errStopped) {
			return api.SearchEnd{}, err
		}
		unreadable = max(unreadable, unread)
	}
	end := endAt(sc.View, w.before, oldest)
	end.Unreadable, end.Complete = unreadable, end.Complete && unreadable == 0
	end.Missing = sc.countMissingOutput(ctx, s, end.Before, func() { w.alive(w.before) })
	return end, nil
}

// May implements grep.Lines, and ends the turn when enough was read.
func (w *sweep[T]) May(lines []byte) bool {
	if w.read += len(lines); w.read >= turnBytes {
		w.read = 0
		if w.searches.pause(w.checkIn); w.stopped {
			w.cancel(errStopped)
		}
	}
	return !w.stopped && w.Lines.May(lines)
}

// checkIn decides whether the search continues.
func (w *sweep[T]) checkIn() {
	late := time.Since(w.until)
	w.stopped = w.stopped || !w.until.IsZero() && (late > 0 && w.before < w.start || late > overtime) || !w.alive(w.before)
}

func (w *sweep[T]) wants(run uint64) bool { return run >= w.floor && !w.rejected[run] }

func (w *sweep[T]) found(l grep.Line) {
	r := w.waitingFor(l.Ref.Run)
	if r == nil {
		return
	}
	if l.Ref != w.target.Ref {
		w.target.Ref, w.targetWanted = l.Ref, false
		w.filter.view.TargetsOf(l.Ref.Run, l.Ref.Target, func(t saltpeter.Target) bool {
			w.target, w.targetWanted = t, w.filter.PassesTarget(t.Machine, t.State)
			return false
		})
	}
	if w.targetWanted {
		grew := btoi(w.add(&r.kept, r.run, &w.target, &l))
		r.found, r.held, w.held = true, r.held+grew, w.held+grew
	}
	for w.waiting.Len() > 1 && (w.held > maxHeld || w.limit > 0 && w.waiting.Len() > w.limit-w.handed+crowded) {
		w.putOffOldest()
	}
}

// waitingFor gives what was found of a run so far; nil if the run is not wanted.
func (w *sweep[T]) waitingFor(num uint64) *waitingRun[T] {
	if r, ok := w.waiting.Get(num); ok || !w.wants(num) {
		return r
	}
	run, ok := w.filter.view.Run(num)
	if !ok || !w.filter.filter.Passes(run) || !w.filter.passes(run, nil) {
		w.rejected[num] = true
		return nil
	}
	r := &waitingRun[T]{run: run, held: 1}
	w.waiting.Set(num, r)
	w.held++
	return r
}

// putOffOldest leaves the oldest waiting run to the next scan. A file with 100,000 small runs gives them oldest first, and each would replace
// the one before it: so now and then the older half of all remaining runs is put off at once.
func (w *sweep[T]) putOffOldest() {
	oldest, _, _ := w.waiting.Min()
	w.floor = oldest + 1
	if w.putOff++; w.putOff%crowded == 0 {
		w.floor += (w.before - 1 - w.floor) / 2
	}
	for num, r, ok := w.waiting.Min(); ok && num < w.floor; num, r, ok = w.waiting.Min() {
		w.waiting.Delete(num)
		w.held -= r.held
	}
}

// passed hands on the runs above a number, and says whether the scan continues.
func (w *sweep[T]) passed(above uint64) bool {
	clear(w.rejected)
	w.searches.pause(func() {
		for num, r, ok := w.waiting.Max(); ok && num > above && !w.stopped; num, r, ok = w.waiting.Max() {
			w.waiting.Delete(num)
			w.held, w.before = w.held-r.held, num
			if r.found {
				w.handed++
				w.stopped = !w.done(r.run, &r.kept) || w.handed == w.limit
			}
		}
		if !w.stopped {
			w.before = min(w.before, max(above+1, w.floor))
			w.checkIn()
		}
	})
	return !w.stopped && w.before > w.floor
}
