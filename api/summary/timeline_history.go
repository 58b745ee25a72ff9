package summary

import (
	"cmp"
	"context"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file reads the history for a timeline, a chart with one row (lane) per job. A month can have millions of runs,
// so they are read in one pass, newest first, and are not kept in memory. Each run is counted and reduced to a span of
// time. Spans that are too close together to be drawn separately are merged at once.

// timelineJobHistory collects the runs and skipped starts for one job's row in the timeline.
type timelineJobHistory struct {
	*jobWithHistory
	runCount     int // excludes the runs that skipped all their machines
	killedCount  int
	runningCount int
	startsLater  bool // the job has not run in the period, but will
	// These list the numbers of the failed runs, newest first. failedStarts has those that are last attempts.
	failedStarts, retriedRuns []uint64
	// starts counts the last attempts, by [api.Run.Class].
	starts map[string]int
	// spans holds the time spans of the runs, by result. Each list is sorted newest first.
	spans struct{ ok, failed, killed, skipped, running []api.Span }
	skips []model.Skip
	// lastProblem is when the job last had a failed run, a killed run or a skipped start, in Unix milliseconds. It is 0
	// if there was none.
	lastProblem int64
}

// collectTimelineHistories returns each job's history in the given period: when the job ran and when it was skipped. It
// also updates skippedRuns, which counts the runs that never started on any machine.
//
// If there are too many runs, it omits the older successful ones and returns the cutoff time as cutAt. Otherwise cutAt
// is 0.
func (s *Summarizer) collectTimelineHistories(
	ctx context.Context, jobs []*jobWithHistory, skippedRuns *skippedRunCounts, from, to time.Time,
) (lanes []*timelineJobHistory, cutAt api.Time) {
	lanes = make([]*timelineJobHistory, len(jobs))
	byName := make(map[string]*timelineJobHistory, len(jobs))
	for i, j := range jobs {
		lanes[i] = &timelineJobHistory{jobWithHistory: j}
		byName[j.Job.Name] = lanes[i]
	}

	// addRun adds a run to the history of its job, and reports whether to continue.
	mergeDistance := timelineSpanMergeThreshold(from, to)
	// The period includes its end, but UntilMillis doesn't.
	period := (&RunQuery{ActiveSinceMillis: from.UnixMilli(), UntilMillis: to.UnixMilli() + 1}).newMatcher(s.View)
	addRun := func(r *model.Run) bool {
		lane := byName[r.Job]
		if lane == nil {
			return true
		}
		class := r.Class()
		if class == model.ClassSkipped {
			skippedRuns.add(r)
		}
		span := api.Span{From: max(api.Time(index.RunStartMillis(r)), api.TimeOf(from)), N: 1, Run: r.ID}
		span.To = max(span.From, cmp.Or(api.Time(r.EndedMillis), api.TimeOf(s.Now))) // an unfinished run ends now
		lane.addOlderRun(r, class, span, mergeDistance)
		lane.countStart(r, period.wasRetriedInPeriod(r), awaitsRetry(s.View, r))
		return ctx.Err() == nil
	}

	if from.Before(s.Now) {
		period.filter.Jobs = func(name string) bool { return byName[name] != nil }
		cutAt = walkTimelineRuns(s.View, period.filter, addRun)
	}

	// Add the skipped starts.
	for _, lane := range lanes {
		if lane.Skipped > 0 { // counts all skipped starts since the job was added
			lane.skips = s.skippedStartsBetween(lane.Job.Name, from.Unix(), to.Unix())
		}
		for _, skip := range lane.skips {
			lane.lastProblem = max(lane.lastProblem, skip.Last*1000) // skip.Last is in Unix seconds
		}
	}
	return lanes, cutAt
}

// walkTimelineRuns calls yield for each run that matches the filter, newest first, until yield returns false. After the
// first maxTimelineRuns runs, it leaves out successful runs. cutAt is the creation time of the run at which that
// filtering began, or 0 if the limit was not exceeded.
func walkTimelineRuns(v View, filter model.RunFilter, yield func(*model.Run) bool) (cutAt api.Time) {
	runsRead := 0
	v.FindRuns(filter, func(r *model.Run, _ *model.Target) bool {
		runsRead++
		if runsRead > maxTimelineRuns {
			cutAt = api.Time(r.ClaimedMillis)
			filter.BeforeNum = r.Num + 1 // the second walk continues with r
			return false
		}
		return yield(r)
	})

	if cutAt != 0 {
		filter.State = func(state model.RunState) bool { return state != model.RunOK }
		v.FindRuns(filter, func(r *model.Run, _ *model.Target) bool { return yield(r) })
	}
	return cutAt
}

// addOlderRun adds a run to the job's counts and time spans, according to the run's class (such as failed or killed).
// The run must be older than all runs added so far.
func (h *timelineJobHistory) addOlderRun(
	r *model.Run, class model.RunClass, span api.Span, mergeDistance api.Time,
) {
	if !class.DidNotRun() {
		h.runCount++
	}

	var spans *[]api.Span
	switch class {
	case model.ClassEmptyCatchUp:
		return // a late run for machines that were still unavailable is neither counted nor drawn
	case model.ClassOK:
		spans = &h.spans.ok
	case model.ClassUnfinished:
		spans = &h.spans.running
		h.runningCount++
	case model.ClassSkipped:
		spans = &h.spans.skipped
		h.lastProblem = max(h.lastProblem, r.ClaimedMillis)
	case model.ClassFailed:
		spans = &h.spans.failed
		h.lastProblem = max(h.lastProblem, r.ClaimedMillis)
	case model.ClassKilled:
		spans = &h.spans.killed
		h.killedCount++
		h.lastProblem = max(h.lastProblem, r.ClaimedMillis)
	}
	*spans = appendOrMergeOlderSpan(*spans, span, mergeDistance)
}

// countStart counts r as a start, unless it was retried within the period. It also lists r if it has failed.
func (h *timelineJobHistory) countStart(r *model.Run, wasRetried, awaitsRetry bool) {
	class := r.Class()
	if class == model.ClassFailed && (wasRetried || awaitsRetry) {
		h.retriedRuns = append(h.retriedRuns, r.Num)
	} else if class == model.ClassFailed {
		h.failedStarts = append(h.failedStarts, r.Num)
	}

	if h.starts == nil {
		h.starts = map[string]int{}
	}
	if awaitsRetry {
		h.starts[api.ClassRetrying]++
	} else if !wasRetried {
		h.starts[class.String()]++
	}
}

// appendOrMergeOlderSpan adds an older time span to the end of a list that is sorted newest first. If the new span is
// less than mergeDistance away from the last span in the list, the two are merged.
func appendOrMergeOlderSpan(spans []api.Span, s api.Span, mergeDistance api.Time) []api.Span {
	// The new span may be long enough to absorb several others.
	for len(spans) > 0 {
		last := spans[len(spans)-1]
		if gap := last.From - s.To; gap >= mergeDistance {
			break
		}
		s = api.Span{From: min(s.From, last.From), To: max(s.To, last.To), N: s.N + last.N}
		spans = spans[:len(spans)-1]
	}
	return append(spans, s)
}
