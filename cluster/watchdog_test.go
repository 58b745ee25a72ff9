package cluster

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// In an overloaded process, a goroutine may be scheduled long after its disk call has returned. The watchdog must not
// treat that as a stall.
func TestWatchdogToleratesBusyProcess(t *testing.T) {
	node, _, err := openDiskNode(t, t.TempDir(), func(cfg *Config) {
		cfg.Timings = Timings{Heartbeat: 30 * time.Second, WatchdogTick: 5 * time.Millisecond, StallTicks: 10}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	watchdogErr := make(chan error, 1)
	var watching sync.WaitGroup
	t.Cleanup(func() { // a late disk probe would create the data directory again
		watching.Wait()
		for node.probe.calls.active.Load() > 0 {
			runtime.Gosched()
		}
	})
	var stop atomic.Bool
	defer stop.Store(true)
	for range 50 * runtime.GOMAXPROCS(0) { // one scheduling round then takes half a second
		go func() {
			for !stop.Load() {
			}
		}()
	}

	// Start the watchdog last. In an idle process, its ticks are so short that a slow disk would count as stalled.
	watching.Go(func() { watchdogErr <- node.watchdog(t.Context()) })

	select {
	case err := <-watchdogErr:
		t.Error(err)
	case <-time.After(2 * time.Second):
	}
}
