package gctune

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

func TestGrowthPercent(t *testing.T) {
	for _, c := range []struct {
		liveMiB            uint64
		wantBusy, wantCalm int
	}{{0, 800, 800}, {1, 800, 800}, {8, 400, 150}, {32, 100, 50}, {64, 50, 50}, {300, 50, 50}} {
		busy := targetGCPercent(c.liveMiB<<20, 100*time.Millisecond)
		calm := targetGCPercent(c.liveMiB<<20, time.Minute)
		if busy != c.wantBusy || calm != c.wantCalm {
			t.Errorf("%d MiB: got %d%% if busy and %d%% if not, want %d%% and %d%%",
				c.liveMiB, busy, calm, c.wantBusy, c.wantCalm)
		}
	}
}

func TestRunAdjustsTargetToHeapSize(t *testing.T) {
	t.Setenv("GOGC", "")
	before := debug.SetGCPercent(100)
	defer debug.SetGCPercent(before)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- Run(ctx) }()
	large := make([]byte, 100<<20)
	// The target percentage can only be read by setting it, so infer it from the collector's next goal.
	for {
		runtime.GC()
		if m := readMemStats(); m.HeapAlloc > uint64(len(large)) && m.NextGC < m.HeapAlloc*7/4 {
			break // the goal is 50% above the heap size, plus some slack
		}
		runtime.Gosched()
	}
	runtime.KeepAlive(large)
	cancel()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if got := debug.SetGCPercent(100); got != minGrowthPercent {
		t.Errorf("GC percent after Run returned = %d, want %d", got, minGrowthPercent)
	}
}

func readMemStats() *runtime.MemStats {
	m := new(runtime.MemStats)
	runtime.ReadMemStats(m)
	return m
}
