package summary

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// Most skipped starts never become a run. But sometimes a run is created first, and then turns out to have no machine
// available, for example because all of them are busy. Users see such a skipped run as a skipped start. This file
// counts these runs, so that they can be listed with the other skipped starts.
//
// An empty run is any run that had no machines (RunNoTargets). Only those of class ClassSkipped are skipped runs.

// maxEmptyRunsPerJob limits how many empty runs the overview reads for each job. An empty run is a run that had no
// machines. The limit covers a whole day at one run per minute.
const maxEmptyRunsPerJob = 1500

// skippedRunCounts counts the runs that were skipped because they had no machines. It groups them by job and by reason
// (Run.Text). Each group holds a count, and the creation times of its first and last run.
type skippedRunCounts struct {
	byJobAndText map[string]map[string]model.Skip
	isIncomplete bool // true if some older runs were not read
}

func (c *skippedRunCounts) add(r *model.Run) {
	if c.byJobAndText == nil {
		c.byJobAndText = map[string]map[string]model.Skip{}
	}
	if c.byJobAndText[r.Job] == nil {
		c.byJobAndText[r.Job] = map[string]model.Skip{}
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

// summarize adds up the skipped runs of the given jobs. It returns one summary per Run.Text, in alphabetical order.
func (c *skippedRunCounts) summarize(jobs []*jobWithHistory) (summaries []api.SkipSummary) {
	totalsByText := map[string]*skippedStartGroup{}
	for _, j := range jobs {
		for text, skip := range c.byJobAndText[j.Job.Name] {
			if totalsByText[text] == nil {
				totalsByText[text] = newSkippedStartGroup(stateSkipped, j)
			}
			const sinceAlways = 0 // countSkippedRuns has already left out the older runs
			totalsByText[text].add(j, &skip, sinceAlways)
		}
	}

	for _, text := range slices.Sorted(maps.Keys(totalsByText)) {
		summary := totalsByText[text].SkipSummary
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

	// FindRuns consults the filter as it goes, so it stops returning a job's runs once that job is at its limit.
	emptyRunsRead := map[string]int{} // by job
	filter := model.RunFilter{
		Group:       group,
		SinceMillis: since.UnixMilli(),
		State:       func(state model.RunState) bool { return state == model.RunNoTargets },
		Jobs:        func(name string) bool { return emptyRunsRead[name] < maxEmptyRunsPerJob },
	}
	s.View.FindRuns(filter, func(r *model.Run, _ *model.Target) bool {
		emptyRunsRead[r.Job]++
		if r.Class() == model.ClassSkipped {
			counts.add(r)
		}
		if emptyRunsRead[r.Job] == maxEmptyRunsPerJob {
			counts.isIncomplete = true
		}
		return true
	})
	return counts
}
