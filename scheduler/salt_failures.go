package scheduler

import (
	"cmp"
	"context"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// This file handles a failing master while a launch takes turns. A failed publish says something only about its own
// machines, because the others may have another master. So no machine fails without an attempt of its own.

const (
	// congestionMemory is how long the nodes count as the limit of Salt's window, after they have made it shrink.
	congestionMemory = 5 * time.Second
	// startWindowsUntilBacklog limits how many runs can pile up behind a slow master.
	startWindowsUntilBacklog = 3
)

// recordPublishOutcome tracks since when the job's large launches have reached no machine. They share their turns, so
// a later launch may have had no attempt yet.
func (p *launchPublisher) recordPublishOutcome(reachedAny bool) {
	leader := p.controller.leader
	if reachedAny {
		leader.saltFailingSince.Delete(p.launch.Job)
	} else if p.takesTurns() {
		leader.saltFailingSince.LoadOrStore(p.launch.Job, leader.clock.now())
	}
}

// isSaltQueueOverloaded reports whether a job's wait in Salt's queue means too much work. It doesn't if the job only
// waits for the masters, as its connected machines must keep running. The caller must hold the queue's lock.
func (l *leaderTermState) isSaltQueueOverloaded(job string, wait time.Duration) bool {
	_, isFailing := l.saltFailingSince.Load(job)
	areNodesBusy := l.saltQueue.shrunkAt != 0 && l.clock.now()-l.saltQueue.shrunkAt < congestionMemory
	return (areNodesBusy && !isFailing) || wait >= startWindowsUntilBacklog*l.state.View().Settings().StartWindow
}

// awaitRetryTurn paces a part that has reached no machine. Otherwise all parts would go out together after an outage.
// Like the wait for the first turn, this one doesn't count toward the start window.
func (p *launchPublisher) awaitRetryTurn(ctx context.Context, part *model.Launch) {
	q := p.controller.leader.saltQueue
	q.update(func() { q.size = min(q.size, firstWindowSize) })
	p.moveTargets(part, awaitsSaltTurn, func(t *watchedTarget) bool { return t.wait == notWaiting && t.isUnreached() })
	p.takeTurns(ctx, q, part, func(turn, _ *model.Launch) {
		needed := cmp.Or(p.keepTargetsAwaitingWrapper(turn), emptyPartOf(turn))
		q.beginPublish(len(turn.Targets), len(needed.Targets))()
	})
	p.endWait(part, awaitsSaltTurn)
}

// watchForSaltOutage ends the launch's wait for turns once its job has reached no machine for a whole start window. It
// runs until ctx is done.
func (p *launchPublisher) watchForSaltOutage(ctx context.Context) {
	leader := p.controller.leader
	for failedFor := time.Duration(0); sleep.For(ctx, leader.state.View().Settings().StartWindow-failedFor); {
		failedFor = 0
		if since, isFailing := leader.saltFailingSince.Load(p.launch.Job); isFailing {
			failedFor = leader.clock.now() - since.(time.Duration)
		}
		if failedFor >= leader.state.View().Settings().StartWindow {
			failedFor = 0
			p.running.Go(func() { p.makeLastAttempt(ctx) })
		}
	}
}

// makeLastAttempt publishes to all unreached machines at once, and ends those that it doesn't reach either.
func (p *launchPublisher) makeLastAttempt(ctx context.Context) {
	leader := p.controller.leader
	part := p.moveTargets(p.keepTargetsAwaitingWrapper(p.launch), notWaiting, func(t *watchedTarget) bool {
		needsSalt := t.isUnreached() && t.wait != awaitsStandbyTurn
		t.isPublished = t.isPublished || needsSalt
		return needsSalt
	})
	if part == nil {
		return
	}
	part.AllMatched = false

	settings := leader.state.View().Settings()
	_, err := p.publishOnce(ctx, settings, part)
	if ctx.Err() != nil {
		return
	}
	p.recordPublishOutcome(leader.silence.recordPublishAttempt(p.batch, part, leader.clock.now(), err))

	withStandby, rest := p.splitByStandby(ctx, part)
	p.queueForStandbys(ctx, &p.running, withStandby)
	if rest != nil {
		reasons := leader.silence.publishFailures(rest)
		leader.silence.recordLaunchFailures(part.ID, model.NotStarted, reasons, leader.clock.now())
	}
	if sleep.For(ctx, settings.SilenceToPing) {
		p.publishWithRetry(ctx, part, func() {})
	}
}

// publishFailures returns the machines of a launch that the last attempt has failed to reach, with the reasons.
func (t *silenceTracker) publishFailures(launch *model.Launch) map[string]string {
	reasons := make(map[string]string)
	t.eachTarget(launch, func(target *watchedTarget) {
		if target.isUnreached() && target.publishFailure != "" {
			reasons[target.machine.name] = target.describePublishFailure()
		}
	})
	return reasons
}
