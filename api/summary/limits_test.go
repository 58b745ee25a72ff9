package summary

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestReadsTakeTurns(t *testing.T) {
	for name, test := range map[string]struct {
		duration time.Duration
		asksSalt bool
		want     int32
	}{
		"short":            {time.Millisecond, false, 1},
		"long":             {time.Minute, false, 2},
		"waiting for Salt": {time.Minute, true, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Service{readLimiter: newReadLimiter()}
			s.readLimiter.short, s.readLimiter.long = make(chan struct{}, 1), make(chan struct{}, 1)
			var running atomic.Int32
			var mu sync.Mutex // guards most
			most := int32(0)
			var wg sync.WaitGroup
			for i := range 50 {
				wg.Go(func() {
					time.Sleep(time.Duration(i))
					_ = s.LimitRead(t.Context(), func(ctx context.Context) error {
						if test.asksSalt && AwaitSaltTurn(ctx) != nil {
							t.Error("no turn for Salt")
						}
						mu.Lock()
						most = max(most, running.Add(1))
						mu.Unlock()
						time.Sleep(test.duration)
						running.Add(-1)
						return nil
					})
				})
			}
			wg.Wait()
			synctest.Wait()

			if most != test.want || len(s.readLimiter.short)+len(s.readLimiter.long)+len(s.readLimiter.salt) > 0 {
				t.Errorf("%s: %d reads at once, want %d and all slots free", name, most, test.want)
			}
		})
	}
}
