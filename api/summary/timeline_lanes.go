package summary

import (
	"cmp"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// This file builds one job's row (lane) in a timeline chart. A row consists of spans. Each span is a range of time that
// stands for one run or start, or for several that are too close together to be drawn separately.

// buildJobTimeline returns one job's row in a timeline. The row shows the job's runs, skipped starts, upcoming starts,
// maintenance windows and pauses.
func (s *Summarizer) buildJobTimeline(job *timelineJobHistory, from, to time.Time) api.Lane {
	out := api.Lane{
		Job:     job.Job.Name,
		Group:   job.Job.Group,
		OK:      job.spans.ok,
		Failed:  job.spans.failed,
		Killed:  job.spans.killed,
		Running: job.spans.running,
		Skipped: job.skippedSpans(from, to),
		Planned: s.upcomingTimelineSpans(job.jobWithHistory, from, to),
		Windows: s.maintenanceSpans(job.Job, api.TimeOf(from), api.TimeOf(to)),

		UsualMillis: job.history.Expected.Milliseconds(),
	}

	// The runs were collected newest first, but the API lists them oldest first.
	for _, spans := range [][]api.Span{out.OK, out.Failed, out.Killed, out.Running} {
		slices.Reverse(spans)
	}

	// Encode empty lists as [] rather than null. Killed is left out of the JSON if it is empty.
	for _, list := range []*[]api.Span{&out.OK, &out.Failed, &out.Skipped, &out.Running, &out.Planned, &out.Windows} {
		if *list == nil {
			*list = []api.Span{}
		}
	}
	return out
}

// skippedSpans returns the timeline spans in which the job was skipped, oldest first. They cover both scheduled times
// that got no run, and runs that ended as skipped.
func (h *timelineJobHistory) skippedSpans(from, to time.Time) (spans []api.Span) {
	mergeDistance := timelineSpanMergeThreshold(from, to)
	for _, skip := range h.skips {
		// A skip record is a series of skip.Count starts. It may have begun before the timeline's period.
		firstUnix, countInPeriod := countSkippedStartsSince(&skip, from.Unix())
		series := api.Span{
			From: unixSecondsToAPITime(firstUnix), To: unixSecondsToAPITime(skip.Last), N: int(countInPeriod),
		}

		// If the average gap between the starts is too small to show, draw them as one span.
		areFarApart := countInPeriod > 1 && (series.To-series.From)/api.Time(countInPeriod-1) > mergeDistance
		if !areFarApart {
			spans = appendOrMergeSpan(spans, series, mergeDistance)
			continue
		}

		// Otherwise draw each start. Only the first and the last time are recorded, so the others are estimated.
		countBeforePeriod := skip.Count - countInPeriod
		for i := countBeforePeriod; i < skip.Count; i++ {
			at := unixSecondsToAPITime(estimateSkippedStartTime(&skip, i))
			spans = appendOrMergeSpan(spans, newPointSpan(at), mergeDistance)
		}
	}

	spans = append(spans, h.spans.skipped...) // the runs that ended as skipped
	sortSpansOldestFirst(spans)
	return spans
}

// upcomingTimelineSpans returns the job's upcoming starts in the given period as time ranges for the timeline, earliest
// first. It includes both scheduled starts and starts that users have planned.
func (s *Summarizer) upcomingTimelineSpans(j *jobWithHistory, from, to time.Time) (spans []api.Span) {
	schedule := scheduleOf(j.Job)
	windows := s.windows.forJob(j.Job.Name, j.Job.Group)
	mergeDistance := timelineSpanMergeThreshold(from, to)

	// Add the scheduled starts.
	atUnix := s.firstStartBetween(j, from, to)
	found := atUnix != 0
	for found && atUnix <= to.Unix() {
		spans = appendOrMergeSpan(spans, newPointSpan(unixSecondsToAPITime(atUnix)), mergeDistance)
		atUnix, found = nextStartOutsideMaintenance(schedule, windows, atUnix)
	}

	// Add the starts that users have planned.
	for _, at := range s.plannedTimesBetween(j.Job.Name, api.TimeOf(from), api.TimeOf(to)) {
		spans = append(spans, newPointSpan(at))
	}
	sortSpansOldestFirst(spans)
	return spans
}

// firstStartBetween returns the job's first upcoming scheduled time in the period, in Unix seconds, or 0 if there is
// none. Times during the job's maintenance windows don't count.
func (s *Summarizer) firstStartBetween(j *jobWithHistory, from, to time.Time) int64 {
	// nextStart is in Unix milliseconds, and is 0 if the job is not expected to start again.
	if j.nextStart == 0 || j.nextStart > api.TimeOf(to) {
		return 0
	}

	earliestUnix := max(int64(j.nextStart)/1000, from.Unix())
	// The search finds only times after its argument, so begin one second early.
	atUnix, found := s.nextStartOfJob(j.Job, earliestUnix-1)
	if !found || atUnix > to.Unix() {
		return 0
	}
	return atUnix
}

// maintenanceSpans returns the time spans during which the given job is paused or under maintenance. The spans are
// clipped to the range [from, to].
func (s *Summarizer) maintenanceSpans(job *model.Job, from, to api.Time) (spans []api.Span) {
	for _, w := range s.View.Windows() {
		begin := api.Time(w.FromMillis)
		end := cmp.Or(api.Time(w.End()), to) // End is 0 if the window never ends
		if w.CoversJob(job.Name, job.Group) && begin < to && end > from {
			spans = append(spans, api.Span{From: max(begin, from), To: min(end, to), N: 1})
		}
	}
	return spans
}

// timelineSpanMergeThreshold returns the smallest gap that a timeline of the given period can show. Spans that are
// closer together are drawn as one.
func timelineSpanMergeThreshold(from, to time.Time) api.Time {
	return api.Time(to.Sub(from).Milliseconds() / timelineResolution)
}

// appendOrMergeSpan adds a time span to a list that is sorted oldest first. If the gap after the last span is smaller
// than mergeDistance, it extends the last span instead of appending.
func appendOrMergeSpan(spans []api.Span, s api.Span, mergeDistance api.Time) []api.Span {
	if len(spans) == 0 {
		return append(spans, s)
	}
	last := &spans[len(spans)-1]
	if gap := s.From - last.To; gap >= mergeDistance {
		return append(spans, s)
	}
	last.To = max(last.To, s.To)
	last.N += s.N
	return spans
}

// newPointSpan returns a span without a duration, which stands for one start at the given time.
func newPointSpan(at api.Time) api.Span { return api.Span{From: at, To: at, N: 1} }

func sortSpansOldestFirst(spans []api.Span) {
	slices.SortStableFunc(spans, func(a, b api.Span) int { return cmp.Compare(a.From, b.From) })
}
