package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// maxClockDrift is how far the wall clock may drift from the monotonic clock between two readings. A larger
	// difference counts as a jump.
	maxClockDrift = 2 * time.Second
	// maxSkewAfterJump is the tolerance for trusting the wall clock again after a jump. The clock must be this close to
	// the median time of a majority of nodes.
	maxSkewAfterJump = time.Second
	// clockSettleDelay is the time that the wall clock gets to settle after a jump. A standalone node trusts its clock
	// again after this long without another jump. In a larger cluster, the leader steps down after disagreeing with the
	// majority for this long.
	clockSettleDelay = 10 * time.Second
	// clockRecheckInterval is the time between checks of a wall clock that is not trusted.
	clockRecheckInterval = 500 * time.Millisecond
	// alarmLogInterval is the minimum time between log messages about a wall clock that is not trusted.
	alarmLogInterval = time.Minute
	// maxLeaderSkew is the largest tolerated error of the leader's wall clock. The reference is the median time of a
	// majority of nodes.
	maxLeaderSkew = 5 * time.Second
	// maxClockReadTime is the most time that may pass between reading the wall clock and reading the monotonic clock.
	maxClockReadTime = 100 * time.Millisecond
)

// clockMonitor reads the wall clock and detects jumps. Only schedulingPausedReason is safe for concurrent use.
type clockMonitor struct {
	wall        func() time.Time
	clocks      ClockComparer
	log         *slog.Logger
	lastTrusted clockReading // most recent reading that was trusted
	alarm       atomic.Pointer[string]
}

func newClockMonitor(options *Options, log *slog.Logger) *clockMonitor {
	// Round(0) strips the monotonic reading from a time.Time. Comparisons would otherwise use it, and miss every jump.
	wall := func() time.Time { return options.Wall().Round(0) }
	c := &clockMonitor{wall: wall, clocks: options.Clocks, log: log}
	c.lastTrusted = c.readClocks()
	return c
}

// clockReading is a simultaneous reading of the wall clock and the monotonic clock.
type clockReading struct{ wall, mono time.Time }

// driftSince returns how much more the wall clock has advanced than the monotonic clock since an earlier reading.
func (r clockReading) driftSince(earlier clockReading) time.Duration {
	return r.wall.Sub(earlier.wall) - r.mono.Sub(earlier.mono)
}

// jumpedSince reports whether the wall clock has jumped since an earlier reading.
func (r clockReading) jumpedSince(earlier clockReading) bool {
	return r.driftSince(earlier).Abs() > maxClockDrift
}

// readClocks reads the wall clock and the monotonic clock together. It retries if too much time passes between the
// reads, because a suspension of the process there would look like a clock jump.
func (c *clockMonitor) readClocks() clockReading {
	for {
		before := time.Now()
		reading := clockReading{wall: c.wall(), mono: time.Now()}
		if reading.mono.Sub(before) < maxClockReadTime {
			return reading
		}
	}
}

// waitForTrustedTime returns the wall clock's time and whether the clock has jumped. After a jump, it blocks until the
// clock is trusted again. It returns [ErrClockSkew] if the clock keeps disagreeing with the majority.
func (c *clockMonitor) waitForTrustedTime(ctx context.Context) (now time.Time, jumped bool, err error) {
	reading := c.readClocks()
	if !reading.jumpedSince(c.lastTrusted) {
		c.lastTrusted = reading
		return reading.wall, false, nil
	}
	if err := c.waitUntilTrusted(ctx, reading); err != nil {
		return time.Time{}, true, err
	}
	return c.lastTrusted.wall, true, nil
}

// clockJumpRecoveryState tracks the recovery from a wall clock jump. The recovery ends when the clock is trusted again.
type clockJumpRecoveryState struct {
	lastJump    time.Time // when the wall clock last jumped
	skewedSince time.Time // when the clock began to disagree with the majority; zero if it doesn't
	lastLogged  time.Time // when the alarm was last logged
}

// waitUntilTrusted blocks until a wall clock that jumped can be trusted again. One of these conditions is enough:
//   - The clock is within maxSkewAfterJump of a majority of nodes.
//   - A later jump has undone the first one.
//   - The cluster has a single node, and the clock has been steady for clockSettleDelay.
func (c *clockMonitor) waitUntilTrusted(ctx context.Context, previous clockReading) error {
	c.log.Warn("wall clock jumped: scheduling is paused until a majority agrees on the time",
		"by", previous.driftSince(c.lastTrusted))
	defer c.alarm.Store(nil)
	check := clockJumpRecoveryState{lastJump: time.Now()}
	for {
		trusted, err := c.checkSkew(ctx, &check)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		next := c.readClocks()
		jumpedAgain := next.jumpedSince(previous)
		jumpedBack := !next.jumpedSince(c.lastTrusted)
		if jumpedBack || (trusted && !jumpedAgain) {
			c.log.Info("wall clock is trusted again", "back", jumpedBack, "by", next.driftSince(c.lastTrusted))
			c.lastTrusted = next
			return nil
		}
		if jumpedAgain {
			check = clockJumpRecoveryState{lastJump: time.Now(), lastLogged: check.lastLogged}
		}
		previous = next
		sleep.For(ctx, clockRecheckInterval)
	}
}

// checkSkew compares the wall clock with the other nodes once, and reports whether it can be trusted. It returns
// [ErrClockSkew] if the clocks have disagreed for clockSettleDelay.
func (c *clockMonitor) checkSkew(ctx context.Context, check *clockJumpRecoveryState) (trusted bool, err error) {
	offset, alone, err := c.offsetFromMajorityClock(ctx)
	switch {
	case err != nil:
		check.skewedSince = time.Time{}
		c.reportSchedulingPaused(check, "the clock jumped, so scheduling is paused: "+err.Error())
		return false, nil //nolint:nilerr // without agreement the leader stays, and says so
	case alone:
		c.reportSchedulingPaused(check, "this is the only node: waiting for its clock to stabilize")
		return time.Since(check.lastJump) >= clockSettleDelay, nil
	case offset.Abs() <= maxSkewAfterJump:
		return true, nil
	}
	c.reportSchedulingPaused(check, fmt.Sprintf("wall clock differs from the majority of nodes by %s", offset))
	if check.skewedSince.IsZero() {
		check.skewedSince = time.Now()
	}
	if time.Since(check.skewedSince) >= clockSettleDelay {
		return false, fmt.Errorf("%w: by %s", ErrClockSkew, offset)
	}
	return false, nil
}

// offsetFromMajorityClock returns how far this node's wall clock is ahead of a majority of nodes. The comparison has a
// timeout. The second result is true in a single-node cluster.
func (c *clockMonitor) offsetFromMajorityClock(ctx context.Context) (offset time.Duration, alone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, clockSettleDelay/2)
	defer cancel()
	return c.clocks.Agreed(ctx)
}

// reportSchedulingPaused records for the status display why scheduling is paused. It logs the reason at most once per
// alarmLogInterval.
func (c *clockMonitor) reportSchedulingPaused(check *clockJumpRecoveryState, reason string) {
	c.alarm.Store(&reason)
	if check.lastLogged.IsZero() || time.Since(check.lastLogged) >= alarmLogInterval {
		check.lastLogged = time.Now()
		c.log.Error("scheduling is paused", "err", reason)
	}
}

// schedulingPausedReason returns the reason why scheduling is paused, or "" if the wall clock is trusted.
func (c *clockMonitor) schedulingPausedReason() string {
	if reason := c.alarm.Load(); reason != nil {
		return *reason
	}
	return ""
}
