package output

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/outlog"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// The disk space of output that retention drops is reclaimed in two steps. First the leader proposes compacting the
// segments, which retires their old files. Then each node deletes the retired files once its own snapshot no longer
// refers to them.

const (
	// maxRetiredBytes limits the total size of old segment files that await deletion after the next snapshot.
	// Compaction pauses at this limit. The files that replace them take at most half as much space.
	maxRetiredBytes = 256 << 20
	// cleanupSnapshotInterval is the minimum time between snapshots that are taken to free disk space. Old segment
	// files can be deleted only after a snapshot, but each snapshot writes the whole replicated state. The interval is
	// ignored once the old files reach maxRetiredBytes.
	cleanupSnapshotInterval = time.Minute
	// smallCleanupSnapshotInterval is the minimum time between snapshots that are taken to free only a little space,
	// meaning less than the snapshot's own size.
	smallCleanupSnapshotInterval = time.Hour
	// maxCompactDuration limits one round of compaction. The leader starts a round every five seconds. The pause
	// between rounds gives a lagging node time to fetch the rewritten segments.
	maxCompactDuration = 5 * time.Second / 2
	// pausedCompactionPollInterval is how often paused compaction checks whether the old segment files have been
	// deleted.
	pausedCompactionPollInterval = 100 * time.Millisecond
)

// Compactor reclaims the disk space of output that retention has dropped.
type Compactor struct {
	state      *fsm.Store
	lowOnSpace func() bool
}

// NewCompactor returns a Compactor for a state machine. The lowOnSpace function reports whether the disk's free space
// is below its target.
func NewCompactor(state *fsm.Store, lowOnSpace func() bool) Compactor {
	return Compactor{state, lowOnSpace}
}

// Compact reclaims disk space, by proposing to rewrite the output's storage files (segments) where that is worthwhile.
// It stops when no such file is left, or after maxCompactDuration.
func (c Compactor) Compact(ctx context.Context, leader Leadership) error {
	store := c.state.Output()
	deadline := time.Now().Add(maxCompactDuration)
	for time.Now().Before(deadline) {
		if c.mustWaitForDeletion() {
			if !sleep.For(ctx, pausedCompactionPollInterval) {
				return nil
			}
			continue
		}

		from, to, ok := store.NextCompaction()
		if !ok {
			return cleanUpDeletionMarkers(ctx, leader, store)
		}
		if _, err := leader.Propose(ctx, cluster.Low, &fsm.CompactOutput{From: from, To: to}); err != nil {
			return err
		}
	}
	return nil
}

// cleanUpDeletionMarkers proposes one compaction if the markers that record deleted output take too much space. Call it
// only once per round, because a loop could rewrite one segment after another.
func cleanUpDeletionMarkers(ctx context.Context, leader Leadership, store *outlog.Store) error {
	from, to, ok := store.NextDeletionMarkerCleanup()
	if !ok {
		return nil
	}
	_, err := leader.Propose(ctx, cluster.Low, &fsm.CompactOutput{From: from, To: to})
	return err
}

// mustWaitForDeletion reports whether compaction must pause until the files that it has replaced are deleted.
func (c Compactor) mustWaitForDeletion() bool {
	if c.bytesAwaitingDeletion() >= maxRetiredBytes {
		return true
	}
	return c.lowOnSpace() && c.bytesAwaitingDeletion() > 0
}

// bytesAwaitingDeletion returns the size of the obsolete segment files, which will be deleted after the next snapshot.
func (c Compactor) bytesAwaitingDeletion() (bytes int64) {
	if store := c.state.Output(); store != nil {
		bytes += store.Usage().Retired
	}
	if feed := c.state.Feed(); feed != nil {
		bytes += feed.Usage().Retired
	}
	return bytes
}

// SnapshotDue reports whether a snapshot should be taken now, so that the old files of compacted segments can be
// deleted.
func (c Compactor) SnapshotDue(sinceSnapshot time.Duration) bool {
	return shouldSnapshotToFreeSpace(c.bytesAwaitingDeletion(), c.state.SnapshotSize(), sinceSnapshot, c.lowOnSpace())
}

func shouldSnapshotToFreeSpace(retiredBytes, snapshotBytes int64, sinceSnapshot time.Duration, lowOnSpace bool) bool {
	switch {
	case retiredBytes >= maxRetiredBytes:
		return true
	case retiredBytes <= 0:
		return false
	case lowOnSpace || sinceSnapshot >= smallCleanupSnapshotInterval:
		return true
	}

	freesAsMuchAsItWrites := retiredBytes >= snapshotBytes
	return freesAsMuchAsItWrites && sinceSnapshot >= cleanupSnapshotInterval
}
