package output

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// The disk space of output that retention drops is reclaimed in two steps. First the leader proposes compacting the
// segments, which retires their old files. Then each node deletes the retired files once its own snapshot no longer
// refers to them.

const (
	// maxRetiredBytes is how many bytes of retired files may wait for a snapshot before compaction pauses. Compacting
	// them writes up to half as many bytes in new files.
	maxRetiredBytes = 256 << 20
	// retiredSnapshotDelay is the minimum time between snapshots while less than maxRetiredBytes is retired. Snapshots
	// are delayed because each one writes the whole replicated state.
	retiredSnapshotDelay = time.Minute
	// smallRetiredSnapshotDelay replaces retiredSnapshotDelay if the retired files are smaller than a snapshot.
	smallRetiredSnapshotDelay = time.Hour
	// maxCompactDuration is how long compaction may run in each five-second housekeeping round. The rest of the round
	// lets a node that is fetching segments catch up with the compacted ones.
	maxCompactDuration = 5 * time.Second / 2
	// retiredPollInterval is how often paused compaction checks whether the retired files have been deleted.
	retiredPollInterval = 100 * time.Millisecond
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

// Compact runs one round of compaction. It proposes each range of segments that is worth compacting, until none is left
// or the round's time is up.
func (c Compactor) Compact(ctx context.Context, leader Leadership) error {
	store := c.state.Output()
	for deadline := time.Now().Add(maxCompactDuration); time.Now().Before(deadline); {
		if c.retiredBytes() >= maxRetiredBytes || (c.lowOnSpace() && c.retiredBytes() > 0) {
			if !sleep.For(ctx, retiredPollInterval) {
				return nil
			}
			continue
		}
		from, to, ok := store.NextCompaction()
		if !ok {
			from, to, ok = store.NextDropCleanup()
			if !ok {
				return nil
			}
			deadline = time.Time{} // compact only one such segment per round
		}
		if _, err := leader.Propose(ctx, cluster.Low, &fsm.CompactOutput{From: from, To: to}); err != nil {
			return err
		}
	}
	return nil
}

// retiredBytes returns the size of the files that will be deleted after the next snapshot.
func (c Compactor) retiredBytes() (bytes int64) {
	if store := c.state.Output(); store != nil {
		bytes += store.Usage().Retired
	}
	if feed := c.state.Feed(); feed != nil {
		bytes += feed.Usage().Retired
	}
	return bytes
}

// SnapshotDue reports whether a snapshot should be taken now so that the retired files can be deleted.
func (c Compactor) SnapshotDue(sinceSnapshot time.Duration) bool {
	return shouldSnapshot(c.retiredBytes(), c.state.SnapshotSize(), sinceSnapshot, c.lowOnSpace())
}

func shouldSnapshot(retiredBytes, snapshotBytes int64, sinceSnapshot time.Duration, lowOnSpace bool) bool {
	switch {
	case retiredBytes >= maxRetiredBytes:
		return true
	case retiredBytes <= 0:
		return false
	case lowOnSpace || sinceSnapshot >= smallRetiredSnapshotDelay:
		return true
	}
	return sinceSnapshot >= retiredSnapshotDelay && retiredBytes >= snapshotBytes
}
