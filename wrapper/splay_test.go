package wrapper

import (
	"testing"
	"testing/synctest"
	"time"
)

// A wrapper waits for its start delay (splay) without holding the job's lock, however long the delay is. It then
// requests a start as usual.
func TestSessionWaitsForStartDelay(t *testing.T) {
	for _, delay := range []time.Duration{time.Minute, 3 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			f := newSessionFixture(t, 1, printThenExit("", time.Second, 0))
			entry := &f.state.targets[0].entry
			entry.AllowOverlap = false
			entry.StartDelayMS = delay.Milliseconds()
			entry.StartWindowMS = (delay + time.Minute).Milliseconds()
			f.start(t)
			time.Sleep(delay / 2)
			f.node("a").closeLinks() // the wrapper must reconnect
			time.Sleep(delay/2 - time.Second)
			f.locker.mu.Lock()
			held := f.heldLocks
			f.locker.mu.Unlock()
			if held != 0 || f.executor.executedCount() != 0 {
				t.Errorf("during the delay: %d locks, %d executions, want none", held, f.executor.executedCount())
			}
			f.waitForExit(t, time.Minute)
			if f.executor.executedCount() != 1 {
				t.Errorf("%d executions after the delay, want 1", f.executor.executedCount())
			}
		})
	}
}
