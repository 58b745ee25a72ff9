package summary

import (
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// maxEmptyRunsPerJob limits how many empty runs the overview reads per job. An empty run is one that had no machine to
// run on. The limit is enough for one run per minute for a whole day.
const maxEmptyRunsPerJob = 1500

// skippedRunCounts counts runs that were created but then skipped, for example because all their machines were busy
// ([saltpeter.ClassSkipped]). Users see them as skipped starts. The runs are grouped by Run.Text, the only record of
// the reason.
type skippedRunCounts struct {
	byJobAndText map[string]map[string]saltpeter.Skip
	isIncomplete bool // some older runs were not read
}

func (b *skippedRunCounts) add(r *saltpeter.Run) {
	if b.byJobAndText == nil {
		b.byJobAndText = map[string]map[string]saltpeter.Skip{}
	}
	if b.byJobAndText[r.Job] == nil {
		b.byJobAndText[r.Job] = map[string]saltpeter.Skip{}
	}
	at := r.ClaimedMillis / 1000
	skip := b.byJobAndText[r.Job][r.Text]
	if skip.First == 0 || at < skip.First {
		skip.First = at
	}
	skip.Last = max(skip.Last, at)
	skip.Count++
	b.byJobAndText[r.Job][r.Text] = skip
}

// summarize groups the skipped runs of the given jobs by reason (Run.Text). It returns one summary per reason, in
// alphabetical order.
func (b *skippedRunCounts) summarize(jobs []*jobWithHistory) (summaries []api.SkipSummary) {
	groupByText := map[string]*skippedStartGroup{}
	for _, j := range jobs {
		for text, skip := range b.byJobAndText[j.Job.Name] {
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
		summary.AtLeast = b.isIncomplete
		summaries = append(summaries, summary)
	}
	return summaries
}

// countSkippedRuns counts the runs of a job group that were skipped since the given time. An empty group means all
// jobs.
func (s *Summarizer) countSkippedRuns(group string, since time.Time) *skippedRunCounts {
	blocked := &skippedRunCounts{}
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
			blocked.add(r)
			if reads[r.Job] == maxEmptyRunsPerJob {
				blocked.isIncomplete = true
			}
		}
		return true
	})
	return blocked
}
