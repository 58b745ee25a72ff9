package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A timeline is a chart of what jobs did in a period. Each job with a problem gets a row, called a lane, in which its
// runs and skipped starts are drawn as spans of time. A problem is a failed or killed run, or a skipped start. The
// timeline also has a list of events, which groups similar failures and skipped starts.
//
// Skipped starts come in two forms: starts that never became a run, and runs that skipped all their machines.

// Limits on a timeline.
const (
	// maxLanes limits how many jobs get a row in a timeline.
	maxLanes = 60
	// maxTimelineEvents limits how many groups of failures and skipped starts a timeline lists.
	maxTimelineEvents = 200
	// maxTimelineRuns is how many runs a timeline reads before it starts to skip the successful ones.
	maxTimelineRuns = 100_000
	// maxFailureReads limits the number of failed runs for which a timeline reads the failure messages.
	maxFailureReads = 2000
	// timelineResolution is the number of steps into which a timeline divides its period. Runs that are less than one
	// step apart are drawn as one.
	timelineResolution = 500
	// maxTimelineRange is the longest period that a timeline can cover.
	maxTimelineRange = 36 * 24 * time.Hour
)

// Timeline summarizes the past and planned starts in a period, for the jobs that match the filter.
func (s *Summarizer) Timeline(ctx context.Context, from, to time.Time, filter JobFilter) (api.Timeline, error) {
	return s.timeline(ctx, from, to, filter, func(all, withProblems []*timelineJobHistory) []*timelineJobHistory {
		return selectLaneHistories(all, withProblems, filter)
	})
}

// TimelineOfAllJobs is like [Summarizer.Timeline], but has a lane for each job that starts in the period. Failing
// jobs come first, and frequent ones last. If there are more than limit, it prefers jobs with long runs.
func (s *Summarizer) TimelineOfAllJobs(
	ctx context.Context, from, to time.Time, filter JobFilter, limit int,
) (api.Timeline, error) {
	return s.timeline(ctx, from, to, filter, func(all, withProblems []*timelineJobHistory) []*timelineJobHistory {
		type candidate struct {
			*timelineJobHistory
			frequency int // 1 if the job runs more often than hourly
			first     api.Time
		}
		isFailing := func(h *timelineJobHistory) bool { return len(h.spans.failed)+len(h.spans.killed) > 0 }
		var others []candidate
		for _, h := range all {
			first := h.nextStart
			for _, spans := range [][]api.Span{h.spans.running, h.spans.ok} {
				if len(spans) > 0 {
					first = spans[len(spans)-1].From
				}
			}
			if !isFailing(h) && (h.runCount > 0 || h.startsLater || h.lastProblem != 0) {
				others = append(others, candidate{h, min(h.runCount/int(to.Sub(from).Hours()+2), 1), first})
			}
		}
		slices.SortStableFunc(others, func(a, b candidate) int {
			return cmp.Or(a.frequency-b.frequency, cmp.Compare(b.history.Expected, a.history.Expected))
		})
		selected := slices.DeleteFunc(slices.Clone(withProblems),
			func(h *timelineJobHistory) bool { return !isFailing(h) })
		selected = firstN(selected, limit)
		others = firstN(others, limit-len(selected))
		slices.SortStableFunc(others, func(a, b candidate) int {
			return cmp.Or(a.frequency-b.frequency, cmp.Compare(a.first, b.first))
		})
		for _, c := range others {
			selected = append(selected, c.timelineJobHistory)
		}
		return selected
	})
}

func (s *Summarizer) timeline(
	ctx context.Context, from, to time.Time, filter JobFilter,
	selectLanes func(all, withProblems []*timelineJobHistory) []*timelineJobHistory,
) (api.Timeline, error) {
	out := api.Timeline{
		Starts: map[string]int{}, Lanes: []api.Lane{}, UntroubledJobs: []string{}, Events: []api.TimelineEvent{},
	}
	if err := checkPeriodLength(from, to, maxTimelineRange, "36 days"); err != nil {
		return out, err
	}
	jobs, err := s.selectTimelineJobs(ctx, from, to, filter)
	if err != nil {
		return out, err
	}
	period := RunQuery{SinceMillis: from.UnixMilli(), UntilMillis: to.UnixMilli()}
	out.HistoryFrom = HistoryStartIfTruncated(s.View, &period)

	// Read the jobs' histories. This also fills skippedRuns.
	skippedRuns := &skippedRunCounts{}
	histories, cutAt := s.collectTimelineHistories(ctx, jobs, skippedRuns, from, to)
	out.CutAt = cutAt // if there were too many runs, the successful ones before this time are left out
	if ctx.Err() != nil {
		return out, ctx.Err()
	}

	// Add up the totals, and divide the jobs by how they did.
	var withProblems []*timelineJobHistory
	for _, h := range histories {
		h.addToTimelineTotals(&out, skippedRuns, from)
		switch {
		case h.lastProblem != 0: // the time of the job's latest problem
			withProblems = append(withProblems, h)
		case h.runCount > 0: // the job ran without problems
			out.UntroubledJobs = append(out.UntroubledJobs, h.Job.Name)
		case h.Job.OneOff:
			// This is the placeholder job for one-off commands. It has no schedule, so it isn't expected to run.
		default: // the job has not started in the period so far
			out.JobsWithoutStart++
			h.startsLater = s.hasUpcomingStartBetween(h.jobWithHistory, from, to)
			if h.startsLater {
				out.JobsDueLater++
			}
		}
	}
	out.Troubled = len(withProblems)

	// Build the lanes, most recent problem first.
	slices.SortStableFunc(withProblems, func(a, b *timelineJobHistory) int {
		return cmp.Compare(b.lastProblem, a.lastProblem)
	})
	for _, h := range selectLanes(histories, withProblems) {
		out.Lanes = append(out.Lanes, s.buildJobTimeline(h, from, to))
	}

	// List the problems as events.
	skips := s.summarizeSkippedStarts(jobs, skippedRuns, from, to.Unix())
	out.Events = s.timelineEvents(ctx, skips, withProblems)
	listed := 0
	for _, e := range out.Events {
		listed += e.N // the number of runs or starts that the event groups
		if e.Unread { // their failure messages were not read in time
			out.Unread += e.N
		}
	}
	out.Unlisted = out.Failed + out.Skipped - listed
	return out, nil
}

