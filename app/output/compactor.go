package output

import (
	"context"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// The room of output that retention drops comes back in two steps: the leader has segments compacted, and each node deletes the
// files that they were in once a snapshot of its own no longer names them.

const (
	// mostRetired is how many bytes may wait for a snapshot while more is compacted, which takes up to half of that anew.
	mostRetired = 256 << 20
	// A snapshot writes the whole replicated state. So fewer bytes wait for releaseAfter, and fewer than a snapshot has for releaseFewAfter.
	releaseAfter    = time.Minute
	releaseFewAfter = time.Hour
	// compactFor is how long, of the five seconds between two rounds, compaction goes on in each round of housekeeping. Then a node that fetches segments has time to get what has
	// become of them.
	compactFor = 5 * time.Second / 2
	// releaseLook is how often it looks whether files were deleted.
	releaseLook = 100 * time.Millisecond
)

// Compactor gives back the room of output that retention dropped.
type Compactor struct {
	state *fsm.Store
	short func() bool // the disk is
}

// NewCompactor gives that of a state machine. Short says whether the disk has less room than is to be free.
func NewCompactor(m *fsm.Store, short func() bool) Compactor { return Compactor{m, short} }

// Compact proposes what is worth compacting.
func (c Compactor) Compact(ctx context.Context, lead Leadership) error {
	store := c.state.Output()
	for end := time.Now().Add(compactFor); time.Now().Before(end); {
		if c.retired() >= mostRetired || c.short() && c.retired() > 0 {
			if !sleep.For(ctx, releaseLook) {
				return nil
			}
			continue
		}
		from, to, ok := store.HalfDead()
		if !ok {
			if from, to, ok = store.KeepsDrops(); !ok {
				return nil
			}
			end = time.Time{}
		}
		if _, err := lead.Propose(ctx, cluster.Low, &fsm.CompactOutput{From: from, To: to}); err != nil {
			return err
		}
	}
	return nil
}

// retired gives the bytes of files that only wait for a snapshot.
func (c Compactor) retired() (bytes int64) {
	if store := c.state.Output(); store != nil {
		bytes += store.Usage().Retired
	}
	if feed := c.state.Feed(); feed != nil {
		bytes += feed.Usage().Retired
	}
	return bytes
}

// SnapshotDue says whether a snapshot is worth its while for the files that it lets go.
func (c Compactor) SnapshotDue(since time.Duration) bool {
	return worthASnapshot(c.retired(), c.state.SnapshotSize(), since, c.short())
}

func worthASnapshot(retired, snapshot int64, since time.Duration, short bool) bool {
	return retired >= mostRetired || retired > 0 && (short || since >= releaseFewAfter || since >= releaseAfter && retired >= snapshot)
}
