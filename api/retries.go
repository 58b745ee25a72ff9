package api

import "github.com/syscollective/saltpeter/internal/model"

// Attempt links a run to its automatic retries. The first run and its retries form a chain, and the last run in the
// chain decides the overall result.
type Attempt struct {
	Number int    `json:"number"` // 0 for the first run, 1 for the first retry, and so on
	First  string `json:"first"`  // ID of the first run in the chain
	// At is when the failed machines will be retried. It is null if no retry is pending.
	At      Time   `json:"at"`
	Next    string `json:"next,omitempty"`    // ID of the run that retried this one
	Dropped string `json:"dropped,omitempty"` // the reason why the retry was dropped
	// Counts is set for a retry. It is like [Run.Counts], but covers all machines of the start, each with the result of
	// its last attempt so far.
	Counts map[string]int `json:"counts,omitempty"`
	// BlockedBy is "paused" or "maintenance" if the job will be paused or in maintenance when the retry is due. The
	// retry will then be dropped.
	BlockedBy string `json:"blocked_by,omitempty"`
}

// BlockedText says why the pending retry won't start, or returns "" if nothing prevents it.
func (a *Attempt) BlockedText() string {
	switch a.BlockedBy {
	case "":
		return ""
	case model.SkipPaused.String():
		return "will be dropped, because the job is paused then"
	default:
		return "will be dropped, because the job is in maintenance then"
	}
}

// TriedAgain reports whether the run was or will be retried. If so, a later run decides the result.
func (r *Run) TriedAgain() bool { return r.Retry != nil && (r.Retry.At != 0 || r.Retry.Next != "") }

// AwaitsRetry reports whether the run failed, and its retry has not started yet.
func (r *Run) AwaitsRetry() bool { return r.Retry != nil && r.Retry.At != 0 }

// WithStartCounts returns r with the counts of its whole start. Unless r is a retry, that is r itself.
func (r *Run) WithStartCounts() *Run {
	if r.Retry == nil || r.Retry.Counts == nil {
		return r
	}
	start := *r
	start.Counts = r.Retry.Counts
	return &start
}

// WithStartCounts is like [Run.WithStartCounts].
func (r *RunSummary) WithStartCounts() *RunSummary {
	if r.Retry == nil || r.Retry.Counts == nil {
		return r
	}
	start := *r
	start.setCounts(r.Retry.Counts)
	start.Partial = false
	return &start
}
