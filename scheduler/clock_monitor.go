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
	// maxDrift is how far the wall clock may drift from the monotonic clock between two readings. A larger difference
	// counts as a jump.
	maxDrift = 2 * time.Second
	// maxSkewAfterJump is how close the wall clock must be to the median of a majority of nodes to be trusted again
	// after a jump.
	maxSkewAfterJump = time.Second
	// clockSettleDelay is how long a single node's clock must be steady after a jump before it is trusted. In a larger
	// cluster, it is how long the leader's clock may disagree with the majority before the leadership ends.
	clockSettleDelay = 10 * time.Second
	// clockRecheckInterval is the time between checks of a wall clock that is not trusted.
	clockRecheckInterval = 500 * time.Millisecond
	// alarmLogInterval is the minimum time between log messages about a wall clock that is not trusted.
	alarmLogInterval = time.Minute
	// maxLeaderSkew is how far the leader's wall clock may be from the median of a majority of nodes.
	maxLeaderSkew = 5 * time.Second
)

// clockMonitor reads the wall clock and detects jumps. Only alarmText is safe for concurrent use.
type clockMonitor struct {
	wall        func() time.Time
	clocks      Clocks
	log         *slog.Logger
	lastTrusted clockReading // most recent reading that was trusted
	alarm       atomic.Pointer[string]
}

// clockReading is a simultaneous reading of the wall clock and the monotonic clock.
type clockReading struct{ wall, mono time.Time }

// driftSince returns how much more the wall clock has advanced than the monotonic clock since an earlier reading.
func (r clockReading) driftSince(earlier clockReading) time.Duration {
	return r.wall.Sub(earlier.wall) - r.mono.Sub(earlier.mono)
}

func newClockMonitor(options *Options, log *slog.Logger) *clockMonitor {
	c := &clockMonitor{wall: func() time.Time { return options.Wall().Round(0) }, clocks: options.Clocks, log: log}
	c.lastTrusted = c.sample()
	return c
}

// sample reads both clocks. If the process were suspended between the two reads, the wall clock would appear to have
// jumped. So sample reads the monotonic clock before and after the wall clock, and retries if too much time passed.
func (c *clockMonitor) sample() clockReading {
	for {
		before := time.Now()
		reading := clockReading{c.wall(), time.Now()}
		if reading.mono.Sub(before) < 100*time.Millisecond {
			return reading
		}
	}
}

// trustedNow returns the wall clock's time and whether the clock has jumped. After a jump, it blocks until the clock is
// trusted again. It returns [ErrClockSkew] if the clock keeps disagreeing with the majority.
func (c *clockMonitor) trustedNow(ctx context.Context) (now time.Time, jumped bool, err error) {
	reading := c.sample()
	if reading.driftSince(c.lastTrusted).Abs() > maxDrift {
		if err := c.waitUntilTrusted(ctx, reading); err != nil {
			return time.Time{}, true, err
		}
		return c.lastTrusted.wall, true, nil
	}
	c.lastTrusted = reading
	return reading.wall, false, nil
}

// skewCheck holds the state of one wait for the wall clock to be trusted again after a jump.
type skewCheck struct {
	lastJump    time.Time // when the wall clock last jumped
	skewedSince time.Time // when the clock began to disagree with the majority; zero if it doesn't
	lastLogged  time.Time // when the alarm was last logged
}

// waitUntilTrusted blocks until the wall clock can be trusted after a jump. That is the case when it is within
// maxSkewAfterJump of the majority, when it has jumped back, or when it has been steady for clockSettleDelay in a
// single-node cluster.
func (c *clockMonitor) waitUntilTrusted(ctx context.Context, previous clockReading) error {
	c.log.Warn("wall clock jumped: scheduling is paused until a majority agrees on the time",
		"by", previous.driftSince(c.lastTrusted))
	defer c.alarm.Store(nil)
	check := skewCheck{lastJump: time.Now()}
	for {
		trusted, err := c.checkSkew(ctx, &check)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return err
		}
		next := c.sample()
		jumped := next.driftSince(previous).Abs() > maxDrift
		jumpedBack := next.driftSince(c.lastTrusted).Abs() <= maxDrift
		if jumpedBack || (trusted && !jumped) {
			c.log.Info("wall clock is trusted again", "back", jumpedBack, "by", next.driftSince(c.lastTrusted))
			c.lastTrusted = next
			return nil
		}
		if jumped {
			check = skewCheck{lastJump: time.Now(), lastLogged: check.lastLogged}
		}
		previous = next
		sleep.For(ctx, clockRecheckInterval)
	}
}

// checkSkew compares the wall clock with the other nodes once, and reports whether it can be trusted. It returns
// [ErrClockSkew] if the clocks have disagreed for clockSettleDelay.
func (c *clockMonitor) checkSkew(ctx context.Context, check *skewCheck) (trusted bool, err error) {
	offset, alone, err := c.compareWithMajority(ctx)
	switch {
	case err != nil:
		check.skewedSince = time.Time{}
		c.raiseAlarm(check, "the clock jumped, and nothing starts: "+err.Error())
		return false, nil //nolint:nilerr // without agreement the leader stays, and says so
	case alone:
		c.raiseAlarm(check, "this node is alone and waits until its clock is steady")
		return time.Since(check.lastJump) >= clockSettleDelay, nil
	case offset.Abs() <= maxSkewAfterJump:
		return true, nil
	}
	c.raiseAlarm(check, fmt.Sprintf("wall clock is %s apart from that of a majority", offset))
	if check.skewedSince.IsZero() {
		check.skewedSince = time.Now()
	}
	if time.Since(check.skewedSince) >= clockSettleDelay {
		return false, fmt.Errorf("%w: by %s", ErrClockSkew, offset)
	}
	return false, nil
}

// compareWithMajority calls [Clocks.Agreed] with a timeout.
func (c *clockMonitor) compareWithMajority(ctx context.Context) (offset time.Duration, alone bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, clockSettleDelay/2)
	defer cancel()
	return c.clocks.Agreed(ctx)
}

// raiseAlarm publishes the reason why no ticks are being claimed, and logs it at most once per alarmLogInterval.
func (c *clockMonitor) raiseAlarm(check *skewCheck, reason string) {
	c.alarm.Store(&reason)
	if check.lastLogged.IsZero() || time.Since(check.lastLogged) >= alarmLogInterval {
		check.lastLogged = time.Now()
		c.log.Error("nothing is claimed", "err", reason)
	}
}

// alarmText returns the reason why no ticks are being claimed, or "" if the wall clock is trusted.
func (c *clockMonitor) alarmText() string {
	if reason := c.alarm.Load(); reason != nil {
		return *reason
	}
	return ""
}
