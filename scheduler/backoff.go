package scheduler

import (
	"log/slog"
	"time"
)

// retryDelay returns how long to wait after the nth consecutive failure. The delay grows from 250-500 ms to 4-8 s. It
// differs between runs, so that thousands of runs that failed together don't retry together.
func retryDelay(n int, run uint64) time.Duration {
	base := silenceSweepInterval << min(n-1, 4)
	jitter := (run*2654435761 + uint64(n)*40503) % 1024
	return base + base*time.Duration(jitter)/1024
}

// failureLogLevel returns the log level for the nth consecutive failure. Only the first failure is a warning, because
// repeats would flood the log when a launcher is down for thousands of runs.
func failureLogLevel(n int) slog.Level {
	if n > 1 {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}
