package summary

import (
	"cmp"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// maxEmptyRunsPerJob limits how many of a job's runs without machines the overview reads. It covers a whole day of a
// job that runs every minute.
const maxEmptyRunsPerJob = 1500

// blockedRuns counts the runs that started nowhere because their machines were under maintenance. They are shown as
// skipped starts.
type blockedRuns struct {
	byJob        map[string]saltpeter.Skip
	isIncomplete bool // some older runs were not read
}

func (b *blockedRuns) add(r *saltpeter.Run) {
	if b.byJob == nil {
		b.byJob = map[string]saltpeter.Skip{}
	}
	at := r.ClaimedMillis / 1000
	skip := b.byJob[r.Job]
	skip.First = min(cmp.Or(skip.First, at), at)
	skip.Last = max(skip.Last, at)
	skip.Count++
	b.byJob[r.Job] = skip
}

// summarize returns one summary of the blocked runs of the given jobs, or nil if they have none.
func (b *blockedRuns) summarize(jobs []*jobWithHistory) *api.SkipSummary {
	var group *skippedStartGroup
	for _, j := range jobs {
		skip, found := b.byJob[j.Job.Name]
		if !found {
			continue
		}
		if group == nil {
			group = newSkippedStartGroup(saltpeter.SkipMaintenance, j)
		}
		group.add(j, &skip, 0)
	}
	if group == nil {
		return nil
	}
	group.Detail = "ran nowhere, because the machines were in maintenance"
	group.AtLeast = b.isIncomplete
	return &group.SkipSummary
}

// findBlockedRuns returns the blocked runs since the given time. An empty group means all jobs.
func (s *Summarizer) findBlockedRuns(group string, since time.Time) *blockedRuns {
	blocked := &blockedRuns{}
	reads := map[string]int{}
	filter := saltpeter.RunFilter{
		Group:       group,
		SinceMillis: since.UnixMilli(),
		State:       func(state saltpeter.RunState) bool { return state == saltpeter.RunNoTargets },
		Jobs:        func(name string) bool { return reads[name] < maxEmptyRunsPerJob },
	}
	s.View.FindRuns(filter, func(r *saltpeter.Run, _ *saltpeter.Target) bool {
		reads[r.Job]++
		if r.Class() == saltpeter.ClassInMaintenance {
			blocked.add(r)
			blocked.isIncomplete = blocked.isIncomplete || reads[r.Job] == maxEmptyRunsPerJob
		}
		return true
	})
	return blocked
}
