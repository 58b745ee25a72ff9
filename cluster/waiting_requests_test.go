package cluster

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitingRequestsShareTheirPolling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 2000
		n := &Node{
			leaderChange: newChangeNotifier(), retryHandled: newChangeNotifier(),
			pollSlots: make(chan struct{}, maxPollingRequests),
		}
		leaderAt := time.Now().Add(9 * time.Second)
		var attempts atomic.Int64

		var wg sync.WaitGroup
		for range requests {
			wg.Go(func() {
				_ = n.retryUntilHandled(t.Context(), func(context.Context) error {
					attempts.Add(1)
					if time.Now().Before(leaderAt) {
						return ErrNotLeader
					}
					return nil
				})
			})
		}
		wg.Wait()

		if late := time.Since(leaderAt); attempts.Load() > 6*requests || late > maxRetryDelay {
			t.Errorf("the requests made %d attempts, and ended %s after the leader came", attempts.Load(), late)
		}
	})
}
