package summary

import (
	"time"

	"github.com/syscollective/saltpeter"
)

// runsPerWalkStep is the number of runs that are filtered between two checks of the deadline.
const runsPerWalkStep = 20_000

// walkWithDeadline is like [RunQuery.Walk], but is limited by a deadline instead of a budget. It reads the history in
// batches, and always reads the first batch, even if the deadline has passed.
func (q RunQuery) walkWithDeadline(
	v View, before uint64, deadline time.Time, yield func(*saltpeter.Run, *saltpeter.Target) bool,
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
		q.base.Lowest = lowest

		stopped := false
		next = q.Walk(v, newest.Num+1, batchBudget, func(r *saltpeter.Run, t *saltpeter.Target) bool {
			stopped = !yield(r, t)
			return !stopped
		})
		if stopped {
			return next
		}
		before = max(next, lowest) // next is 0 if the walk reached the end of the batch
	}
}

// walkOneBatch examines about runsPerWalkStep runs, and calls yield for those that match. It thus returns quickly even
// if matches are rare. See [RunQuery.Walk] for how to continue with the next batch.
func (q RunQuery) walkOneBatch(
	v View, before uint64, yield func(*saltpeter.Run, *saltpeter.Target) bool,
) (next uint64) {
	var expiredDeadline time.Time
	return q.walkWithDeadline(v, before, expiredDeadline, yield)
}
