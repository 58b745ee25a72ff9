package output

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/storage/outlog"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Job output is stored in files called segments. Deleting old output leaves unused space in them, which is reclaimed in
// two steps. First the leader proposes a compaction, which rewrites some segments and retires their old files. Then
// each node takes a Raft snapshot that no longer refers to the retired files, and deletes them.

const (
	// maxRetiredBytes limits the total size of the files that compaction has replaced but not yet deleted. Compaction
	// pauses at this limit. The new files take at most half as much space as the files that they replace.
	maxRetiredBytes = 256 << 20
	// cleanupSnapshotInterval is the usual minimum time between Raft snapshots that are taken to free disk space. Such
	// snapshots are costly, because each one writes the whole replicated state.
	cleanupSnapshotInterval = time.Minute
	// smallCleanupSnapshotInterval is the minimum time between Raft snapshots that free little disk space. A snapshot
	// frees space by allowing old output files to be deleted. This interval applies when those files are smaller than
	// the snapshot itself.
	smallCleanupSnapshotInterval = time.Hour
	// maxCompactDuration limits one round of compaction. The leader starts a round every five seconds. The pause
	// between rounds gives a lagging node time to fetch the rewritten segments.
	maxCompactDuration = 5 * time.Second / 2
	// pausedCompactionPollInterval is how often a paused compaction checks whether it may continue. Compaction pauses
	// when too much data from earlier compactions is waiting to be deleted.
	pausedCompactionPollInterval = 100 * time.Millisecond
)

// Compactor reclaims the disk space of job output that has been deleted.
type Compactor struct {
	state      *fsm.Store
	lowOnSpace func() bool
}

// NewCompactor returns a Compactor for a state machine. lowOnSpace reports whether the disk is running out of space.
func NewCompactor(state *fsm.Store, lowOnSpace func() bool) Compactor {
	return Compactor{state, lowOnSpace}
}

// Compact reclaims the disk space of deleted output. It proposes Raft commands that rewrite the storage files, until no
// file is worth rewriting or maxCompactDuration has passed.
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

		from, to, ok := store.NextCompaction() // a range of segment numbers
		if !ok {
			return cleanUpDeletionMarkers(ctx, leader, store)
		}
		if _, err := leader.Propose(ctx, cluster.Low, &fsm.CompactOutput{From: from, To: to}); err != nil {
			return err
		}
	}
	return nil
}

// cleanUpDeletionMarkers proposes one compaction if deletion markers take too much space. These markers record which
// output was deleted.
//
// Call it only once per round of compaction. Repeated calls could rewrite one segment file after another.
func cleanUpDeletionMarkers(ctx context.Context, leader Leadership, store *outlog.Store) error {
	from, to, ok := store.NextDeletionMarkerCleanup()
	if !ok {
		return nil
	}
	_, err := leader.Propose(ctx, cluster.Low, &fsm.CompactOutput{From: from, To: to})
	return err
}

// mustWaitForDeletion reports whether compaction must pause until old files have been deleted. These are the files that
// earlier compactions replaced.
func (c Compactor) mustWaitForDeletion() bool {
	if c.bytesAwaitingDeletion() >= maxRetiredBytes {
		return true
	}
	return c.lowOnSpace() && c.bytesAwaitingDeletion() > 0
}

// bytesAwaitingDeletion returns the total size of the files that compaction has replaced. These files will be deleted
// after the next snapshot.
func (c Compactor) bytesAwaitingDeletion() (bytes int64) {
	if store := c.state.Output(); store != nil {
		bytes += store.Usage().ObsoleteBytes
	}
	if feed := c.state.Feed(); feed != nil {
		bytes += feed.Usage().ObsoleteBytes
	}
	return bytes
}

// SnapshotDue reports whether this node should take a Raft snapshot now to free disk space. The files that compaction
// has replaced can be deleted only after a snapshot. sinceSnapshot is the time since the last one.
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
