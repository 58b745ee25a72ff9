package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A skip is a start that got no run, for example because of maintenance. Each job keeps a history of its skips, so that
// users can see why it didn't run. One entry of that history (a model.Skip) is called a series, because it covers
// consecutive starts that were skipped for the same reason.
//
// The newest series is job.lastSkip, and the older ones are in job.skips, oldest first. The newest series can grow for
// as long as job.SkipSeriesOpen is true. A new run of the job closes it.

// These constants limit the number of series in a job's history; see pruneSkips.
const (
	// minSkipSeriesPerJob is how many entries a job's history of skipped starts keeps regardless of their age. Each
	// entry covers a series of consecutive skipped starts.
	minSkipSeriesPerJob = 100
	// maxRecentSkipSeries limits how many entries a job's skip history keeps for the last hour. The limit is high
	// enough for a job that is due every second and is skipped every other time (1,800 entries per hour).
	maxRecentSkipSeries = 4000
	// totalSkipSeriesBudget limits the long-term history of skipped starts, in entries across all jobs. Each job gets
	// an equal share.
	totalSkipSeriesBudget = 1_000_000
	// maxSkipSeriesPerJob is the most entries that one job's skip history can keep for the long term. It is enough for
	// a month at one entry every five minutes.
	maxSkipSeriesPerJob = 10_000
)

// recordSkip records that the job did not run at one or more scheduled times. Consecutive skips with the same reason
// share one entry in the job's history.
func (a *applier) recordSkip(j *job, skip model.Skip) {
	j.SkippedTicks += skip.Count

	// An overlap is a skip because an earlier run is still active. Every overlap gets an event. Other skips get one
	// event per series, further down.
	if skip.Reason == model.SkipOverlap {
		// In clusters that haven't activated Rules3, Detail is just the ID of the blocking run.
		blocker := skip.Detail
		if a.s.rulesActive(describesOverlaps) {
			blocker = skip.BlockingRunID()
		}
		a.emitEvent(model.Event{
			Type: model.EventOverlap, Job: j.Name, Group: j.Group, Run: blocker, Text: blocker,
		})
		if a.s.usesStarts() {
			a.recordBlockedStart(j, blocker, skip.First)
		}
	}

	if a.s.continuesSkipSeries(j, &skip) {
		j.lastSkip.Last = skip.Last
		j.lastSkip.Detail = skip.Detail
		j.lastSkip.BlockingRun = skip.BlockingRun
		j.lastSkip.Count += skip.Count
		return
	}

	// Start a new series.
	if j.lastSkip.Count > 0 { // 0 means that the history is empty
		j.skips = append(j.skips, j.lastSkip)
	}
	j.lastSkip = skip
	j.SkipSeriesOpen = true
	if skip.Reason != model.SkipOverlap {
		a.emitEvent(model.Event{
			Type:  model.EventSkipped,
			Job:   j.Name,
			Group: j.Group,
			State: skip.Reason.String(),
			Text:  skip.Detail,
			Code:  int(skip.First), // see Event.DueSecond
		})
	}
}

// continuesSkipSeries reports whether the given skip can be merged into the newest entry of the job's skip history.
func (s *state) continuesSkipSeries(j *job, skip *model.Skip) bool {
	if !j.SkipSeriesOpen || j.lastSkip.Reason != skip.Reason {
		return false
	}
	// Clusters that haven't activated Rules1 merge skips even if their details differ.
	if !s.rulesActive(splitsSkipsByDetail) || j.lastSkip.Detail == skip.Detail {
		return true
	}
	// Overlaps with the same run belong together, even if their details name different machines.
	if s.rulesActive(describesOverlaps) && skip.Reason == model.SkipOverlap {
		return j.lastSkip.BlockingRunID() == skip.BlockingRunID()
	}
	return false
}

// recordUnscheduledSkip records a skipped start that did not come from j's schedule. dueSeconds is the Unix time at
// which the start should have happened.
func (a *applier) recordUnscheduledSkip(j *job, skip model.Skip, dueSeconds int64) {
	nowSeconds := a.env.Tick()
	a.s.pruneSkips(j, nowSeconds)
	skip.First = dueSeconds
	skip.Last = dueSeconds
	skip.Count = 1

	// Close the series before and after, so that the skip gets a series of its own.
	j.SkipSeriesOpen = false
	a.recordSkip(j, skip)
	j.SkipSeriesOpen = false
}

// skipHistory returns the job's history of skipped starts, oldest first. Each entry covers consecutive starts that were
// skipped for the same reason.
func (j *job) skipHistory() []model.Skip {
	if j.lastSkip.Count == 0 {
		return nil
	}
	return append(slices.Clip(j.skips), j.lastSkip)
}

// pruneSkips deletes the oldest entries from j's history of skipped starts, to make room for a new entry.
//
// It keeps the entries from the last hour. It also keeps older entries up to history_age, as far as the job's long-term
// limit allows. A hard limit on the number of entries overrides both rules.
func (s *state) pruneSkips(j *job, nowSeconds int64) {
	longTermLimit := s.maxSkipHistoryEntries()
	hardLimit := max(maxRecentSkipSeries, longTermLimit)
	recentSince := nowSeconds - minRunAgeMillis/1000      // one hour ago
	longTermSince := nowSeconds - s.limits.AgeMillis/1000 // history_age ago

	// The count includes j.lastSkip. It must end up below the limits, so that the next series fits.
	for count := len(j.skips) + 1; count >= minSkipSeriesPerJob; count-- {
		oldestEnd := j.skips[0].Last
		keepAsRecent := oldestEnd >= recentSince
		keepLongTerm := count < longTermLimit && oldestEnd >= longTermSince
		if count < hardLimit && (keepAsRecent || keepLongTerm) {
			return
		}
		j.skips = j.skips[1:]
	}
}

// maxSkipHistoryEntries returns how many entries a job can keep in its history of skipped starts. The history may
// exceed this limit to keep entries from the last hour.
func (s *state) maxSkipHistoryEntries() int {
	// Clusters that haven't activated Rules4 keep only the minimum.
	if !s.rulesActive(keepsMonthOfHistory) {
		return minSkipSeriesPerJob
	}
	jobCount := max(len(s.revision.Jobs), 1)
	share := max(totalSkipSeriesBudget/jobCount, minSkipSeriesPerJob)
	return min(share, maxSkipSeriesPerJob)
}
