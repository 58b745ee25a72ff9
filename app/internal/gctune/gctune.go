// Package gctune adjusts the garbage collector's target percentage to the size of the live heap. It is meant for a
// process that runs a single node and nothing else. It starts no goroutines; the caller runs [Run].
package gctune

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// These constants limit how much the heap may grow between two garbage collections.
//
// A large heap may grow by less than the default of 100%, because most of it is the long-lived replicated state. With
// the default, a million targets would take twice the memory they need.
//
// A small heap may always grow by a fixed amount. That amount is larger while the node is busy, because it would
// otherwise use a tenth of its CPU time for collections (see "bench cluster-runs" and "bench cluster-steady").
const (
	minGrowthPercent = 50
	maxGrowthPercent = 800      // reached only by heaps of a few MiB
	calmGrowthBytes  = 12 << 20 // allowed growth for small heaps, up to maxGrowthPercent
	busyGrowthBytes  = 32 << 20 // the same, if the last two collections were less than busyInterval apart
	busyInterval     = time.Second
)

// SetMinGrowth sets the GC target to the lowest percentage, which suits a heap of any size. It is for startup, when the
// amount of data that the node will load is not known yet. It does nothing if GOGC is set.
func SetMinGrowth() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(minGrowthPercent)
	}
}

// Run updates the GC target after each collection, based on the live heap, until ctx is done. It does nothing if the
// operator has set GOGC.
func Run(ctx context.Context) error {
	if os.Getenv("GOGC") != "" {
		return nil
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	current := 0
	var lastCollection time.Time
	for {
		collected := notifyOnNextGC()
		metrics.Read(live)
		percent := growthPercent(live[0].Value.Uint64(), time.Since(lastCollection))
		lastCollection = time.Now()
		// Changing the target stops the world for a few microseconds, so ignore changes of 10% or less.
		if abs(percent-current) > current/10 {
			debug.SetGCPercent(percent)
			current = percent
		}
		select {
		case <-ctx.Done():
			SetMinGrowth()
			return nil
		case <-collected:
		}
	}
}

// notifyOnNextGC returns a channel that is closed after the next garbage collection. It detects the collection through
// the cleanup of an unreachable object.
func notifyOnNextGC() <-chan struct{} {
	done := make(chan struct{})
	runtime.AddCleanup(new([64]byte), func(done chan struct{}) { close(done) }, done)
	return done
}

// growthPercent returns the GC target percentage for a heap with liveBytes of live data. interval is the time
// between the last two collections.
func growthPercent(liveBytes uint64, interval time.Duration) int {
	growthBytes := uint64(calmGrowthBytes)
	if interval < busyInterval {
		growthBytes = busyGrowthBytes
	}
	percent := growthBytes * 100 / max(liveBytes, 1)
	percent = max(percent, minGrowthPercent)
	return int(min(percent, maxGrowthPercent))
}

func abs(n int) int { return max(n, -n) }
