package gctune

import (
	"context"
	"runtime"
	"runtime/debug"
	"testing"
)

func TestGrowthPercent(t *testing.T) {
	for _, c := range []struct {
		live uint64
		want int
	}{{0, 800}, {1 << 20, 800}, {8 << 20, 400}, {32 << 20, 100}, {64 << 20, 50}, {300 << 20, 50}} {
		if got := growthPercent(c.live); got != c.want {
			t.Errorf("growthPercent(%d MiB) = %d, want %d", c.live>>20, got, c.want)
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
