package scheduler

import (
	"sync"
	"time"
)

const (
	// sweepInterval is how often the running clock is advanced and the silence deadlines are checked.
	sweepInterval = 250 * time.Millisecond
	// maxClockStep is the most time that the running clock counts between two advances.
	maxClockStep = time.Second
)

// runningClock counts only the time during which this process was running and able to receive heartbeats. It starts at
// 0 when the leadership begins, just after the barrier.
//
// A process that was suspended resumes with the wrappers' heartbeats still unread. This clock keeps it from mistaking
// its own pause for their silence.
type runningClock struct {
	mu          sync.Mutex // guards the fields below
	elapsed     time.Duration
	lastAdvance time.Time // includes a monotonic clock reading
}

func newRunningClock() *runningClock { return &runningClock{lastAdvance: time.Now()} }

// now returns the running time since the leadership began.
func (c *runningClock) now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.elapsed + c.sinceLastAdvance()
}

// advance adds the time since the last advance, up to maxClockStep, and returns the new running time.
func (c *runningClock) advance() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.elapsed += c.sinceLastAdvance()
	c.lastAdvance = time.Now()
	return c.elapsed
}

func (c *runningClock) sinceLastAdvance() time.Duration {
	return min(time.Since(c.lastAdvance), maxClockStep)
}
