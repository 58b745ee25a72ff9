package scheduler

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// The claim loop turns schedules into runs. A tick is a scheduled time of a job, and a claim is a request to run or
// skip a tick. The loop sleeps until ticks are due, gets their claims from the planner, and commits them to the Raft
// log. Each job's high-water mark records the time up to which its ticks have been handled.
//
// The loop also activates new configurations. That way, each tick is handled under the configuration of its time.

const (
	// maxClaimLoopSleep limits how long the claim loop sleeps. The limit lets it notice a clock jump promptly.
	maxClaimLoopSleep = time.Second
	// replanDelay is a short pause before the scheduler checks for due jobs again. It applies when more work may be
	// waiting, such as after a request to start a job was rejected.
	replanDelay = 10 * time.Millisecond
)

// tickClaimLoop creates a run whenever a job is due, and activates new configurations in between.
//
// Only the loop's goroutine may use the fields planner and pendingConfigs.
type tickClaimLoop struct {
	leader         *leaderTermState
	planner        *tickPlanner
	wallClock      *clockMonitor
	jobsChanged    chan struct{} // signals that jobs or high-water marks changed; capacity 1
	configRequests chan applyConfigRequest
	done           chan struct{} // closed when the loop exits
	pendingConfigs []applyConfigRequest

	// committing acts as a mutex that is held while claims are being committed. It is a channel of capacity 1, because
	// the fake clock of package synctest stops while a goroutine waits for a real mutex.
	committing chan struct{}

	// lastPrefetchSecond is the Unix second in which upcoming ticks were last sent to the prefetcher.
	lastPrefetchSecond int64
	// latestMark is the latest high-water mark of any job, as of the last loadJobsIntoPlanner.
	latestMark int64
	// nextRetryMillis is the Unix time when the next retry is due, or 0 if there is none. Each iteration updates it.
	nextRetryMillis int64
	// nextPlannedMillis is the Unix time when the next planned start is due, or 0 if there is none.
	nextPlannedMillis int64
	// lastMarkCheck is when rewindFutureHighWaterMarks last compared this node's clock with the other nodes. It is zero
	// if no high-water mark is in the future.
	lastMarkCheck time.Time

	mu         sync.Mutex // guards lastStatus
	lastStatus Status     // as of the last iteration
}

func newTickClaimLoop(l *leaderTermState, p *tickPlanner) *tickClaimLoop {
	return &tickClaimLoop{
		leader:         l,
		planner:        p,
		wallClock:      newClockMonitor(l.options, l.log),
		jobsChanged:    make(chan struct{}, 1),
		configRequests: make(chan applyConfigRequest),
		done:           make(chan struct{}),
		committing:     make(chan struct{}, 1),
	}
}

// run is the main loop. It starts jobs as they become due, until ctx is done or an error occurs.
func (c *tickClaimLoop) run(ctx context.Context) error {
	defer c.close()
	c.loadJobsIntoPlanner()

	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-c.jobsChanged:
			c.loadJobsIntoPlanner()
		case request := <-c.configRequests:
			c.pendingConfigs = append(c.pendingConfigs, request)
		}

		wait, err := c.runOnce(ctx)
		if err != nil {
			return err
		}
		timer.Reset(wait)
	}
}

// close marks the loop as done, and fails the pending configuration requests with ErrNotLeading.
func (c *tickClaimLoop) close() {
	close(c.done)
	for _, request := range c.pendingConfigs {
		request.done <- ErrNotLeading
	}
}

// runOnce does all work that is due now, and returns how long to sleep before the next iteration.
func (c *tickClaimLoop) runOnce(ctx context.Context) (time.Duration, error) {
	now, clockJumped, err := c.wallClock.waitForTrustedTime(ctx)
	if ctx.Err() != nil {
		return 0, nil //nolint:nilerr // losing the leadership is not an error
	}
	if err != nil {
		return 0, err
	}
	if clockJumped {
		c.loadJobsIntoPlanner()
	}
	if err := c.rewindFutureHighWaterMarks(ctx, now); err != nil {
		return 0, err
	}

	// Start everything that is due.
	replan, err := c.claimDueTicks(ctx, now)
	if err != nil {
		return 0, err
	}
	c.prefetchUpcomingTicks(now)
	started, err := c.startDuePlannedRuns(ctx, now)
	if err != nil {
		return 0, err
	}
	// Retries come last, because a new run replaces a pending retry.
	retried, err := c.startDueRetries(ctx, now)
	if err != nil {
		return 0, err
	}

	if replan || started || retried {
		// More may be due. A new configuration must wait until everything up to now has been handled.
		return replanDelay, nil
	}
	if ctx.Err() == nil && c.applyPendingConfigs(ctx, now) {
		return 0, nil // look at the new jobs immediately
	}
	return c.nextSleepDuration(), nil
}

