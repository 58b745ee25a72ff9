package health

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// claimWindow is of how many claims a leader knows how late they were.
const claimWindow = 1000

// Claims is how a leadership goes: since when, and how late its newest claims were.
type Claims struct {
	mu    sync.Mutex // guards the following
	since time.Time  // zero = this node does not lead
	late  []int64    // ms, the newest last
}

// Begin begins a leadership.
func (c *Claims) Begin() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.since, c.late = time.Now(), nil
}

// End ends it.
func (c *Claims) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.since = time.Time{}
}

// Note takes down how long after its scheduled time each run was claimed. What was skipped does not count.
func (c *Claims) Note(millis int64, claims []saltpeter.Claim, results []saltpeter.ClaimResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range min(len(claims), len(results)) {
		if results[i].Run != 0 {
			c.late = append(c.late, max(millis-claims[i].Tick*1000, 0))
		}
	}
	c.late = c.late[max(len(c.late)-claimWindow, 0):]
}

// Figures gives for how long this node leads, and its claims' 99th percentile; leads is false where it doesn't.
func (c *Claims) Figures() (led time.Duration, claims int, p99 int64, leads bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() {
		return 0, 0, 0, false
	}
	if n := len(c.late); n > 0 {
		p99 = slices.Sorted(slices.Values(c.late))[(n*99-1)/100]
	}
	return time.Since(c.since), len(c.late), p99, true
}
