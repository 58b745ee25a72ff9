package scheduler

import (
	"sync"
	"time"
)

const (
	// silenceSweepInterval is how often the leader checks for silent targets and advances its activeTimeClock.
	silenceSweepInterval = 250 * time.Millisecond
	// maxClockStep limits how far an activeTimeClock moves forward in one step. If more real time has passed since the
	// last step, the clock ignores the excess and assumes that the process was suspended.
	maxClockStep = time.Second
)

// activeTimeClock measures how long this node has been the leader, not counting time in which the process was
// suspended. It starts at 0 once the new leader has applied all earlier log entries.
//
// The leader uses it to measure how long wrappers have been silent. After a suspension, their heartbeats are still
// unread. With an ordinary clock, the leader would mistake its own pause for their silence.
type activeTimeClock struct {
	mu          sync.Mutex // guards the fields below
	elapsed     time.Duration
	lastAdvance time.Time // includes a monotonic clock reading
}

func newActiveTimeClock() *activeTimeClock { return &activeTimeClock{lastAdvance: time.Now()} }

// now returns the time since this node became leader, excluding periods in which the process was suspended.
func (c *activeTimeClock) now() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.elapsed + c.sinceLastAdvance()
}

// advance moves the clock forward by the time since the previous call, and returns the new reading. It moves by at most
// maxClockStep, so a long suspension of the process barely counts.
func (c *activeTimeClock) advance() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.elapsed += c.sinceLastAdvance()
	c.lastAdvance = time.Now()
	return c.elapsed
}

func (c *activeTimeClock) sinceLastAdvance() time.Duration {
	return min(time.Since(c.lastAdvance), maxClockStep)
}
