package summary

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// runsPerWalkStep is the size of one batch in a walk through the run history. The walk checks its deadline between
// batches.
const runsPerWalkStep = 20_000

// walkWithDeadline is like [RunQuery.Walk], but is limited by a deadline instead of a budget. It reads the history in
// batches, and always reads the first batch, even if the deadline has passed.
func (q RunQuery) walkWithDeadline(
	v View, before uint64, deadline time.Time, yield func(*model.Run, *model.Target) bool,
) (next uint64) {
	// A batch ends early once it has done as much work as reading this many runs in full.
	const batchBudget = runsPerWalkStep / 4

	filter := q.indexedFilter(v)
	for isFirstBatch := true; ; isFirstBatch = false {
		// The batch begins at the newest run that might match.
		newest := newestRunBeforeNumber(v, filter, before)
		if newest == nil {
			return 0
		}
		if !isFirstBatch && time.Now().After(deadline) {
			return newest.Num + 1
		}

		// It reaches back by runsPerWalkStep run numbers, or to the first run.
		lowest := uint64(1)
		if newest.Num > runsPerWalkStep {
			lowest = newest.Num - runsPerWalkStep
		}
		q.base.MinNum = lowest

		stopped := false
		next = q.Walk(v, newest.Num+1, batchBudget, func(r *model.Run, t *model.Target) bool {
			stopped = !yield(r, t)
			return !stopped
		})
		if stopped {
			return next
		}
		before = max(next, lowest) // next is 0 if the walk reached the end of the batch
	}
}

// walkOneBatch is like [RunQuery.Walk], but stops after examining one batch of about runsPerWalkStep runs. It therefore
// returns quickly even if few runs match.
func (q RunQuery) walkOneBatch(
	v View, before uint64, yield func(*model.Run, *model.Target) bool,
) (next uint64) {
	var expiredDeadline time.Time
	return q.walkWithDeadline(v, before, expiredDeadline, yield)
}
