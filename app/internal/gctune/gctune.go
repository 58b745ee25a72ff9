// Package gctune adjusts the garbage collector's target percentage to the size of the live heap. It is meant for a
// process that runs a single node and nothing else. It starts no goroutines; the caller runs [Run].
package gctune

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// These constants limit how much the heap may grow between two garbage collections.
//
// A large heap may grow by less than the default of 100%, because most of it is the long-lived replicated state. With
// the default, a million targets would take twice the memory they need (see "bench record").
//
// A small heap may always grow by a fixed amount. Otherwise a busy node would collect dozens of times per second, using
// a tenth of its CPU time (see "bench runs").
const (
	minGrowthPercent = 50
	maxGrowthPercent = 800      // reached only by heaps of a few MiB
	minGrowthBytes   = 32 << 20 // allowed growth for small heaps, up to maxGrowthPercent
)

// growthPercent returns the GC target percentage for a heap with liveBytes of live data.
func growthPercent(liveBytes uint64) int {
	return int(min(max(minGrowthBytes*100/max(liveBytes, 1), minGrowthPercent), maxGrowthPercent))
}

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
	for {
		collected := notifyOnNextGC()
		metrics.Read(live)
		// Changing the target stops the world for a few microseconds, so ignore changes of 10% or less.
		if percent := growthPercent(live[0].Value.Uint64()); 10*abs(percent-current) > current {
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

func abs(n int) int { return max(n, -n) }
