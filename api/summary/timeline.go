package summary

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// A timeline is a chart of what jobs did in a period. Each job with a problem gets a row, called a lane, in which its
// runs and skipped starts are drawn as spans of time. A problem is a failed or killed run, or a skipped start. The
// timeline also has a list of events, which groups similar failures and skipped starts.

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
	out := api.Timeline{Lanes: []api.Lane{}, Calm: []string{}, Events: []api.TimelineEvent{}}
	if err := checkPeriodLength(from, to, maxTimelineRange, "36 days"); err != nil {
		return out, err
	}
	jobs, err := s.selectTimelineJobs(ctx, from, to, filter)
	if err != nil {
		return out, err
	}
	out.HistoryFrom = HistoryStartIfTruncated(s.View, &RunQuery{SinceMillis: from.UnixMilli()})

	skippedRuns := &skippedRunCounts{}
	lanes, cutAt := s.collectTimelineHistories(ctx, jobs, skippedRuns, from, to)
	out.CutAt = cutAt
	if ctx.Err() != nil {
		return out, ctx.Err()
	}

	// Divide the jobs into those with problems, those that ran without problems (Calm), and those that didn't run
	// (Quiet).
	var withProblems []*timelineJobHistory
	for _, lane := range lanes {
		lane.addToTimelineTotals(&out, skippedRuns, from)
		switch {
		case lane.lastProblem != 0:
			withProblems = append(withProblems, lane)
		case lane.runCount > 0:
			out.Calm = append(out.Calm, lane.Job.Name)
		case lane.Job.OneOff:
			// A placeholder job has no schedule, so it isn't expected to run.
		default:
			out.Quiet++
			if s.hasUpcomingStartBetween(lane.jobWithHistory, from, to) {
				out.Later++
			}
		}
	}
	slices.SortStableFunc(withProblems, func(a, b *timelineJobHistory) int {
		return cmp.Compare(b.lastProblem, a.lastProblem)
	})
	out.Troubled = len(withProblems)

	// Only the jobs with problems get a row, unless the user searched for jobs.
	shown := withProblems[:min(len(withProblems), maxLanes)]
	if strings.TrimSpace(filter.Query) != "" {
		for _, lane := range lanes {
			if lane.lastProblem == 0 && len(shown) < maxLanes {
				shown = append(shown, lane)
			}
		}
	}
	for _, lane := range shown {
		out.Lanes = append(out.Lanes, s.buildJobTimeline(lane, from, to))
	}

	// List the problems as events, and count those that the list omits or has no message for.
	skips := s.summarizeSkippedStarts(jobs, skippedRuns, from, to.Unix())
	out.Events = s.timelineEvents(ctx, skips, withProblems)
	out.Unlisted = out.Failed + out.Skipped
	for _, e := range out.Events {
		out.Unlisted -= e.N
		if e.Unread {
			out.Unread += e.N
		}
	}
	return out, nil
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
	out.Failed += len(h.failedRuns)
	out.Killed += h.killedCount
	out.Running += h.runningCount
	out.OK += h.runCount - len(h.failedRuns) // the API includes killed and unfinished runs in OK

	for _, skip := range skippedRuns.byJobAndText[h.Job.Name] {
		out.Skipped += int(skip.Count)
	}
	for _, skip := range h.skips {
		_, count := countSkippedStartsSince(&skip, from.Unix())
		out.Skipped += int(count)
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
	ctx context.Context, skips []api.SkipSummary, lanes []*timelineJobHistory,
) []api.TimelineEvent {
	failures := s.timelineFailureEvents(ctx, lanes)

	// If there are too many events, failures have priority. But a quarter of the list is reserved for skipped starts.
	roomForSkips := max(maxTimelineEvents-len(failures), maxTimelineEvents/4)
	events := []api.TimelineEvent{}
	for i := range min(len(skips), roomForSkips) {
		events = append(events, newSkipEvent(&skips[i]))
	}
	events = append(events, failures...)
	events = events[:min(len(events), maxTimelineEvents)]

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

	// In two cases, only the recorded text can explain the skip.
	ranNowhere := skip.Reason == stateSkipped
	windowIsUnknown := skip.Reason == saltpeter.SkipMaintenance.String() && skip.Window == nil
	if ranNowhere || windowIsUnknown {
		e.Line = skip.Detail
	}
	return e
}
