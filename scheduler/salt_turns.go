package scheduler

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Each wrapper that Salt starts costs the nodes a handshake, and competes with the wrappers that are reconnecting. So
// the machines of a large launch that lack a standby wrapper come last, and take turns in a window of their own. A
// machine leaves that queue as soon as it has a usable standby wrapper (see sendLaunchesToNewStandbys).

const (
	// saltTurnTime is how long a machine keeps its place after the publish. So the window's size is the number of new
	// wrappers in a second.
	saltTurnTime      = time.Second
	minSaltWindowSize = 16
	// maxPublishWait is how long a publish keeps its places without the master's answer.
	maxPublishWait = 6 * time.Second
	// fallbackInterval is the shortest time between two rounds of publishes for one launch.
	fallbackInterval = 250 * time.Millisecond
	// maxSaltDelay is how long the run's connected machines go first. By then, the wrappers of a frozen node have left.
	maxSaltDelay = 20 * time.Second
)

// holdForSalt leaves a part of the launch, which may be nil, to the launcher.
func (p *launchPublisher) holdForSalt(part *model.Launch) {
	needsWrapper := func(t *watchedTarget) bool { return t.wait == notWaiting && !t.wrapperSeen && !t.isPublished }
	if part = p.moveTargets(part, awaitsSaltTurn, needsWrapper); part != nil {
		p.requestConfirmations(part)
		p.held.add([]*model.Launch{part})
	}
}

// takesTurns reports whether the launch is too large to go to the launcher at once.
func (p *launchPublisher) takesTurns() bool {
	leader := p.controller.leader
	launcher := leader.launcherFor(leader.state.View().Settings())
	return len(p.launch.Targets) > maxThrottledBatchSize && launcher != nil && !launcher.IsPublishReliable()
}

// hasTimeToWait reports whether less than half of the time for the job's start_within has passed.
func (p *launchPublisher) hasTimeToWait() bool {
	leader := p.controller.leader
	deadline, _ := leader.state.View().StartDeadline(p.launch.Run)
	return deadline == 0 ||
		time.UnixMilli(deadline).Sub(leader.options.WallClock()) > leader.clock.now()-p.batch.startedAt
}

// publishHeldMachines starts wrappers on the machines from holdForSalt, until ctx is done.
func (p *launchPublisher) publishHeldMachines(ctx context.Context) {
	leader := p.controller.leader
	startWatching := sync.OnceFunc(func() { p.running.Go(func() { p.watchForSaltOutage(ctx) }) })
	p.held.consume(ctx, func(parts []*model.Launch) {
		if len(parts) == 0 {
			return
		}
		takesTurns := p.takesTurns()
		if takesTurns {
			p.awaitConnectedMachines(ctx)
		}

		switch due := p.keepDueForSalt(joinLaunches(slices.Concat(parts, p.held.drain())...)); {
		case due == nil:
		case takesTurns:
			startWatching()
			leader.restartIdleSaltWindow()
			tooLate := p.takeTurns(ctx, leader.saltQueue, due, func(part, _ *model.Launch) {
				p.running.Go(func() { p.useSaltTurn(ctx, part) })
			})
			p.endWait(tooLate, awaitsSaltTurn)
		default:
			p.running.Go(func() { p.publishWithRetry(ctx, p.releaseToSalt(due), func() {}) })
		}
		sleep.For(ctx, fallbackInterval)
	})
}

// awaitConnectedMachines lets the run's standby wrappers go first, for a limited time. Under a new leader, that
// includes those that are still reconnecting.
func (p *launchPublisher) awaitConnectedMachines(ctx context.Context) {
	leader := p.controller.leader
	launcher, _ := leader.standbyLauncherFor(leader.state.View().Settings(), p.job)
	mayReconnect := func() bool { return launcher != nil && leader.clock.now() < standbyReportTime }
	for (p.standbyTickets.Load() > 0 || mayReconnect()) && p.hasTimeToWait() {
		waited := leader.clock.now() - p.batch.startedAt
		if waited >= maxSaltDelay || !sleep.For(ctx, clamp(waited/8, time.Millisecond, fallbackInterval)) {
			return
		}
	}
}

// keepDueForSalt returns the machines that still await Salt, or nil. It keeps holding those that are about to have a
// usable standby wrapper.
func (p *launchPublisher) keepDueForSalt(part *model.Launch) *model.Launch {
	part = p.moveTargets(part, awaitsSaltTurn, func(t *watchedTarget) bool { return t.wait == awaitsSaltTurn })
	if part == nil {
		return nil
	}
	if p.hasTimeToWait() && (p.isTakenOver || p.takesTurns()) {
		prefetcher := p.controller.leader.prefetcher
		expected := prefetcher.targetsBeingConfirmed(p.job, part)
		if p.takesTurns() {
			expected = append(expected, prefetcher.targetsWithComingStandby(p.job, part)...)
		}
		part = p.holdAgain(part, expected)
	}
	return p.keepTargetsAwaitingWrapper(part)
}

