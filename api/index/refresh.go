package index

import (
	"context"
	"time"
)

// refreshInterval is how often the summaries are updated in the background.
const refreshInterval = 5 * time.Second

// loadStepDelay is the pause between two steps of loading the history after startup.
const loadStepDelay = 125 * time.Millisecond

// RefreshLoop updates the summaries periodically until ctx ends, so that the first reader after a quiet period does not
// have to wait for a large update.
func (x *Index) RefreshLoop(ctx context.Context) error {
	ticker := time.NewTicker(refreshInterval)
	defer ticker.Stop()
	var nextStep <-chan time.Time
	var refreshedIndex uint64
	for {
		select {
		case <-nextStep:
			nextStep = nil
			if x.loadNextHistoryBatch(ctx) {
				nextStep = time.After(loadStepDelay)
			}
			continue
		case <-ticker.C:
			nextStep = time.After(loadStepDelay)
		case <-ctx.Done():
			return nil
		}
		last, _ := x.tracker.LastChange()
		if last == refreshedIndex {
			continue
		}
		refreshedIndex = last
		_, err := x.RunCountsPerMinute(ctx, time.Now().Unix(), 0, func(string) bool { return false })
		if err == nil {
			err = x.ForEachMachine(ctx, 0, func(*Machine) {})
		}
		// Try again at the next tick. Readers get the error from their own calls.
		if err != nil {
			refreshedIndex = 0
		}
	}
}
