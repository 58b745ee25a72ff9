package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A wrong wall clock would start jobs at the wrong time. The monotonic clock never jumps, so the leader detects a jump
// of the wall clock by comparing the two. After a jump, scheduling pauses until the wall clock can be trusted again.
// That usually means that it agrees with a majority of nodes. Its distance from their time is called skew.

const (
	// maxClockDrift is how far the wall clock may drift from the monotonic clock between two readings. A larger
	// difference counts as a jump.
	maxClockDrift = 2 * time.Second
	// maxSkewAfterJump is how accurate the wall clock must be before it is trusted again after a jump. The clock is
	// compared with the median time of a majority of the nodes.
	maxSkewAfterJump = time.Second
	// clockSettleDelay is how long the leader waits for its wall clock to settle after a jump. A single node trusts its
	// clock again if it stays steady for this long. In a larger cluster, the leader steps down if its clock disagrees
	// with the majority for this long.
	clockSettleDelay = 10 * time.Second
	// clockRecheckInterval is the time between checks of a wall clock that is not trusted.
	clockRecheckInterval = 500 * time.Millisecond
	// alarmLogInterval is the minimum time between log messages about a wall clock that is not trusted.
	alarmLogInterval = time.Minute
	// maxLeaderSkew is how far the leader's wall clock may differ from the median time of a majority of nodes.
	maxLeaderSkew = 5 * time.Second
	// maxClockReadTime is the most time that may pass between reading the wall clock and reading the monotonic clock.
	maxClockReadTime = 100 * time.Millisecond
)

// clockMonitor reads the wall clock and detects jumps. Only schedulingPausedReason is safe for concurrent use.
type clockMonitor struct {
	wall        func() time.Time
	clocks      ClockComparer
	log         *slog.Logger
	lastTrusted clockReading           // most recent reading that was trusted
	alarm       atomic.Pointer[string] // why scheduling is paused; nil if it is not
}

func newClockMonitor(options *Options, log *slog.Logger) *clockMonitor {
	// Round(0) strips the monotonic reading from a time.Time. Comparisons would otherwise use it, and miss every jump.
	wall := func() time.Time { return options.WallClock().Round(0) }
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

// readClocks reads the wall clock and the monotonic clock at almost the same moment.
func (c *clockMonitor) readClocks() clockReading {
	for {
		before := time.Now()
		reading := clockReading{wall: c.wall(), mono: time.Now()}
		// If the process was suspended between the two reads, the gap would look like a jump. Read again in that case.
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

// waitUntilTrusted is called after the wall clock has jumped. It blocks until the clock can be trusted again.
// afterJump is the reading that revealed the jump.
func (c *clockMonitor) waitUntilTrusted(ctx context.Context, afterJump clockReading) error {
	c.log.Warn("wall clock jumped: scheduling is paused until a majority agrees on the time",
		"by", afterJump.driftSince(c.lastTrusted))
	defer c.alarm.Store(nil)

	recovery := clockJumpRecoveryState{lastJump: time.Now()}
	previous := afterJump
	for {
		skewIsOK, err := c.checkSkew(ctx, &recovery)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}

		// Trust the clock if a later jump has undone the first one, or if it passed the check without jumping again.
		current := c.readClocks()
		jumpedAgain := current.jumpedSince(previous)
		jumpedBack := !current.jumpedSince(c.lastTrusted)
		if jumpedBack || (skewIsOK && !jumpedAgain) {
			c.log.Info("wall clock is trusted again", "back", jumpedBack, "by", current.driftSince(c.lastTrusted))
			c.lastTrusted = current
			return nil
		}

		if jumpedAgain {
			recovery = clockJumpRecoveryState{lastJump: time.Now(), lastLogged: recovery.lastLogged}
		}
		previous = current
		sleep.For(ctx, clockRecheckInterval)
	}
}

// checkSkew compares the wall clock with the other nodes' clocks once, and reports whether it can be trusted. It
// returns [ErrClockSkew] if the clocks have been disagreeing for clockSettleDelay.
func (c *clockMonitor) checkSkew(ctx context.Context, recovery *clockJumpRecoveryState) (trusted bool, err error) {
	offset, alone, err := c.offsetFromMajorityClock(ctx)
	switch {
	case err != nil:
		recovery.skewedSince = time.Time{}
		c.reportSchedulingPaused(recovery, "the clock jumped, so scheduling is paused: "+err.Error())
		return false, nil //nolint:nilerr // this node stays the leader, with scheduling paused
	case alone:
		c.reportSchedulingPaused(recovery, "this is the only node: waiting for its clock to stabilize")
		return time.Since(recovery.lastJump) >= clockSettleDelay, nil
	case offset.Abs() <= maxSkewAfterJump:
		return true, nil
	}

	c.reportSchedulingPaused(recovery, fmt.Sprintf("wall clock differs from the majority of nodes by %s", offset))
	if recovery.skewedSince.IsZero() {
		recovery.skewedSince = time.Now()
	}
	if time.Since(recovery.skewedSince) >= clockSettleDelay {
		return false, fmt.Errorf("%w: by %s", ErrClockSkew, offset)
	}
	return false, nil
}

// offsetFromMajorityClock returns how far this node's wall clock is ahead of the time that most nodes agree on. It
// fails if the comparison takes too long. The alone result is true in a single-node cluster.
func (c *clockMonitor) offsetFromMajorityClock(ctx context.Context) (offset time.Duration, alone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, clockSettleDelay/2)
	defer cancel()
	return c.clocks.OffsetFromMajority(ctx)
}

// reportSchedulingPaused stores the reason why scheduling is paused, so that users see it in the status. It also logs
// the reason, at most once per alarmLogInterval.
func (c *clockMonitor) reportSchedulingPaused(recovery *clockJumpRecoveryState, reason string) {
	c.alarm.Store(&reason)
	if recovery.lastLogged.IsZero() || time.Since(recovery.lastLogged) >= alarmLogInterval {
		recovery.lastLogged = time.Now()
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
