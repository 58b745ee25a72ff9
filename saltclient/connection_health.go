package saltclient

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// A master is either working or failing. It starts failing when a call or a health check fails through its own fault.
// It works again after a successful publish or health check. Failing masters are still used, but are tried last.

// MasterState is the status of a master as shown to operators.
type MasterState struct {
	Name            string
	Health          Health    // from the last successful health check; zero before the first
	ErrText         string    // text of Err; empty if the master works
	Err             error     // wraps one of this package's error classes; nil if the master works
	IsUnchecked     bool      // the master has neither succeeded nor failed yet
	NoMinionReplies bool      // the master works, but no minion replies through it; only the leader checks this
	KeyChanged      bool      // the master's own key has changed since a minion last replied
	Since           time.Time // when the master last started or stopped failing
	QueuedCalls     int       // number of calls that are waiting because of Limits
	InFlight        int       // number of publishes and queries in progress
}

// state returns the master's current status.
func (c *masterConnection) state() MasterState {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := MasterState{
		Name:        c.master.Name(),
		Health:      c.health,
		Since:       c.stateSince,
		QueuedCalls: int(c.waitingCalls.Load()),
		InFlight:    len(c.publishSlots) + len(c.querySlots),
		IsUnchecked: !c.contacted,
	}
	if c.err != nil {
		state.ErrText = c.err.Error()
		state.Err = c.err
	} else {
		state.NoMinionReplies = c.reachability.allMinionsUnreachable()
		state.KeyChanged = c.reachability.masterKeyChanged
	}
	return state
}

// callAndTrackHealth runs a call to the master with a timeout, and updates the master's health from the result.
// publishedBytes is the size of the Salt job that the call publishes, or 0 if the call is a query.
func (c *masterConnection) callAndTrackHealth(
	ctx context.Context, timeout time.Duration, publishedBytes int, call func(context.Context) error,
) error {
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := call(callCtx)
	c.countCall(publishedBytes, err)

	// A query does not prove that the master works. Many queries are served from files even if the master is down.
	isPublish := publishedBytes > 0
	if isPublish && indicatesHealthyMaster(err) {
		c.recordSuccess()
	}
	if err == nil {
		return nil
	}

	hitCallTimeout := errors.Is(err, context.DeadlineExceeded) && callCtx.Err() != nil && ctx.Err() == nil
	if hitCallTimeout {
		err = fmt.Errorf("%w within %s", ErrOutcomeUnknown, timeout)
	}
	err = fmt.Errorf("%s: %w", c.getMaster().Name(), err)

	// Mark the master as failing only if the error is its fault.
	if indicatesHealthyMaster(err) {
		return err
	}
	if ctx.Err() != nil {
		return err // the caller gave up
	}
	if !isPublish && errors.Is(err, ErrDenied) {
		return err // a master that denies a query may still allow publishes
	}
	c.recordFailure(err)
	return err
}

// indicatesHealthyMaster reports whether err is nil or an error that a healthy master can return.
func indicatesHealthyMaster(err error) bool {
	return err == nil || errors.Is(err, ErrNoKey) || errors.Is(err, ErrInvalidExpression)
}

// recordHealthCheck updates the master's state from the result of a health check.
func (c *masterConnection) recordHealthCheck(health Health, err error) {
	if err != nil {
		c.recordFailure(fmt.Errorf("%s: %w", c.getMaster().Name(), err))
		return
	}
	c.recordSuccess()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health = health
	if health.Minions > 0 {
		c.keylessSince = time.Time{}
	}
}

// recordSuccess marks the master as working.
func (c *masterConnection) recordSuccess() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failureCount > 0 {
		c.stateSince = time.Now()
		c.failing = make(chan struct{}) // recordFailure closed the previous one
	}
	c.failureCount = 0
	c.err = nil
	c.contacted = true
}

// recordFailure marks the master as failing with err.
func (c *masterConnection) recordFailure(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failureCount == 0 {
		c.stateSince = time.Now()
		close(c.failing) // tells waiting calls to switch to another master
	}
	c.failureCount++
	c.err, c.contacted = err, true
}

// isWorking reports whether the master is not marked as failing. A master that has not been contacted yet counts as
// working.
func (c *masterConnection) isWorking() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failureCount == 0
}

// updateLastLoggedHealth records whether the master is failing, and reports whether that has changed since the previous
// call. This lets the caller log each change only once.
func (c *masterConnection) updateLastLoggedHealth(failing bool) (changed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changed = failing != c.loggedFailing
	c.loggedFailing = failing
	return changed
}
