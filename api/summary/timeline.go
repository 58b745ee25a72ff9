package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/index"
	"github.com/syscollective/saltpeter/internal/cronexpr"
)

// Limits on a timeline.
const (
	maxLanes          = 60
	maxTimelineEvents = 200
	// maxTimelineRuns limits how many runs a timeline reads. Beyond the limit, it reads only unsuccessful runs.
	maxTimelineRuns = 100_000
	// maxFailureReads limits the failed runs whose messages are read.
	maxFailureReads = 2000
	// timelineResolution is the number of steps in a period. Spans that are less than one step apart are merged.
	timelineResolution = 500
	maxTimelineRange   = 36 * 24 * time.Hour
)

// timelineJobHistory accumulates one job's runs and skips for a timeline.
type timelineJobHistory struct {
	*jobWithHistory
	runCount     int
	killedCount  int
	runningCount int
	failedRuns   []uint64                                                  // run numbers
	spans        struct{ ok, failed, killed, blocked, running []api.Span } // newest first
	skips        []saltpeter.Skip
	// lastProblem is the time of the last failed or killed run or skipped start, in Unix milliseconds, or 0.
	lastProblem int64
}

// Timeline summarizes the past and planned starts in a period, for the jobs that match the filter.
func (s *Summarizer) Timeline(ctx context.Context, from, to time.Time, filter JobFilter) (api.Timeline, error) {
	out := api.Timeline{Lanes: []api.Lane{}, Calm: []string{}, Events: []api.TimelineEvent{}}
	if err := checkPeriodLength(from, to, maxTimelineRange, "36 days"); err != nil {
		return out, err
	}
	jobs, err := s.jobsInGroup(ctx, filter.Group)
	if err != nil {
		return out, err
	}
	matchesQuery := s.newJobMatcher(ctx, filter.Query)
	if j := s.placeholderJobForExecRuns(); j != nil && (filter.Group == "" || filter.Group == j.Job.Group) {
		jobs = append(jobs, j)
	}
	jobs = append(jobs, s.removedJobsWithStartsBetween(filter.Group, from, to)...)
	out.HistoryFrom = HistoryStartIfTruncated(s.View, &RunQuery{SinceMillis: from.UnixMilli()})
	jobs = slices.DeleteFunc(jobs, func(j *jobWithHistory) bool { return !matchesQuery(j) })
	blocked := &skippedRunCounts{}
	lanes, cutAt := s.collectTimelineHistories(ctx, jobs, blocked, from, to)
	out.CutAt = cutAt
	if ctx.Err() != nil {
		return out, ctx.Err()
	}
	var withProblems []*timelineJobHistory
	for _, lane := range lanes {
		out.Failed += len(lane.failedRuns)
		out.Killed += lane.killedCount
		out.Running += lane.runningCount
		out.OK += lane.runCount - len(lane.failedRuns)
		for _, skip := range blocked.byJobAndText[lane.Job.Name] {
			out.Skipped += int(skip.Count)
		}
		for _, skip := range lane.skips {
			_, n := countSkippedStartsSince(&skip, from.Unix())
			out.Skipped += int(n)
		}
		switch {
		case lane.lastProblem != 0:
			withProblems = append(withProblems, lane)
		case lane.runCount > 0:
			out.Calm = append(out.Calm, lane.Job.Name)
		case !lane.Job.OneOff: // the spctl exec pseudo-job has no schedule, so it is never quiet
			out.Quiet++
			planned := s.plannedTimesBetween(lane.Job.Name, api.TimeOf(from), api.TimeOf(to))
			out.Later += boolToInt(len(planned) > 0 || s.firstStartBetween(lane.jobWithHistory, from, to) != 0)
		}
	}
	slices.SortStableFunc(withProblems, func(a, b *timelineJobHistory) int {
		return cmp.Compare(b.lastProblem, a.lastProblem)
	})
	out.Troubled = len(withProblems)
	shown := withProblems[:min(len(withProblems), maxLanes)]
	if strings.TrimSpace(filter.Query) != "" { // a search also shows the jobs without problems
		for _, lane := range lanes {
			if lane.lastProblem == 0 && len(shown) < maxLanes {
				shown = append(shown, lane)
			}
		}
	}
	for _, lane := range shown {
		out.Lanes = append(out.Lanes, s.buildJobTimeline(lane, from, to))
	}
	out.Events = s.timelineEvents(ctx, s.summarizeSkippedStarts(jobs, blocked, from, to.Unix()), withProblems)
	out.Unlisted = out.Failed + out.Skipped
	for _, e := range out.Events {
		out.Unlisted -= e.N
		out.Unread += e.N * boolToInt(e.Unread)
	}
	return out, nil
}

