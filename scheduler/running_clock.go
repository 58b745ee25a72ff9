package scheduler

import (
	"sync"
	"time"
)

const (
	// silenceSweepInterval is how often the leader checks for silent targets and advances its runningClock.
	silenceSweepInterval = 250 * time.Millisecond
	// maxClockStep is the most time that one advance adds to a runningClock.
	maxClockStep = time.Second
)

// runningClock counts only the time during which this process was running and able to receive heartbeats. It starts at
// 0 when this node becomes leader and has applied all earlier log entries.
//
// A process that was suspended resumes with the wrappers' heartbeats still unread. This clock keeps the process from
// mistaking its own pause for silent wrappers.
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
