package sleep

import (
	"context"
	"runtime"
	"time"
)

// MeasureCPUWait sleeps for d, and returns how long it then had to wait behind the process's other goroutines.
func MeasureCPUWait(ctx context.Context, d time.Duration) time.Duration {
	start := time.Now()
	For(ctx, d)
	runtime.Gosched() // a goroutine that a timer wakes goes ahead of the others
	return time.Since(start) - d
}
