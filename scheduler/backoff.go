package scheduler

import (
	"log/slog"
	"time"
)

const (
	// minRetryDelay is the delay after the first failure, before jitter is added.
	minRetryDelay = 250 * time.Millisecond
	// maxRetryDoublings is how many times the retry delay doubles before it stops growing.
	maxRetryDoublings = 4
)

// retryDelay returns how long a run should wait after its nth consecutive failure. The delay starts at 250-500 ms and
// grows to 4-8 s.
func retryDelay(n int, run uint64) time.Duration {
	doublings := min(n-1, maxRetryDoublings)
	base := minRetryDelay << doublings

	// Add up to 100% jitter, so that thousands of runs that failed together don't retry together. The two multipliers
	// only scramble the inputs.
	const jitterSteps = 1024
	hash := run*2654435761 + uint64(n)*40503
	jitter := base * time.Duration(hash%jitterSteps) / jitterSteps
	return base + jitter
}

// failureLogLevel returns the log level for the nth consecutive failure. Only the first failure is a warning, because
// repeats would flood the log when a launcher is down for thousands of runs.
func failureLogLevel(n int) slog.Level {
	if n > 1 {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}

// clamp returns d, limited to the range from shortest to longest.
func clamp(d, shortest, longest time.Duration) time.Duration { return min(max(d, shortest), longest) }
