package summary

import (
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// retryChainOf returns all stored attempts of a run: the first run and its retries, oldest first. It returns nil if
// there was no retry.
func (s *Summarizer) retryChainOf(r *model.Run) []*model.Run {
	if r.Attempt == nil {
		return nil
	}
	isOnlyAttempt := r.Attempt.Number == 0 && r.Attempt.Next == ""
	if isOnlyAttempt {
		return nil
	}

	oldest := r
	for oldest.Cause == model.CauseRetry {
		parent, ok := s.View.RunByID(oldest.Parent)
		if !ok {
			break // the earlier attempts have been deleted
		}
		oldest = parent
	}
	return runAndLaterAttempts(s.View, oldest)
}

// runAndLaterAttempts returns r, followed by the retries that came after it.
func runAndLaterAttempts(v View, r *model.Run) []*model.Run {
	attempts := []*model.Run{r}
	for r.Attempt != nil {
		retry, ok := v.RunByID(r.Attempt.Next)
		if !ok {
			break
		}
		attempts = append(attempts, retry)
		r = retry
	}
	return attempts
}

// firstAttemptOf returns the original run of which r is a retry. It returns r itself if r is not a retry, or if the
// original run has been deleted.
func firstAttemptOf(v View, r *model.Run) *model.Run {
	if r.Cause == model.CauseRetry && r.Attempt != nil {
		if first, ok := v.RunByID(r.Attempt.First); ok {
			return first
		}
	}
	return r
}

// countIgnoredUnreachable returns the number of unreachable machines that did not count as failures in the run. A job
// can be configured to tolerate such machines.
func countIgnoredUnreachable(r *model.Run) int {
	// r.Ignored also includes the machines of earlier attempts.
	return min(r.IgnoredUnreachable, int(r.Counts[model.Unreachable]))
}

// addRetryChain adds a summary of each attempt to detail, along with the combined result of all attempts. The attempts
// are the original run and its retries. The usual argument is the job's typical duration.
func addRetryChain(detail *api.RunDetail, attempts []*model.Run, usual time.Duration) {
	for _, r := range attempts {
		detail.Attempts = append(detail.Attempts, basicRunSummary(r, usual))
	}
	if len(attempts) == 0 {
		return
	}
	// In the combined result, each machine counts once, with the result of its last attempt.
	last := attempts[len(attempts)-1]
	counts := last.CumulativeCounts()
	notSkipped := counts.Counted() + counts.Unfinished()
	machines := notSkipped - last.IgnoredUnreachable // Ignored counts the unreachable machines that the job tolerates
	if machines > 0 {
		detail.CombinedResult = &api.Together{Machines: machines, OK: int(counts[model.OK])}
	}
}

// SuccessfulRetryOf returns the ID of the given run's successful retry, or "" if there is none.
func (s *Summarizer) SuccessfulRetryOf(runID string) string {
	r, ok := s.View.RunByID(runID)
	if !ok || !r.HasRetry() {
		return ""
	}
	attempts := s.retryChainOf(r)
	if len(attempts) == 0 {
		return ""
	}
	if last := attempts[len(attempts)-1]; last.State == model.RunOK {
		return last.ID
	}
	return ""
}
