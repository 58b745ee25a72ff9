package summary

import (
	"math"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// A scheduled start can be skipped, for example because the job is paused or still running. The history doesn't store
// each skipped start. One [model.Skip] record represents a series of consecutive starts that were skipped for the
// same reason. It has only their count, and the times of the first and the last.

// recentSkippedStarts returns the records of a job's skipped starts since the given time, oldest first. If there are
// fewer than minRecords, it includes older records too.
//
// It then removes the records from shadow mode, so the result may be shorter than minRecords. In shadow mode, another
// scheduler runs the job, so nothing was missed.
func (s *Summarizer) recentSkippedStarts(job string, sinceUnix int64, minRecords int) []model.Skip {
	all := s.View.LastSkips(job, sinceUnix, minRecords)
	if !slices.ContainsFunc(all, isShadowModeSkip) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), isShadowModeSkip)
}

// skippedStartsBetween returns the given job's Skip records between two Unix times, in seconds. One record can cover
// several consecutive scheduled times. Records are cut off at toUnix, but may begin before fromUnix.
func (s *Summarizer) skippedStartsBetween(job string, fromUnix, toUnix int64) (skips []model.Skip) {
	const minRecords = 0
	for _, skip := range s.recentSkippedStarts(job, fromUnix, minRecords) {
		if skip.Last < fromUnix || skip.First > toUnix {
			continue
		}
		if skip.Last > toUnix {
			dropSkippedStartsAfter(&skip, toUnix)
		}
		if skip.Last >= fromUnix { // the cut may have left only starts before fromUnix
			skips = append(skips, skip)
		}
	}
	return skips
}

// dropSkippedStartsAfter removes the start times later than toUnix from a Skip record. If that would leave the record
// empty, it does nothing.
func dropSkippedStartsAfter(skip *model.Skip, toUnix int64) {
	_, laterCount := countSkippedStartsSince(skip, toUnix+1)
	if laterCount >= skip.Count {
		return
	}
	keptCount := skip.Count - laterCount
	skip.Last = estimateSkippedStartTime(skip, keptCount-1)
	skip.Count = keptCount
}

func isShadowModeSkip(s model.Skip) bool { return s.Reason == model.SkipShadow }

// countSkippedStartsSince estimates how many of the scheduled times in a Skip record are at or after sinceUnix. It also
// estimates the first of those times, in Unix seconds.
func countSkippedStartsSince(skip *model.Skip, sinceUnix int64) (first int64, count uint64) {
	if skip.First >= sinceUnix || skip.Count < 2 || skip.Last <= skip.First {
		return skip.First, skip.Count
	}

	// Only the first and the last time are recorded, so assume that the starts are evenly spaced.
	intervals := float64(skip.Count - 1)
	duration := float64(skip.Last - skip.First)
	elapsed := float64(sinceUnix - skip.First)
	earlierCount := uint64(math.Ceil(elapsed * intervals / duration))
	earlierCount = min(earlierCount, skip.Count-1) // the last start always counts
	return estimateSkippedStartTime(skip, earlierCount), skip.Count - earlierCount
}

// SkipOf converts a series of skipped starts to its API form.
func SkipOf(s *model.Skip) api.Skip {
	out := api.Skip{
		Reason:       s.Reason.String(),
		First:        unixSecondsToAPITime(s.First),
		Last:         unixSecondsToAPITime(s.Last),
		Count:        s.Count,
		Detail:       s.Detail,
		PlannedStart: s.PlannedStart,
	}
	if s.Reason == model.SkipOverlap {
		out.BlockingRun = s.BlockingRunID()
	}
	return out
}
