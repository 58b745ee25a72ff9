package ui

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// A job's page has a table of its recent starts, newest first. To keep the table short, a series of similar runs is
// combined into one row.

// historyRow is one row of a job's history table: either a single start, or several consecutive starts with the same
// outcome.
type historyRow struct {
	Single *startWithRetries   // nil if the row is a series
	Series []*startWithRetries // newest first
}

// collapseSimilarRuns converts a job's starts to the rows of its history table. Three or more consecutive runs that
// succeeded, or that failed in the same way, share one row.
func collapseSimilarRuns(starts []*startWithRetries) (rows []historyRow) {
	const minSeriesLen = 3
	for i := 0; i < len(starts); {
		// Find the end of the series that begins at i. Even starts[i] itself may not qualify.
		end := i
		for end < len(starts) && canShareHistoryRow(starts[i], starts[end]) {
			end++
		}
		if end-i >= minSeriesLen {
			rows = append(rows, historyRow{Series: starts[i:end]})
			i = end
			continue
		}
		rows = append(rows, historyRow{Single: starts[i]})
		i++
	}
	return rows
}

// canShareHistoryRow reports whether two starts of a job can be shown as one row of the history table. They can only if
// both succeeded, or both failed in the same way.
func canShareHistoryRow(newest, s *startWithRetries) bool {
	switch {
	case s.Skip != nil || s.State != newest.State:
		return false
	case s.State == "ok":
		return s.EarlierAttempts == nil // a success that needed a retry gets its own row
	default:
		isFailure := s.Class == api.ClassFailed
		needsOwnRow := s.Note != "" || isRetryPending(s.Retry)
		// The field First describes a run's first failure.
		return isFailure && !needsOwnRow && summary.SameFailure(newest.First, s.First)
	}
}

// OldestStart returns the start time of the oldest run in a row that combines several runs.
func (r historyRow) OldestStart() api.Time { return r.Series[len(r.Series)-1].Started }

// NewestStart returns the start time of the newest run in a row that combines several runs.
func (r historyRow) NewestStart() api.Time { return r.Series[0].Started }

// CommonFailure returns the details of the failure that all runs in the row have in common. It returns nil if the
// details of any run are unknown.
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

// DurationRangeText describes how long the runs in a combined row took, such as "12 to 14 min". If any of them had to
// wait before starting, it adds the longest wait.
func (p *page) DurationRangeText(row historyRow) string {
	var durations []int64
	var longestWait int64
	for _, r := range row.Series {
		durations = append(durations, p.elapsedMillis(&r.RunSummary))
		longestWait = max(longestWait, p.WaitMillis(r.ID))
	}
	text := formatDurationRange(slices.Min(durations), slices.Max(durations))
	if longestWait > 0 {
		text += " after waiting up to " + formatDuration(longestWait)
	}
	return text
}
