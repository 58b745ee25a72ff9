package ratelimit

import (
	"sync"
	"time"
)

// LogLimiter limits the rate of log lines for each key, and counts the lines that it suppresses.
type LogLimiter struct {
	limiter *RateLimiter[string]

	mu         sync.Mutex // guards suppressed
	suppressed int        // lines suppressed since the last allowed line
}

// NewLogLimiter returns a LogLimiter. For each key, it allows an initial burst of the given number of lines, and then
// one line per interval.
func NewLogLimiter(interval time.Duration, burst int) *LogLimiter {
	return &LogLimiter{limiter: New[string](interval, burst)}
}

// Allow reports whether a line with the given key may be logged. If so, it also returns how many lines were suppressed
// since the last allowed one, counted across all keys.
func (l *LogLimiter) Allow(key string) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.limiter.Take(key) > 0 {
		l.suppressed++
		return 0, false
	}
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}