// selectLaneHistories chooses up to maxLanes jobs to show in the timeline, and returns their histories. Normally it
// chooses only jobs with problems. If the user entered a search, it fills the remaining rows with other matching jobs.
func selectLaneHistories(all, withProblems []*timelineJobHistory, filter JobFilter) []*timelineJobHistory {
	selected := firstN(withProblems, maxLanes)
	if strings.TrimSpace(filter.Query) == "" {
		return selected
	}
	for _, h := range all {
		if h.lastProblem == 0 && len(selected) < maxLanes {
			selected = append(selected, h)
		}
	}
	return selected
}

// selectTimelineJobs returns the jobs to show on the timeline, narrowed by the filter. The result can include removed
// jobs that ran or were skipped in the period, and a placeholder job for one-off commands.
func (s *Summarizer) selectTimelineJobs(
	ctx context.Context, from, to time.Time, filter JobFilter,
) ([]*jobWithHistory, error) {
	jobs, err := s.jobsInGroup(ctx, filter.Group)
	if err != nil {
		return nil, err
	}
	matchesQuery := s.newJobMatcher(ctx, filter.Query)

	execJob := s.placeholderJobForExecRuns()
	if execJob != nil && (filter.Group == allGroups || filter.Group == execJob.Job.Group) {
		jobs = append(jobs, execJob)
	}
	jobs = append(jobs, s.removedJobsWithStartsBetween(filter.Group, from, to)...)
	return slices.DeleteFunc(jobs, func(j *jobWithHistory) bool { return !matchesQuery(j) }), nil
}

// addToTimelineTotals adds the job's counts of runs and skipped starts to the totals in out. The from argument is the
// time at which the timeline begins.
func (h *timelineJobHistory) addToTimelineTotals(out *api.Timeline, skippedRuns *skippedRunCounts, from time.Time) {
	for class, count := range h.starts {
		out.Starts[class] += count
	}
	failedRuns := len(h.failedStarts) + len(h.retriedRuns)
	out.Failed += failedRuns
	out.Killed += h.killedCount
	out.Running += h.runningCount
	out.OK += h.runCount - failedRuns // the API includes killed and unfinished runs in OK

	// Count the runs that skipped all their machines, and then the starts that never became a run.
	for _, skip := range skippedRuns.byJobAndText[h.Job.Name] {
		out.Skipped += int(skip.Count)
	}
	for _, skip := range h.skips {
		_, count := countSkippedStartsSince(&skip, from.Unix())
		out.Skipped += int(count)
		out.Starts[api.ClassSkipped] += int(count)
	}
}

// hasUpcomingStartBetween reports whether the job is due to start in the given period. Both the job's schedule and the
// starts that users have planned are checked.
func (s *Summarizer) hasUpcomingStartBetween(j *jobWithHistory, from, to time.Time) bool {
	planned := s.plannedTimesBetween(j.Job.Name, api.TimeOf(from), api.TimeOf(to))
	return len(planned) > 0 || s.firstStartBetween(j, from, to) != 0
}

// timelineEvents returns the events to list with a timeline, newest first. There are two kinds: scheduled starts that
// were skipped, and runs that failed.
func (s *Summarizer) timelineEvents(
	ctx context.Context, skips []api.SkipSummary, histories []*timelineJobHistory,
) []api.TimelineEvent {
	failures := s.timelineFailureEvents(ctx, histories)

	// If there are too many events, failures have priority. But a quarter of the list is reserved for skipped starts.
	roomForSkips := max(maxTimelineEvents-len(failures), maxTimelineEvents/4)
	events := []api.TimelineEvent{}
	for i := range min(len(skips), roomForSkips) {
		events = append(events, newSkipEvent(&skips[i]))
	}
	events = append(events, failures...)
	events = firstN(events, maxTimelineEvents)

	slices.SortStableFunc(events, func(a, b api.TimelineEvent) int { return cmp.Compare(b.Last, a.Last) })
	return events
}

// newSkipEvent converts a summary of skipped starts to a timeline event.
func newSkipEvent(skip *api.SkipSummary) api.TimelineEvent {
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

	// The reason usually explains the skip. In these two cases, the event needs the recorded text as well.
	skippedAllMachines := skip.Reason == stateSkipped
	windowIsUnknown := skip.Reason == model.SkipMaintenance.String() && skip.Window == nil
	if skippedAllMachines || windowIsUnknown {
		e.Line = skip.Detail
	}
	return e
}
