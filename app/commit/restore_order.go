package commit

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

const (
	// maxWaitForTurn limits how long a part waits for the one before it, which may have gone to an earlier leader.
	maxWaitForTurn   = 5 * time.Second
	turnPollInterval = time.Millisecond
)

// restoreOrder keeps the parts of a restore in order. Several are sent at once, and each has a goroutine of its own.
type restoreOrder struct {
	mu   sync.Mutex
	id   string // of the restore whose part was queued last
	next int    // number of the part that follows it
}

// waitForTurn waits until the previous part is queued for the log. The part must be proposed with the returned context.
func (o *restoreOrder) waitForTurn(ctx context.Context, part *fsm.RestorePart) context.Context {
	deadline := time.Now().Add(maxWaitForTurn)
	for !o.isNext(part) && time.Now().Before(deadline) {
		if !sleep.For(ctx, turnPollInterval) {
			break
		}
	}
	return cluster.WithQueuedCallback(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.id, o.next = part.ID, part.Part+1
	})
}

func (o *restoreOrder) isNext(part *fsm.RestorePart) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return part.Part == 0 || (part.ID == o.id && part.Part <= o.next)
}
