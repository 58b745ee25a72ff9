package ratelimit

import (
	"sync"
	"time"
)

// LogLimiter lets lines of a log pass at a pace, and counts the others.
type LogLimiter struct {
	pacer *RateLimiter[string]

	mu      sync.Mutex // guards missing
	missing int        // since the last line that passed
}

// NewLogLimiter gives one that allows so many lines about anybody at once, and then one each interval.
func NewLogLimiter(every time.Duration, burst int) *LogLimiter {
	return &LogLimiter{pacer: New[string](every, burst)}
}

// Take says whether a line about somebody may be written, and how many were not since the last one that was.
func (l *LogLimiter) Take(about string) (missing int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pacer.Take(about) > 0 {
		l.missing++
		return 0, false
	}
	missing, l.missing = l.missing, 0
	return missing, true
}
