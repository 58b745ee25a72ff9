package health

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

const (
	// maxClaimSamples is how many measurements of the scheduler's lag the leader keeps.
	maxClaimSamples = 1000
	// recentClaimAge is shorter than the wait of the alert SaltpeterLate, so one late start can't raise it.
	recentClaimAge = 5 * time.Minute
)

type lagSample struct {
	at     time.Time
	millis int64
}

// ClaimStats measures how long after their scheduled time runs are created ("claimed"). It also tracks how long this
// node has been the leader.
type ClaimStats struct {
	mu          sync.Mutex  // guards the fields below
	leaderSince time.Time   // zero if this node is not the leader
	samples     []lagSample // oldest first
}

// BeginLeaderTerm records that this node became the leader, and resets the statistics.
func (c *ClaimStats) BeginLeaderTerm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderSince, c.samples = time.Now(), nil
}

// EndLeaderTerm records that this node is no longer the leader.
func (c *ClaimStats) EndLeaderTerm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderSince = time.Time{}
}

// Record measures how late the scheduler created each new run. Each claim is a request to create a run, and results[i]
// is the outcome of claims[i]. claimedMillis is the time of the requests, in Unix milliseconds.
func (c *ClaimStats) Record(claimedMillis int64, claims []model.Claim, results []model.ClaimResult) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	for i := range min(len(claims), len(results)) {
		if results[i].Run == 0 {
			continue // the claim created no run
		}
		scheduledMillis := claims[i].Tick * 1000 // Tick is in Unix seconds
		c.samples = append(c.samples, lagSample{now, max(claimedMillis-scheduledMillis, 0)})
	}

	if excess := len(c.samples) - maxClaimSamples; excess > 0 {
		c.samples = c.samples[excess:]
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
	return time.Since(c.leaderSince), len(c.samples), c.p99Since(time.Time{}), true
}

// RecentLag is like the p99 of Stats, but only for the last five minutes. If they had no run, it is the smaller lag of
// the last two starts that were at least that far apart, or 0.
func (c *ClaimStats) RecentLag() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.samples)
	if n == 0 || time.Since(c.samples[n-1].at) < recentClaimAge {
		return c.p99Since(time.Now().Add(-recentClaimAge))
	}
	last := c.samples[n-1]
	for _, earlier := range slices.Backward(c.samples) {
		if last.at.Sub(earlier.at) >= recentClaimAge {
			return min(earlier.millis, last.millis)
		}
	}
	return 0
}

func (c *ClaimStats) p99Since(since time.Time) int64 {
	var lags []int64
	for _, sample := range c.samples {
		if sample.at.After(since) {
			lags = append(lags, sample.millis)
		}
	}
	if len(lags) == 0 {
		return 0
	}
	slices.Sort(lags)
	return lags[(len(lags)*99-1)/100] // the index is ceil(0.99*n) - 1
}
