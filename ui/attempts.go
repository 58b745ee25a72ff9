package ui

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
)

// A run and its automatic retries form a chain of attempts. A run's Retry field, an *api.Attempt, gives its place in
// the chain: Number is the run's own attempt number, while At and Next refer to the retry that follows it.

// startWithRetries is one start of a job, including its retries. The embedded JobStart is the last attempt, which
// decides the outcome.
type startWithRetries struct {
	api.JobStart
	EarlierAttempts []api.JobStart // oldest first
}

// groupRetries combines each run with its retries into one entry. The input and the result are sorted newest first.
func groupRetries(all []api.JobStart) []*startWithRetries {
	starts := make([]*startWithRetries, 0, len(all))
	indexByRunID := map[string]int{} // maps the run ID of each attempt to its entry in starts
	for _, s := range all {
		// If s was retried, its retry is newer and has already been seen. s joins the retry's entry.
		if s.Retry != nil && s.Retry.Next != "" {
			if i, ok := indexByRunID[s.Retry.Next]; ok {
				starts[i].EarlierAttempts = slices.Insert(starts[i].EarlierAttempts, 0, s)
				indexByRunID[s.ID] = i
				continue
			}
		}
		if s.ID != "" { // a skipped start has no run ID
			indexByRunID[s.ID] = len(starts)
		}
		starts = append(starts, &startWithRetries{JobStart: s})
	}
	return starts
}

// scheduledRetry is a retry that is scheduled but has not started.
type scheduledRetry struct {
	Number int // the attempt's number: 2 for the first retry, because the original run is 1
	At     api.Time
}

// NextAttempt returns the next scheduled retry, or nil if there is none. It considers the run itself and all of its
// retries so far.
func (r *runData) NextAttempt() *scheduledRetry {
	last := r.Detail.Run.Retry
	if n := len(r.Detail.Attempts); n > 0 {
		last = r.Detail.Attempts[n-1].Retry
	}
	if !isRetryPending(last) {
		return nil
	}
	// The API counts attempts from 0, and the page counts them from 1.
	lastNumber := last.Number + 1
	return &scheduledRetry{Number: lastNumber + 1, At: last.At}
}

// HasPendingRetry reports whether a retry of this particular run is scheduled.
func (r *runData) HasPendingRetry() bool { return isRetryPending(r.Detail.Run.Retry) }

// isRetryPending reports whether a retry of the attempt is scheduled but has not started. attempt may be nil.
func isRetryPending(attempt *api.Attempt) bool { return attempt != nil && attempt.At != 0 }

// SuccessfulRetryOf returns the ID of the retry of the given run that succeeded, or "" if there is none.
func (p *page) SuccessfulRetryOf(runID string) string { return p.state.SuccessfulRetryOf(runID) }

// RetrySuccessText looks at the runs that failed with the given message, and says how many of them succeeded on a
// retry. An example is "retry succeeded for 2 of 5". It returns "" if no retry succeeded.
func (p *page) RetrySuccessText(m api.Message) string {
	count := 0
	for _, example := range m.Examples {
		if p.SuccessfulRetryOf(example.Run) != "" {
			count++
		}
	}
	switch {
	case count == 0:
		return ""
	case m.Runs == 1:
		return "retry succeeded"
	case m.Runs > len(m.Examples): // only the example runs were checked
		return "retry succeeded for " + formatNumber(count) + " of the last " + formatNumber(len(m.Examples))
	default:
		return "retry succeeded for " + formatNumber(count) + " of " + formatNumber(m.Runs)
	}
}
