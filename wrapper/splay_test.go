package wrapper

import (
	"testing"
	"testing/synctest"
	"time"
)

// A wrapper waits for its machine's moment without the job's lock, however long that is, and then asks as any other does.
func TestWaitsForItsMoment(t *testing.T) {
	for _, after := range []time.Duration{time.Minute, 3 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1, says("", time.Second, 0))
			e := &w.rec.targets[0].entry
			e.AllowOverlap, e.AfterMS, e.StartWindowMS = false, after.Milliseconds(), (after + time.Minute).Milliseconds()
			w.start(t)
			time.Sleep(after / 2)
			w.node("a").cutAll() // and finds its way back
			time.Sleep(after/2 - time.Second)
			w.locker.mu.Lock()
			held := w.held
			w.locker.mu.Unlock()
			if held != 0 || w.executor.executed() != 0 {
				t.Errorf("before: %d locks, executed %d", held, w.executor.executed())
			}
			w.wait(t, time.Minute)
			if w.executor.executed() != 1 {
				t.Errorf("executed %d", w.executor.executed())
			}
		})
	}
}
