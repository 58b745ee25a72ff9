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

// The target percentage says how much the heap may grow between two garbage collections.
//
// A large heap may grow by less than Go's default of 100%, because most of it is the long-lived replicated state. With
// the default, a million targets would take twice the memory they need.
//
// A small heap may grow by a fixed number of bytes instead. That number is larger while the node is busy. Otherwise the
// node would use a tenth of its CPU time for collections (see "bench cluster-runs" and "bench cluster-steady").
const (
	// minGrowthPercent is the lowest GC target percentage. It applies to large heaps.
	minGrowthPercent = 50
	// maxGrowthPercent is the upper limit for the GC target percentage (GOGC). The limit is reached only when the heap
	// is as small as a few MiB.
	maxGrowthPercent = 800
	// calmGrowthBytes is how much a small heap may grow between two collections while the node is not busy.
	calmGrowthBytes = 12 << 20
	// busyGrowthBytes is how much a small heap may grow between two collections while the node is busy.
	busyGrowthBytes = 32 << 20
	// busyInterval is the threshold for treating a node as busy. A node is busy if the time between its last two
	// garbage collections was shorter than this.
	busyInterval = time.Second
)

// SetMinGCPercent sets the GC target percentage to minGrowthPercent, which is safe for a heap of any size. Call it at
// startup, before the node knows how much data it will load. It does nothing if GOGC is set.
func SetMinGCPercent() {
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
	currentPercent := 0
	var lastCollection time.Time
	for {
		collected := notifyOnNextGC()
		metrics.Read(live)
		percent := targetGCPercent(live[0].Value.Uint64(), time.Since(lastCollection))
		lastCollection = time.Now()

		// Changing the target stops the world for a few microseconds, so ignore changes of 10% or less.
		if abs(percent-currentPercent) > currentPercent/10 {
			debug.SetGCPercent(percent)
			currentPercent = percent
		}

		select {
		case <-ctx.Done():
			SetMinGCPercent()
			return nil
		case <-collected:
		}
	}
}

// notifyOnNextGC returns a channel that is closed after the next garbage collection.
func notifyOnNextGC() <-chan struct{} {
	done := make(chan struct{})
	// Nothing refers to the new object, so the next collection frees it and runs the cleanup.
	runtime.AddCleanup(new([64]byte), func(done chan struct{}) { close(done) }, done)
	return done
}

// targetGCPercent returns the GC target percentage for a heap with liveBytes of live data. interval is the time
// between the last two collections.
func targetGCPercent(liveBytes uint64, interval time.Duration) int {
	growthBytes := uint64(calmGrowthBytes)
	if interval < busyInterval {
		growthBytes = busyGrowthBytes
	}
	percent := growthBytes * 100 / max(liveBytes, 1)
	percent = max(percent, minGrowthPercent)
	return int(min(percent, maxGrowthPercent))
}

func abs(n int) int { return max(n, -n) }
