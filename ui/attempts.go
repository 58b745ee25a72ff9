package ui

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
)

// mergedStart is one start of a job, including its retries. The embedded JobStart is the last attempt, which decides
// the outcome.
type mergedStart struct {
	api.JobStart
	EarlierAttempts []api.JobStart // oldest first
}

// mergeAttempts merges the attempts of each start into the entry of its last attempt. Both all and the result are
// sorted newest first.
func mergeAttempts(all []api.JobStart) []mergedStart {
	starts := make([]mergedStart, 0, len(all))
	indexByRunID := map[string]int{} // index into starts, for every attempt
	for _, s := range all {
		if s.Retry != nil && s.Retry.Next != "" {
			if i, ok := indexByRunID[s.Retry.Next]; ok {
				starts[i].EarlierAttempts = slices.Insert(starts[i].EarlierAttempts, 0, s)
				indexByRunID[s.ID] = i
				continue
			}
		}
		indexByRunID[s.ID] = len(starts)
		if s.ID == "" {
			delete(indexByRunID, "")
		}
		starts = append(starts, mergedStart{JobStart: s})
	}
	return starts
}

// plannedAttempt is a retry that is scheduled but has not started.
type plannedAttempt struct {
	Number int // the first run is 1
	At     api.Time
}

// NextAttempt returns the retry that is scheduled after the last attempt of this run's start, or nil if there is none.
func (r *runData) NextAttempt() *plannedAttempt {
	last := r.Detail.Run.Retry
	if n := len(r.Detail.Attempts); n > 0 {
		last = r.Detail.Attempts[n-1].Retry
	}
	if last == nil || last.At == 0 {
		return nil
	}
	return &plannedAttempt{last.Number + 2, last.At}
}

// HasPendingRetry reports whether a retry of this particular run is scheduled.
func (r *runData) HasPendingRetry() bool {
	return r.Detail.Run.Retry != nil && r.Detail.Run.Retry.At != 0
}