// collectTimelineHistories gathers each job's runs and skipped starts in a period, for a timeline. Runs that were
// created but then skipped are also counted in blocked.
//
// A month can have millions of runs, so they are read in one pass and not kept in memory. If there are too many,
// successful runs older than cutAt are omitted.
func (s *Summarizer) collectTimelineHistories(
	ctx context.Context, jobs []*jobWithHistory, blocked *skippedRunCounts, from, to time.Time,
) (lanes []*timelineJobHistory, cutAt api.Time) {
	lanes = make([]*timelineJobHistory, len(jobs))
	byName := make(map[string]*timelineJobHistory, len(jobs))
	for i, j := range jobs {
		lanes[i] = &timelineJobHistory{jobWithHistory: j}
		byName[j.Job.Name] = lanes[i]
	}
	mergeDistance := timelineSpanMergeThreshold(from, to)
	addRun := func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		lane := byName[r.Job]
		if lane == nil {
			return true
		}
		var spans *[]api.Span
		class := r.Class()
		lane.runCount += boolToInt(!class.DidNotRun())
		switch class {
		case saltpeter.ClassEmptyCatchUp:
			return true
		case saltpeter.ClassOK:
			spans = &lane.spans.ok
		case saltpeter.ClassUnfinished:
			spans = &lane.spans.running
			lane.runningCount++
		case saltpeter.ClassSkipped:
			spans = &lane.spans.blocked
			blocked.add(r)
			lane.lastProblem = max(lane.lastProblem, r.ClaimedMillis)
		case saltpeter.ClassFailed:
			spans = &lane.spans.failed
			lane.failedRuns = append(lane.failedRuns, r.Num)
			lane.lastProblem = max(lane.lastProblem, r.ClaimedMillis)
		case saltpeter.ClassKilled:
			spans = &lane.spans.killed
			lane.killedCount++
			lane.lastProblem = max(lane.lastProblem, r.ClaimedMillis)
		}
		span := api.Span{
			From: max(api.Time(index.RunStartMillis(r)), api.TimeOf(from)),
			To:   cmp.Or(api.Time(r.EndedMillis), api.TimeOf(s.Now)),
			N:    1,
		}
		*spans = appendOrMergeOlderSpan(*spans, span, mergeDistance)
		return ctx.Err() == nil
	}
	filter := saltpeter.RunFilter{
		SinceMillis: from.UnixMilli(),
		UntilMillis: to.UnixMilli() + 1,
		Jobs:        func(name string) bool { return byName[name] != nil },
	}
	runsRead := 0
	s.View.FindRuns(filter, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		runsRead++
		if runsRead > maxTimelineRuns {
			cutAt = api.Time(r.ClaimedMillis)
			filter.Before = r.Num + 1
			return false
		}
		return addRun(r, nil)
	})
	if cutAt != 0 {
		filter.State = func(s saltpeter.RunState) bool { return s != saltpeter.RunOK }
		s.View.FindRuns(filter, addRun)
	}
	for _, r := range slices.Backward(slices.Collect(s.View.Unfinished)) {
		if r.ClaimedMillis < from.UnixMilli() && from.Before(s.Now) {
			addRun(r, nil)
		}
	}
	for _, lane := range lanes {
		if lane.Skipped > 0 {
			lane.skips = s.skippedStartsBetween(lane.Job.Name, from.Unix(), to.Unix())
		}
		for _, skip := range lane.skips {
			lane.lastProblem = max(lane.lastProblem, skip.Last*1000)
		}
	}
	return lanes, cutAt
}

// timelineSpanMergeThreshold returns the smallest gap that a timeline of the given period can show. Spans that are
// closer together are drawn as one.
func timelineSpanMergeThreshold(from, to time.Time) api.Time {
	return api.Time(to.Sub(from).Milliseconds() / timelineResolution)
}

// appendOrMergeOlderSpan adds a time span to a list that is sorted newest first. It merges the new span with all spans
// that it overlaps or that are closer than mergeDistance.
func appendOrMergeOlderSpan(spans []api.Span, s api.Span, mergeDistance api.Time) []api.Span {
	for n := len(spans); n > 0 && spans[n-1].From-s.To < mergeDistance; n-- {
		s = api.Span{From: min(s.From, spans[n-1].From), To: max(s.To, spans[n-1].To), N: s.N + spans[n-1].N}
		spans = spans[:n-1]
	}
	return append(spans, s)
}

