package sleep

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestCPUWaitIncludesTurnsOfOtherGoroutines(t *testing.T) {
	const workers, turn = 20, time.Millisecond
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var isDone atomic.Bool
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for start := time.Now(); !isDone.Load(); {
				if time.Since(start) >= turn {
					runtime.Gosched()
					start = time.Now()
				}
			}
		})
	}

	var longest time.Duration
	for range 5 {
		longest = max(longest, MeasureCPUWait(t.Context(), turn))
	}
	isDone.Store(true)
	wg.Wait()

	if longest < workers*turn/2 { // a busy host only makes it longer
		t.Errorf("the wait is %s, although %d goroutines each take turns of %s", longest, workers, turn)
	}
}