// claimDueTicks commits a claim for each scheduled time that is due. A claim asks the state machine to start a job. If
// any claim is rejected, the method returns early with replan set to true, and the caller should try again shortly.
func (c *tickClaimLoop) claimDueTicks(ctx context.Context, now time.Time) (replan bool, err error) {
	for ctx.Err() == nil {
		view := c.leader.state.View()
		hasLauncher := c.leader.launcherFor(view.Settings()) != nil
		claims := c.planner.planDueClaims(now, hasLauncher)
		if len(claims) == 0 {
			return false, nil
		}

		c.leader.markBackloggedClaims(view, claims)
		c.committing <- struct{}{}
		results, err := c.leader.state.Claim(ctx, claims)
		<-c.committing
		if err != nil {
			return false, fmt.Errorf("claim %d scheduled times: %w", len(claims), err)
		}
		if len(results) != len(claims) {
			return false, fmt.Errorf("claim %d scheduled times: %d answers", len(claims), len(results))
		}

		c.leader.recordLostStarts(view, claims, results)
		anyRejected := c.planner.applyClaimResults(c.leader.state.View(), claims, results, c.logBadSchedule)
		if anyRejected {
			return true, nil
		}
	}
	return false, nil
}

// waitForInFlightClaims blocks while the loop is committing claims to the Raft log. It returns when the commit succeeds
// or fails.
func (c *tickClaimLoop) waitForInFlightClaims() {
	c.committing <- struct{}{}
	<-c.committing
}

// prefetchUpcomingTicks asks the prefetcher to prepare for the jobs that are due within prefetchLeadTime. It does so at
// most once per second.
func (c *tickClaimLoop) prefetchUpcomingTicks(now time.Time) {
	nowUnix := now.Unix()
	if nowUnix == c.lastPrefetchSecond {
		return
	}
	c.lastPrefetchSecond = nowUnix
	horizonUnix := nowUnix + int64(prefetchLeadTime/time.Second)
	c.leader.prefetcher.upcoming.add(c.planner.takeTicksToPrefetch(nowUnix, horizonUnix))
}

// startDuePlannedRuns proposes runs for the planned starts that are due, and reports whether there were any. A
// planned start is a manual start that was requested for a later time.
func (c *tickClaimLoop) startDuePlannedRuns(ctx context.Context, now time.Time) (started bool, err error) {
	due, next := c.leader.state.View().DuePlannedStarts(now.UnixMilli(), maxClaimsPerPlan)
	c.nextPlannedMillis = next
	if len(due) == 0 {
		return false, nil
	}
	if err := c.leader.state.StartPlanned(ctx, due); err != nil {
		return false, fmt.Errorf("start %d planned runs: %w", len(due), err)
	}
	return true, nil
}

// startDueRetries starts the retries that are due by now, and reports whether there were any.
func (c *tickClaimLoop) startDueRetries(ctx context.Context, now time.Time) (retried bool, err error) {
	due, next := c.leader.state.View().DueRetries(now.UnixMilli(), maxClaimsPerPlan)
	c.nextRetryMillis = next
	if len(due) == 0 {
		return false, nil
	}
	if err := c.leader.state.Retry(ctx, due); err != nil {
		return false, fmt.Errorf("retry %d runs: %w", len(due), err)
	}
	return true, nil
}

// applyConfigRequest asks the scheduler's claim loop to activate a configuration. The loop sends the result on the done
// channel.
type applyConfigRequest struct {
	candidate PendingConfig
	done      chan error // capacity 1
}