// holdAgain leaves some targets of a part for the next round, and returns the others.
func (p *launchPublisher) holdAgain(part *model.Launch, targets []uint32) *model.Launch {
	isHeld := isOneOfTargets(targets)
	if len(targets) > 0 {
		p.held.add([]*model.Launch{filterLaunch(part, isHeld)})
	}
	return filterLaunch(part, func(target uint32) bool { return !isHeld(target) })
}

// useSaltTurn starts wrappers on machines that have just got their places. A machine with several launches gets one
// standby wrapper for all of them.
func (p *launchPublisher) useSaltTurn(ctx context.Context, part *model.Launch) {
	leader := p.controller.leader
	places := len(part.Targets)
	var started []string
	launcher, wrapperPath := leader.standbyLauncherFor(leader.state.View().Settings(), p.job)
	if part = p.keepDueForSalt(part); part != nil && launcher != nil && p.hasTimeToWait() {
		started = slices.DeleteFunc(leader.silence.machinesWithSeveralLaunches(part), func(machine string) bool {
			return !leader.prefetcher.allowStandbyStartAttempt(machine, wrapperPath)
		})
		part = p.keepDueForSalt(part)
	}
	part = p.releaseToSalt(part)

	onPublished := leader.saltQueue.beginPublish(places, len(started)+len(part.Targets))
	leader.prefetcher.startStandbys(ctx, launcher, p.job, started, 0)
	p.publishWithRetry(ctx, part, onPublished)
}

// releaseToSalt ends the wait of the targets, and returns those that no other goroutine has taken. part may be nil.
func (p *launchPublisher) releaseToSalt(part *model.Launch) *model.Launch {
	released := p.moveTargets(part, notWaiting, func(t *watchedTarget) bool {
		t.isPublished = t.isPublished || t.wait == awaitsSaltTurn
		return t.wait == awaitsSaltTurn
	})
	return cmp.Or(released, emptyPartOf(p.launch))
}

// machinesWithSeveralLaunches returns the machines of a part on which another launch awaits a wrapper too. It
// returns each target's machine only once, so that a standby wrapper that is of no use doesn't hold it forever.
func (t *silenceTracker) machinesWithSeveralLaunches(part *model.Launch) (machines []string) {
	t.eachTarget(part, func(target *watchedTarget) {
		awaitsWrapper := func(other *watchedTarget) bool {
			return other != target && !other.wrapperSeen && !other.batch.wrapperless
		}
		if !target.hasTriedStandby && slices.ContainsFunc(target.machine.targets, awaitsWrapper) {
			for _, each := range target.machine.targets {
				each.hasTriedStandby = true
			}
			machines = append(machines, target.machine.name)
		}
	})
	return machines
}

// restartIdleSaltWindow forgets the size of an unused window. Machines that are off let it grow without any load.
func (l *leaderTermState) restartIdleSaltWindow() {
	q := l.saltQueue
	q.update(func() {
		switch {
		case q.used > 0:
		case l.haveHandshakesQueued(saltTurnTime):
			q.size = minSaltWindowSize
		default:
			q.size = firstWindowSize
		}
	})
}

// beginPublish keeps some of a turn's places until saltTurnTime after done is called, and frees the others.
func (q *launchQueue) beginPublish(places, kept int) (done func()) {
	q.update(func() {
		q.used -= places - kept
		q.answering++
	})
	done = sync.OnceFunc(func() {
		q.update(func() {
			q.answering--
			q.hasAnswered = true
		})
		time.AfterFunc(saltTurnTime, func() { q.update(func() { q.used -= kept }) })
	})
	time.AfterFunc(maxPublishWait, done)
	return done
}

// HandshakesQueued notifies the scheduler that connections have just had to wait on some node's gateway.
func (s *Scheduler) HandshakesQueued() {
	if l := s.current.Load(); l != nil {
		l.handshakesQueuedAt.Store(int64(l.clock.now()))
	}
}

// haveHandshakesQueued reports whether connections have had to wait within the given time.
func (l *leaderTermState) haveHandshakesQueued(within time.Duration) bool {
	at := time.Duration(l.handshakesQueuedAt.Load())
	return at != 0 && l.clock.now()-at < within
}

// areNewWrappersWaiting reports whether wrappers arrive faster than they can connect, or get their grants.
func (l *leaderTermState) areNewWrappersWaiting() bool {
	l.queue.mu.Lock()
	defer l.queue.mu.Unlock()
	return l.queue.heldRequests > min(l.queue.size, maxHeldRequests/2) || l.haveHandshakesQueued(fallbackInterval)
}
