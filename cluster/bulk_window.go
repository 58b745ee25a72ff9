package cluster

import "time"

// Priorities order only the queues. Once output or a backup is in the log, a claim must wait until it has crossed the
// link. So the leader keeps only as much of it in flight as it has lately committed in maxBulkDelay.

const (
	maxBulkDelay = 600 * time.Millisecond
	// minBulkBytes may always be in flight. The time for a smaller amount says little about the link's speed.
	minBulkBytes = 64 << 10
	// writesPerCommit is how many disk writes a commit can wait for: the leader's and a follower's, for two entries.
	writesPerCommit = 4
)

// bulkWindow limits the bytes of the proposals with Low priority that are in flight.
type bulkWindow struct{ inFlight, limit int }

// admits reports whether a proposal of the given size may be sent now. One proposal always may.
func (w *bulkWindow) admits(size int) bool {
	return w.inFlight == 0 || w.inFlight+size <= max(w.limit, minBulkBytes)
}

// release removes a completed entry from the window, and adjusts the limit to the time that the entry took. It allows
// more time for slow disks, on which smaller entries would be no faster.
func (w *bulkWindow) release(batch *inFlightLogEntry, writeTime func() time.Duration) {
	w.inFlight -= batch.bulkBytes
	if batch.bulkInFlight > minBulkBytes/2 {
		allowed := maxBulkDelay + writesPerCommit*writeTime()
		w.limit = int(time.Duration(batch.bulkInFlight) * allowed / (time.Since(batch.proposedAt) + time.Millisecond))
	}
}
