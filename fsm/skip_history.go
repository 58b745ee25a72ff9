package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter"
)

// A skip is a start that got no run, for example because of maintenance. Each job keeps a history of its skips, so that
// users can see why it didn't run. The newest entry is job.lastSkip, and the older ones are in job.skips. The newest
// entry can grow for as long as job.SkipSeriesOpen is true.

// These constants limit the length of each job's skip history. A series is one entry of that history, and covers
// consecutive scheduled times that were skipped for the same reason.
const (
	// minSkipSeriesPerJob is how many entries of a job's skip history are kept regardless of their age. One entry
	// covers consecutive starts that were skipped for the same reason.
	minSkipSeriesPerJob = 100
	// maxRecentSkipSeries is how many entries a job's skip history can keep for the last hour. Consecutive skips share
	// one entry.
	//
	// The limit leaves room for a job that is due every second and skipped every other time, which adds 1,800 entries
	// per hour.
	maxRecentSkipSeries = 4000
	// totalSkipSeriesBudget is the maximum number of entries in the long-term history of skipped runs. The budget is
	// divided equally among all jobs.
	totalSkipSeriesBudget = 1_000_000
	// maxSkipSeriesPerJob limits the number of entries in one job's long-term history of skipped starts. Consecutive
	// skipped starts share one entry. The limit is enough for a month at one entry every five minutes.
	maxSkipSeriesPerJob = 10_000
)

// recordSkip records that the job did not run at one or more scheduled times. Consecutive skips with the same reason
// are merged into one entry.
func (a *applier) recordSkip(j *job, skip saltpeter.Skip) {
	j.SkippedTicks += skip.Count

	// Every overlap gets an event. Other skips get one event per series, further down.
	if skip.Reason == saltpeter.SkipOverlap {
		// In clusters that haven't activated Rules3, Detail is just the ID of the blocking run.
		blocker := skip.Detail
		if a.s.rulesActive(CodeRules3) {
			blocker = skip.BlockingRunID()
		}
		a.emitEvent(saltpeter.Event{
			Type: saltpeter.EventOverlap, Job: j.Name, Group: j.Group, Run: blocker, Text: blocker,
		})
	}

	if a.s.continuesSkipSeries(j, &skip) {
		j.lastSkip.Last = skip.Last
		j.lastSkip.Detail = skip.Detail
		j.lastSkip.BlockingRun = skip.BlockingRun
		j.lastSkip.Count += skip.Count
		return
	}

	// Start a new series.
	if j.lastSkip.Count > 0 {
		j.skips = append(j.skips, j.lastSkip)
	}
	j.lastSkip = skip
	j.SkipSeriesOpen = true
	if skip.Reason != saltpeter.SkipOverlap {
		a.emitEvent(saltpeter.Event{
			Type:  saltpeter.EventSkipped,
			Job:   j.Name,
			Group: j.Group,
			State: skip.Reason.String(),
			Text:  skip.Detail,
			Code:  int(skip.First),
		})
	}
}

// continuesSkipSeries reports whether skip can be merged into the newest entry of j's history of skipped starts.
func (s *state) continuesSkipSeries(j *job, skip *saltpeter.Skip) bool {
	if !j.SkipSeriesOpen || j.lastSkip.Reason != skip.Reason {
		return false
	}
	// Clusters that haven't activated Rules1 merge skips even if their details differ.
	if !s.rulesActive(CodeRules1) || j.lastSkip.Detail == skip.Detail {
		return true
	}
	// Overlaps with the same run belong together, even if their details name different machines.
	if s.rulesActive(CodeRules3) && skip.Reason == saltpeter.SkipOverlap {
		return j.lastSkip.BlockingRunID() == skip.BlockingRunID()
	}
	return false
}

// recordUnscheduledSkip records a skipped start that did not come from j's schedule. dueSeconds is the Unix time at
// which the start should have happened.
func (a *applier) recordUnscheduledSkip(j *job, skip saltpeter.Skip, dueSeconds int64) {
	a.s.pruneSkips(j, a.env.Tick())
	skip.First = dueSeconds
	skip.Last = dueSeconds
	skip.Count = 1

	// Close the series before and after, so that the skip gets an entry of its own.
	j.SkipSeriesOpen = false
	a.recordSkip(j, skip)
	j.SkipSeriesOpen = false
}

// skipHistory returns the record of the job's skipped starts, oldest first. One entry can cover several consecutive
// scheduled times.
func (j *job) skipHistory() []saltpeter.Skip {
	if j.lastSkip.Count == 0 {
		return nil
	}
	return append(slices.Clip(j.skips), j.lastSkip)
}

// pruneSkips deletes the oldest entries of j's history of skipped starts, to make room for one more entry.
func (s *state) pruneSkips(j *job, nowSeconds int64) {
	historyLimit := s.maxSkipHistoryEntries()
	hardLimit := max(maxRecentSkipSeries, historyLimit)

	// The newest entry is stored separately, in j.lastSkip.
	for entries := len(j.skips) + 1; entries >= minSkipSeriesPerJob; entries-- {
		oldestEntryEnd := j.skips[0].Last
		keepAsRecent := oldestEntryEnd >= nowSeconds-minRunAgeMillis/1000
		keepAsHistory := entries < historyLimit && oldestEntryEnd >= nowSeconds-s.limits.AgeMillis/1000
		if entries < hardLimit && (keepAsRecent || keepAsHistory) {
			return
		}
		j.skips = j.skips[1:]
	}
}

// maxSkipHistoryEntries returns how many entries a job's history of skipped starts may have. Entries from the last hour
// may exceed this limit.
func (s *state) maxSkipHistoryEntries() int {
	// Clusters that haven't activated Rules4 keep only the minimum.
	if !s.rulesActive(CodeRules4) {
		return minSkipSeriesPerJob
	}
	jobCount := max(len(s.revision.Jobs), 1)
	share := max(totalSkipSeriesBudget/jobCount, minSkipSeriesPerJob)
	return min(share, maxSkipSeriesPerJob)
}