// buildJobTimeline returns one job's row in a timeline. The row shows the job's runs, skipped starts, upcoming starts,
// maintenance windows and pauses.
func (s *Summarizer) buildJobTimeline(data *timelineJobHistory, from, to time.Time) api.Lane {
	out := api.Lane{
		Job:     data.Job.Name,
		Group:   data.Job.Group,
		OK:      data.spans.ok,
		Failed:  data.spans.failed,
		Killed:  data.spans.killed,
		Running: data.spans.running,
	}
	mergeDistance := timelineSpanMergeThreshold(from, to)
	for _, spans := range [][]api.Span{out.OK, out.Failed, out.Killed, out.Running} {
		slices.Reverse(spans)
	}
	for _, skip := range data.skips {
		first, n := countSkippedStartsSince(&skip, from.Unix())
		// The skips are far enough apart to be drawn separately.
		if gap := unixSecondsToAPITime(skip.Last-first) / api.Time(max(n, 2)-1); n > 1 && gap > mergeDistance {
			for i := skip.Count - n; i < skip.Count; i++ {
				at := unixSecondsToAPITime(estimateSkippedStartTime(&skip, i))
				out.Skipped = appendOrMergeSpan(out.Skipped, api.Span{From: at, To: at, N: 1}, mergeDistance)
			}
			continue
		}
		out.Skipped = appendOrMergeSpan(out.Skipped, api.Span{
			From: unixSecondsToAPITime(first), To: unixSecondsToAPITime(skip.Last), N: int(n),
		},
			mergeDistance)
	}
	out.Skipped = append(out.Skipped, data.spans.blocked...)
	slices.SortStableFunc(out.Skipped, func(a, b api.Span) int { return cmp.Compare(a.From, b.From) })
	out.Planned = s.upcomingTimelineSpans(data.jobWithHistory, from, to)
	for _, w := range s.View.Windows() {
		begin := api.Time(w.FromMillis)
		end := cmp.Or(api.Time(w.End()), api.TimeOf(to))
		if w.CoversJob(data.Job.Name, data.Job.Group) && begin < api.TimeOf(to) && end > api.TimeOf(from) {
			out.Off = append(out.Off, api.Span{From: max(begin, api.TimeOf(from)), To: min(end, api.TimeOf(to)), N: 1})
		}
	}
	for _, list := range []*[]api.Span{&out.OK, &out.Failed, &out.Skipped, &out.Running, &out.Planned, &out.Off} {
		if *list == nil {
			*list = []api.Span{}
		}
	}
	return out
}

// firstStartBetween returns the job's first upcoming start in the period that won't be skipped, in Unix seconds, or 0
// if there is none.
func (s *Summarizer) firstStartBetween(j *jobWithHistory, from, to time.Time) int64 {
	if j.nextStart == 0 || j.nextStart > api.TimeOf(to) {
		return 0
	}
	at, due := nextStartOutsideMaintenance(cronexpr.CompileCached(&j.Job.Schedule),
		s.windows.forJob(j.Job.Name, j.Job.Group),
		max(int64(j.nextStart)/1000, from.Unix())-1)
	if !due || at > to.Unix() {
		return 0
	}
	return at
}

// upcomingTimelineSpans returns the spans of the job's upcoming starts in the period.
func (s *Summarizer) upcomingTimelineSpans(j *jobWithHistory, from, to time.Time) (spans []api.Span) {
	schedule := cronexpr.CompileCached(&j.Job.Schedule)
	windows := s.windows.forJob(j.Job.Name, j.Job.Group)
	first := s.firstStartBetween(j, from, to)
	for at, due := first, first != 0; due && at <= to.Unix(); at, due = nextStartOutsideMaintenance(schedule,
		windows, at) {
		spans = appendOrMergeSpan(spans, api.Span{From: unixSecondsToAPITime(at), To: unixSecondsToAPITime(at), N: 1},
			timelineSpanMergeThreshold(from, to))
	}
	for _, at := range s.plannedTimesBetween(j.Job.Name, api.TimeOf(from), api.TimeOf(to)) {
		spans = append(spans, api.Span{From: at, To: at, N: 1})
	}
	slices.SortStableFunc(spans, func(a, b api.Span) int { return cmp.Compare(a.From, b.From) })
	return spans
}

// appendOrMergeSpan adds a time span to a list that is sorted oldest first. If the gap after the last span is smaller
// than mergeDistance, it extends the last span instead of appending.
func appendOrMergeSpan(spans []api.Span, s api.Span, mergeDistance api.Time) []api.Span {
	if n := len(spans); n > 0 && s.From-spans[n-1].To < mergeDistance {
		spans[n-1].To = max(spans[n-1].To, s.To)
		spans[n-1].N += s.N
		return spans
	}
	return append(spans, s)
}

// timelineEvents returns the failed runs and skipped starts in the period as events, newest first.
func (s *Summarizer) timelineEvents(
	ctx context.Context, skips []api.SkipSummary, lanes []*timelineJobHistory,
) []api.TimelineEvent {
	var events []api.TimelineEvent
	for _, skip := range skips {
		e := api.TimelineEvent{
			State:    skip.Reason,
			First:    skip.First,
			Last:     skip.Last,
			N:        skip.Starts,
			Jobs:     skip.Jobs,
			JobCount: skip.JobCount,
			Window:   skip.Window,
		}
		if skip.Run != nil {
			e.Run = skip.Run.ID
		}
		if skip.Reason == stateSkipped || (skip.Reason == saltpeter.SkipMaintenance.String() && skip.Window == nil) {
			e.Line = skip.Detail
		}
		events = append(events, e)
	}
	failures := s.timelineFailureEvents(ctx, lanes)
	events = append(events[:min(len(events), max(maxTimelineEvents-len(failures), maxTimelineEvents/4))], failures...)
	events = events[:min(len(events), maxTimelineEvents)]
	slices.SortStableFunc(events, func(a, b api.TimelineEvent) int { return cmp.Compare(b.Last, a.Last) })
	return append([]api.TimelineEvent{}, events...)
}
