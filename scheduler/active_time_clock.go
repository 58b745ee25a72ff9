package scheduler

import (
	"sync"
	"time"
)

const (
	// silenceSweepInterval is how often the leader checks for silent targets and advances its activeTimeClock.
	silenceSweepInterval = 250 * time.Millisecond
	// maxClockStep limits how far an activeTimeClock moves in one step. Any additional time is assumed to have passed
	// while the process was suspended.
	maxClockStep = time.Second
)

// activeTimeClock measures elapsed time, excluding periods in which this process was suspended. It starts at 0 when
// this node becomes leader and has applied all earlier log entries.
//
// A suspended process resumes with the wrappers' heartbeats still unread. With an ordinary clock, it would mistake its
// own pause for silent wrappers.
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

// advance moves the clock forward by the time since the previous call, and returns the new reading. The step is capped
// at maxClockStep, which is how time spent suspended is left out.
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
