package ui

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// historyRow is one row of a job's history table: either a single start, or several consecutive starts with the same
// outcome.
type historyRow struct {
	Single *startWithRetries
	Series []startWithRetries
}

// collapseSimilarRuns converts a job's starts to the rows of its history table. Three or more consecutive runs that
// succeeded, or that failed in the same way, share one row.
func collapseSimilarRuns(starts []startWithRetries) (entries []historyRow) {
	for i := 0; i < len(starts); {
		end := i
		for end < len(starts) && canShareHistoryRow(&starts[i], &starts[end]) {
			end++
		}
		if end-i >= 3 {
			entries = append(entries, historyRow{Series: starts[i:end]})
			i = end
			continue
		}
		entries = append(entries, historyRow{Single: &starts[i]})
		i++
	}
	return entries
}

// canShareHistoryRow reports whether two runs are similar enough to share a row of the job's history table. Both must
// have succeeded, or failed in the same way. first is the run that begins the row.
func canShareHistoryRow(first, s *startWithRetries) bool {
	switch {
	case s.Skip != nil || s.State != first.State:
		return false
	case s.State == "ok":
		return s.EarlierAttempts == nil // a success that needed a retry gets its own row
	default:
		isFailure := chartClass(s.State, s.DidNotRun) == "bad"
		needsOwnRow := s.Note != "" || isRetryPending(s.Retry)
		// The field First describes a run's first failure.
		return isFailure && !needsOwnRow && summary.SameFailure(first.First, s.First)
	}
}

// OldestStart returns the start time of the oldest run in a row that combines several runs.
func (e historyRow) OldestStart() api.Time { return e.Series[len(e.Series)-1].Started }

// NewestStart returns the start time of the newest run in a row that combines several runs.
func (e historyRow) NewestStart() api.Time { return e.Series[0].Started }

// CommonFailure returns what the failures have in common when the row combines several failed runs. It returns nil if
// that is unknown.
func (r historyRow) CommonFailure() *api.FirstFailure {
	var failures []*api.FirstFailure
	for _, start := range r.Series {
		if start.First == nil {
			return nil
		}
		failures = append(failures, start.First)
	}
	return summary.CommonFailure(failures)
}

// DurationRangeText returns the range of durations for a history table row that combines several runs, such as "12 to
// 14 min". If any of the runs had to wait before starting, it adds the longest wait.
func (p *page) DurationRangeText(row historyRow) string {
	var durations []int64
	var longestWait int64
	for _, r := range row.Series {
		durations = append(durations, p.elapsedMillis(&r.RunSummary))
		longestWait = max(longestWait, p.WaitMillis(r.ID))
	}
	text := formatDurationRange(slices.Min(durations), slices.Max(durations))
	if longestWait > 0 {
		text += " after waiting up to " + formatRoughMillis(longestWait)
	}
	return text
}
