package health

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// maxClaimSamples is how many measurements of the scheduler's lag the leader keeps.
const maxClaimSamples = 1000

// ClaimStats measures how long after their scheduled time runs are created ("claimed"). It also tracks how long this
// node has been the leader.
type ClaimStats struct {
	mu          sync.Mutex // guards the fields below
	leaderSince time.Time  // zero if this node is not the leader
	lagMillis   []int64    // the most recent samples, oldest first
}

// BeginLeaderTerm records that this node became the leader, and resets the statistics.
func (c *ClaimStats) BeginLeaderTerm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderSince, c.lagMillis = time.Now(), nil
}

// EndLeaderTerm records that this node is no longer the leader.
func (c *ClaimStats) EndLeaderTerm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderSince = time.Time{}
}

// Record measures how late the scheduler created each new run. Each claim is a request to create a run, and results[i]
// is the outcome of claims[i]. claimedMillis is the time of the requests, in Unix milliseconds.
func (c *ClaimStats) Record(claimedMillis int64, claims []saltpeter.Claim, results []saltpeter.ClaimResult) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for i := range min(len(claims), len(results)) {
		if results[i].Run == 0 {
			continue // the claim created no run
		}
		scheduledMillis := claims[i].Tick * 1000 // Tick is in Unix seconds
		c.lagMillis = append(c.lagMillis, max(claimedMillis-scheduledMillis, 0))
	}

	if excess := len(c.lagMillis) - maxClaimSamples; excess > 0 {
		c.lagMillis = c.lagMillis[excess:]
	}
}

// Stats returns how long this node has been the leader, and how promptly it has created scheduled runs. p99 is the 99th
// percentile of the delay in milliseconds, and "claims" is the number of runs that were measured. All results are zero
// if this node is not the leader.
func (c *ClaimStats) Stats() (leaderFor time.Duration, claims int, p99 int64, isLeader bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderSince.IsZero() {
		return 0, 0, 0, false
	}
	if n := len(c.lagMillis); n > 0 {
		sorted := slices.Sorted(slices.Values(c.lagMillis))
		p99 = sorted[(n*99-1)/100] // the index is ceil(0.99*n) - 1
	}
	return time.Since(c.leaderSince), len(c.lagMillis), p99, true
}
