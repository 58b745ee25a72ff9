package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// A launch goes to its standby wrappers in parts, as the launchQueue has places for them.

// standbyRequestTimeout is how long the leader waits for a standby wrapper to respond to a launch. The wrapper responds
// by asking for permission to run the command. If no request arrives in time, the launcher starts another wrapper.
//
// The timeout doesn't include the leader's reply, which can be slow under load.
const standbyRequestTimeout = time.Second

// standbyRenewalInterval is how often the wrappers of queued machines are renewed. Otherwise they would exit as idle,
// and Salt would start a wrapper for each queued command.
const standbyRenewalInterval = time.Minute

// sendInTurns sends a launch, which may be nil, to its machines' standby wrappers. It passes the machines that don't
// respond to onMissed, possibly from several goroutines, and returns after the last of them.
func (p *launchPublisher) sendInTurns(ctx context.Context, launch *saltpeter.Launch, onMissed func(*saltpeter.Launch)) {
	leader := p.controller.leader
	queue := leader.queue
	waiting := leader.silence.markQueued(launch)
	if waiting == nil {
		return
	}
	// If the job's last run ended in the queue, begin with the machines that it left out.
	if i := slices.Index(waiting.Machines, queue.swapResumePoint(launch.Job, "")); i > 0 {
		waiting = joinLaunches(sliceLaunch(waiting, i, len(waiting.Targets)), sliceLaunch(waiting, 0, i))
	}

	var wg sync.WaitGroup
	defer wg.Wait()
	ticket := leader.newTicket(launch.Run, len(waiting.Targets))
	queue.update(func() { queue.addLocked(ticket) })
	defer queue.leave(ticket)

	waitCtx := ctx
	deadline, lateReason := leader.state.View().StartBy(launch.Run)
	if deadline != 0 {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, time.UnixMilli(deadline).Sub(leader.options.Wall()))
		defer cancel()
	}
	var renewedAt time.Time
	for len(waiting.Targets) > 0 {
		places := queue.awaitPlaces(waitCtx, ticket)
		if places == 0 {
			leader.silence.markDequeued(waiting, leader.clock.now()-ticket.since)
			queue.swapResumePoint(launch.Job, waiting.Machines[0])
			if ctx.Err() == nil {
				p.endAsTooLate(waiting, lateReason)
			}
			return
		}
		part := sliceLaunch(waiting, 0, places)
		waiting = sliceLaunch(waiting, places, len(waiting.Targets))
		leader.silence.markDequeued(part, leader.clock.now()-ticket.since)
		wg.Go(func() { p.sendPart(ctx, part, onMissed) })

		if queued := waiting.Machines; len(queued) > 0 && time.Since(renewedAt) >= standbyRenewalInterval {
			renewedAt = time.Now()
			_, wrapperPath := leader.standbyLauncherFor(leader.state.View().Settings(), p.job)
			wg.Go(func() { leader.options.Waiters.Renew(ctx, wrapperPath, queued) })
		}
	}
}

// endAsTooLate ends the targets whose turn did not come within the job's start_within.
func (p *launchPublisher) endAsTooLate(part *saltpeter.Launch, reason string) {
	ends := make([]saltpeter.TargetEnd, len(part.Targets))
	for i, target := range part.Targets {
		ends[i] = saltpeter.TargetEnd{
			Target: target, From: saltpeter.Launched, State: saltpeter.NotStarted, Text: reason,
		}
	}
	p.controller.ends.add(ends)
	p.controller.leader.queue.recordLostStart(part.Job)
}

// sendPart sends the launch to machines that have just got their places.
func (p *launchPublisher) sendPart(ctx context.Context, part *saltpeter.Launch, onMissed func(*saltpeter.Launch)) {
	leader := p.controller.leader
	places := len(part.Targets)
	// While they queued, machines may have been killed, or have got another wrapper.
	part, lostStandby := p.splitByStandby(ctx, p.keepTargetsAwaitingWrapper(part))
	onMissed(lostStandby)
	if part == nil {
		leader.queue.assignPlaces(places, p.launch.Run, nil)
		return
	}
	leader.queue.assignPlaces(places, part.Run, part.Targets)
	defer leader.queue.freePlaces(part.Run, part.Targets)

	delivered, undelivered := splitLaunch(part, p.handToStandbyWrappers(ctx, part))
	if undelivered != nil {
		leader.queue.freePlaces(part.Run, undelivered.Targets)
		onMissed(undelivered)
	}
	if delivered != nil && sleep.For(ctx, standbyRequestTimeout) {
		onMissed(p.keepTargetsAwaitingWrapper(delivered))
	}
}

func sliceLaunch(launch *saltpeter.Launch, from, to int) *saltpeter.Launch {
	part := *launch
	part.Machines = launch.Machines[from:to]
	part.Targets = launch.Targets[from:to]
	return &part
}

// joinLaunches combines parts of one launch.
func joinLaunches(parts ...*saltpeter.Launch) *saltpeter.Launch {
	joined := *parts[0]
	joined.Machines, joined.Targets = nil, nil
	for _, part := range parts {
		joined.Machines = append(joined.Machines, part.Machines...)
		joined.Targets = append(joined.Targets, part.Targets...)
	}
	return &joined
}
