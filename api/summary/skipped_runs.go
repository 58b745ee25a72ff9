package summary

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// Most skipped starts never become a run. But sometimes a run is created first, and then turns out to have no machine
// available, for example because all of them are busy. Users see such a skipped run as a skipped start. This file
// counts these runs, so that they can be listed with the other skipped starts.

// maxEmptyRunsPerJob is the maximum number of empty runs that the overview reads for each job. An empty run is one that
// had no machines. The value covers a whole day at one run per minute.
const maxEmptyRunsPerJob = 1500

// skippedRunCounts counts the runs that did not start on any machine, for example because all machines were busy. The
// counts are grouped by job and by reason. The reason is taken from Run.Text, because no other field records it.
type skippedRunCounts struct {
	byJobAndText map[string]map[string]saltpeter.Skip
	isIncomplete bool // true if some older runs were not read
}

func (c *skippedRunCounts) add(r *saltpeter.Run) {
	if c.byJobAndText == nil {
		c.byJobAndText = map[string]map[string]saltpeter.Skip{}
	}
	if c.byJobAndText[r.Job] == nil {
		c.byJobAndText[r.Job] = map[string]saltpeter.Skip{}
	}

	atUnix := r.ClaimedMillis / 1000
	skip := c.byJobAndText[r.Job][r.Text]
	if skip.First == 0 || atUnix < skip.First {
		skip.First = atUnix
	}
	skip.Last = max(skip.Last, atUnix)
	skip.Count++
	c.byJobAndText[r.Job][r.Text] = skip
}

// summarize groups the skipped runs of the given jobs by reason (Run.Text). It returns one summary per reason, in
// alphabetical order.
func (c *skippedRunCounts) summarize(jobs []*jobWithHistory) (summaries []api.SkipSummary) {
	groupByText := map[string]*skippedStartGroup{}
	for _, j := range jobs {
		for text, skip := range c.byJobAndText[j.Job.Name] {
			if groupByText[text] == nil {
				groupByText[text] = newSkippedStartGroup(stateSkipped, j)
			}
			const sinceAlways = 0
			groupByText[text].add(j, &skip, sinceAlways)
		}
	}

	for _, text := range slices.Sorted(maps.Keys(groupByText)) {
		summary := groupByText[text].SkipSummary
		summary.Detail = "ran nowhere"
		if text != "" {
			summary.Detail += ": " + sanitizeLine(text)
		}
		summary.AtLeast = c.isIncomplete
		summaries = append(summaries, summary)
	}
	return summaries
}

// countSkippedRuns counts the runs of a job group that were skipped since the given time. An empty group means all
// jobs.
func (s *Summarizer) countSkippedRuns(group string, since time.Time) *skippedRunCounts {
	counts := &skippedRunCounts{}
	reads := map[string]int{}
	filter := saltpeter.RunFilter{
		Group:       group,
		SinceMillis: since.UnixMilli(),
		State:       func(state saltpeter.RunState) bool { return state == saltpeter.RunNoTargets },
		Jobs:        func(name string) bool { return reads[name] < maxEmptyRunsPerJob },
	}
	s.View.FindRuns(filter, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		reads[r.Job]++
		if r.Class() == saltpeter.ClassSkipped {
			counts.add(r)
		}
		if reads[r.Job] == maxEmptyRunsPerJob {
			counts.isIncomplete = true
		}
		return true
	})
	return counts
}