// submitConfig passes a configuration to the loop, and waits for the result of activating it.
func (c *tickClaimLoop) submitConfig(ctx context.Context, candidate PendingConfig) error {
	request := applyConfigRequest{candidate: candidate, done: make(chan error, 1)}
	select {
	case c.configRequests <- request:
	case <-c.done:
		return ErrNotLeading
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-request.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// applyPendingConfigs activates the pending configurations, and reports whether there were any. The caller must first
// start or skip all runs that are due by the given time.
func (c *tickClaimLoop) applyPendingConfigs(ctx context.Context, now time.Time) (applied bool) {
	if len(c.pendingConfigs) == 0 {
		return false
	}
	for _, request := range c.pendingConfigs {
		request.done <- c.leader.state.ApplyConfig(ctx, request.candidate, now)
	}
	c.pendingConfigs = nil
	c.loadJobsIntoPlanner()
	return true
}

// nextSleepDuration returns the time until the next scheduled run, retry or planned start, but at most
// maxClaimLoopSleep. It also updates c.lastStatus.
func (c *tickClaimLoop) nextSleepDuration() time.Duration {
	wait := maxClaimLoopSleep
	now := c.wallClock.wall()
	tick, job, ok := c.planner.nextDueTick()
	if ok {
		wait = min(wait, time.Unix(tick, 0).Sub(now))
	}
	for _, millis := range [...]int64{c.nextRetryMillis, c.nextPlannedMillis} {
		if millis != 0 {
			wait = min(wait, time.UnixMilli(millis).Sub(now))
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastStatus = Status{Jobs: len(c.planner.jobs), NextTick: tick, NextJob: job}
	return max(wait, 0)
}

func (c *tickClaimLoop) fillStatus(status *Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	status.Jobs = c.lastStatus.Jobs
	status.NextTick = c.lastStatus.NextTick
	status.NextJob = c.lastStatus.NextJob
	status.PauseReason = c.wallClock.schedulingPausedReason()
}

// loadJobsIntoPlanner updates the planner from all active jobs in the replicated state.
func (c *tickClaimLoop) loadJobsIntoPlanner() {
	c.latestMark = c.planner.syncJobsFromView(c.leader.state.View(), c.logBadSchedule)
}

// logBadSchedule logs that an active job's schedule can't be compiled. Configurations are validated before they are
// activated, so this happens only if another version of Saltpeter accepted a schedule that this one rejects.
func (c *tickClaimLoop) logBadSchedule(job string, err error) {
	c.leader.log.Error("compile schedule", "job", job, "err", err)
}

// rewindFutureHighWaterMarks moves high-water marks that lie in the future back to the present. A job's high-water mark
// is the last scheduled time that was handled. A leader with a fast clock can set it too far ahead, which keeps the job
// from running.
//
// The marks are moved only if this node's clock can be trusted.
func (c *tickClaimLoop) rewindFutureHighWaterMarks(ctx context.Context, now time.Time) error {
	markIsInFuture := time.Unix(c.latestMark, 0).After(now.Add(maxHighWaterMarkLead))
	if !markIsInFuture {
		c.lastMarkCheck = time.Time{}
		return nil
	}

	// Either the marks or this node's clock must be wrong. Check the clock, at most once per clockSettleDelay.
	firstCheck := c.lastMarkCheck.IsZero()
	if !firstCheck && time.Since(c.lastMarkCheck) < clockSettleDelay {
		return nil
	}
	c.lastMarkCheck = time.Now()
	offset, isSingleNode, err := c.wallClock.offsetFromMajorityClock(ctx)
	switch {
	case err != nil:
		c.leader.log.Error("high-water marks are in the future, and no majority agrees on the time", "err", err)
		return nil
	case isSingleNode && firstCheck:
		// There is no other node to compare with. Allow time for this node's clock to be corrected.
		return nil
	case !isSingleNode && offset.Abs() > maxLeaderSkew:
		// This node's clock is too far off, and the node will not be the leader for long.
		return nil
	}

	c.leader.log.Warn("high-water marks are in the future, resetting them", "latest", c.latestMark, "now", now.Unix())
	if err := c.leader.state.RewindSchedules(ctx, now.Unix()); err != nil {
		return fmt.Errorf("reset high-water marks: %w", err)
	}
	c.loadJobsIntoPlanner()
	return nil
}
