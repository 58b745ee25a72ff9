package index

import (
	"context"
	"time"
)

// refreshInterval is how often the summaries are updated in the background.
const refreshInterval = 5 * time.Second

// loadStepDelay is the pause between two steps of loading older runs after startup. It lets readers get their turn.
const loadStepDelay = 125 * time.Millisecond

// RefreshLoop updates the summaries periodically until ctx ends. Without it, the first reader after a quiet period
// would have to wait for a large update. It also loads the older runs into the machine summaries, step by step.
func (x *Index) RefreshLoop(ctx context.Context) error {
	ticker := time.NewTicker(refreshInterval)
	defer ticker.Stop()

	var nextLoadStep <-chan time.Time // nil while no step is planned
	var refreshedIndex uint64         // log index of the last change that the summaries include
	for {
		select {
		case <-ticker.C:
			nextLoadStep = time.After(loadStepDelay)

			lastChange, _ := x.tracker.LastChange()
			if lastChange == refreshedIndex {
				continue
			}
			refreshedIndex = lastChange
			if err := x.refresh(ctx); err != nil {
				// Try again at the next tick. Readers get the error from their own calls.
				refreshedIndex = 0
			}

		case <-nextLoadStep:
			nextLoadStep = nil
			if runsRemain := x.loadNextHistoryBatch(ctx); runsRemain {
				nextLoadStep = time.After(loadStepDelay)
			}

		case <-ctx.Done():
			return nil
		}
	}
}

// refresh updates the run counts per minute and the machine summaries.
func (x *Index) refresh(ctx context.Context) error {
	// Both are updated whenever they are read, so read them and ignore the results.
	const anyIndex = 0 // don't wait for a particular log entry
	noGroups := func(string) bool { return false }
	if _, err := x.RunCountsPerMinute(ctx, time.Now().Unix(), anyIndex, noGroups); err != nil {
		return err
	}
	return x.ForEachMachine(ctx, anyIndex, func(*Machine) {})
}
