package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// retryChainOf returns all stored attempts of a run: the first run and its retries, oldest first. It returns nil if
// there was no retry.
func (s *Summarizer) retryChainOf(r *saltpeter.Run) (attempts []*saltpeter.Run) {
	if r.Attempt == nil || (r.Attempt.Number == 0 && r.Attempt.Next == "") {
		return nil
	}
	for r.Cause == saltpeter.CauseRetry {
		parent, ok := s.View.RunByID(r.Parent)
		if !ok {
			break
		}
		r = parent
	}
	for ok := true; ok; r, ok = s.View.RunByID(r.Attempt.Next) {
		attempts = append(attempts, r)
		if r.Attempt == nil {
			break
		}
	}
	return attempts
}

// countIgnoredUnreachable counts the unreachable machines in r that the job tolerates. It counts only this attempt,
// whereas r.Ignored also includes earlier attempts.
func countIgnoredUnreachable(r *saltpeter.Run) int {
	return min(r.Ignored, int(r.Counts[saltpeter.Unreachable]))
}

// addRetryChain adds a run's attempts (the first run and its retries) to detail: a summary of each attempt, and their
// combined result. usual is how long the job normally takes.
func addRetryChain(detail *api.RunDetail, attempts []*saltpeter.Run, usual time.Duration) {
	for _, r := range attempts {
		detail.Attempts = append(detail.Attempts, basicRunSummary(r, usual))
	}
	if len(attempts) == 0 {
		return
	}
	last := attempts[len(attempts)-1]
	counts := last.CumulativeCounts()
	if n := counts.Counted() + counts.Unfinished() - last.Ignored; n > 0 {
		detail.Together = &api.Together{Machines: n, OK: int(counts[saltpeter.OK])}
	}
}

// SuccessfulRetryOf returns the ID of the given run's successful retry, or "" if there is none.
func (s *Summarizer) SuccessfulRetryOf(runID string) string {
	r, ok := s.View.RunByID(runID)
	if !ok || !r.TriedAgain() {
		return ""
	}
	attempts := s.retryChainOf(r)
	if n := len(attempts); n > 0 && attempts[n-1].State == saltpeter.RunOK {
		return attempts[n-1].ID
	}
	return ""
}
