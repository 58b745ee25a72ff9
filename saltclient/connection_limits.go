package saltclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// The load on each master is limited in two ways. Rate limiters bound the publishes per second, and the bytes that the
// master broadcasts to its minions. Semaphores bound the calls in progress: each call holds a "slot" until it ends.

// Limits restricts the load on each master. A zero field selects the default.
type Limits struct {
	// PublishesPerSecond is the maximum number of publishes per second. The default of 200 is twice the capacity of a
	// master with two cores.
	PublishesPerSecond float64
	// BytesPerSecond is the maximum number of bytes per second sent to minions. The default of 1 GiB fills a 10 Gbit/s
	// link.
	BytesPerSecond int
	// InFlight is the maximum number of concurrent publishes. The same limit applies separately to other requests. The
	// default is 8.
	InFlight int
}

func (limits Limits) withDefaults() Limits {
	return Limits{
		PublishesPerSecond: cmp.Or(limits.PublishesPerSecond, 200),
		BytesPerSecond:     cmp.Or(limits.BytesPerSecond, 1<<30),
		InFlight:           cmp.Or(limits.InFlight, 8),
	}
}

// waitForLoadLimits blocks until the rate and concurrency limits allow another call to the master. Any error wraps
// ErrUnreachable.
//
// slots is an optional semaphore. On success, the caller holds a slot and must release it. broadcastSize is the number
// of bytes that the master will send to minions for this call.
func (c *masterConnection) waitForLoadLimits(ctx context.Context, slots chan struct{}, broadcastSize int) error {
	start := time.Now()
	c.waitingCalls.Add(1)
	err := c.acquireCallQuota(ctx, slots, broadcastSize)
	c.waitingCalls.Add(-1)
	c.waitedNanos.Add(int64(time.Since(start)))
	if err != nil {
		return c.waitError(err)
	}
	return nil
}

// waitError returns the error for a call that ended before its turn.
func (c *masterConnection) waitError(cause error) error {
	return fmt.Errorf("%w: wait for %s: %w", ErrUnreachable, c.getMaster().Name(), cause)
}

// acquireCallQuota waits until a call to the master is allowed. A call that sends data to minions (broadcastSize > 0)
// is rate limited. If the slots channel is not nil, it acts as a semaphore, and the method acquires it too.
func (c *masterConnection) acquireCallQuota(
	ctx context.Context, slots chan struct{}, broadcastSize int,
) error {
	// A publish stops waiting for a slot if the master starts failing. A query keeps waiting, because queries are
	// served from files even if the master is down.
	var failing <-chan struct{}
	if broadcastSize > 0 {
		failing = c.failoverSignal()
		if err := c.publishLimiter.Wait(ctx); err != nil {
			return err
		}

		// WaitN rejects a request that is larger than the limiter's burst.
		if err := c.byteLimiter.WaitN(ctx, min(broadcastSize, c.byteLimiter.Burst())); err != nil {
			return err
		}
	}

	if slots == nil {
		return nil
	}
	select {
	case slots <- struct{}{}:
		return nil
	case <-failing:
		return errMasterFailed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// errMasterFailed is returned when a master starts failing while a publish is waiting for its turn.
var errMasterFailed = errors.New("the master started failing while the request was queued")

// failoverSignal returns a channel that is closed when the master starts failing, so that waiting callers can switch
// to another master. It returns nil if the master is already failing, or if there is no other master.
func (c *masterConnection) failoverSignal() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isOnlyMaster || c.failureCount > 0 {
		return nil
	}
	return c.failing
}

// estimateBroadcastBytes estimates the total number of bytes that the master sends to minions when it publishes p.
func (c *masterConnection) estimateBroadcastBytes(p *Publication) int {
	health := c.state().Health

	// Normally, all minions receive p, even those that don't match the target. If the target is a list and Salt's
	// zmq_filtering option is on, only the listed minions do.
	receivers := health.Minions
	if health.HasZMQFiltering && p.Target.Type == "list" {
		receivers = len(p.Target.Text)
	}
	return p.size() * max(1, receivers)
}

// size estimates the size of the message that carries p from the master to one minion, in bytes.
func (p *Publication) size() int {
	const (
		envelopeBytes     = 256 // the job ID, the function name and Salt's own fields
		itemOverheadBytes = 4   // the encoding of one list item or argument
	)
	size := envelopeBytes
	for _, text := range p.Target.Text {
		size += len(text) + itemOverheadBytes
	}
	for name, value := range p.Kwargs {
		size += len(name) + itemOverheadBytes
		if text, ok := value.(string); ok {
			size += len(text)
		}
	}
	return size
}
