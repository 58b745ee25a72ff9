package scheduler

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A launch goes out in parts, as a launchQueue has places for them. This file sends it to standby wrappers, and
// salt_turns.go to the other machines.

// standbyRequestTimeout is how long the leader waits for a standby wrapper to respond to a launch. The wrapper responds
// by asking for permission to run the command. If no request arrives in time, the launcher starts another wrapper.
//
// The timeout doesn't include the leader's reply, which can be slow under load.
const standbyRequestTimeout = time.Second

// standbyRenewalInterval is how often the wrappers of queued machines are renewed. Otherwise they would exit as idle,
// and Salt would start a wrapper for each queued command.
const standbyRenewalInterval = time.Minute

// takeTurns queues a launch, and calls onTurn for each part that gets places. It returns the machines whose turn has
// not come before ctx or the job's start_within ended.
func (p *launchPublisher) takeTurns(
	ctx context.Context, queue *launchQueue, waiting *model.Launch, onTurn func(part, rest *model.Launch),
) *model.Launch {
	leader := p.controller.leader
	// If the job's last run ended in the queue, begin with the machines that it left out.
	if i := slices.Index(waiting.Machines, queue.swapResumePoint(waiting.Job, "")); i > 0 {
		waiting = joinLaunches(sliceLaunch(waiting, i, len(waiting.Targets)), sliceLaunch(waiting, 0, i))
	}

	ticket := leader.newTicket(waiting.Run, len(waiting.Targets))
	queue.update(func() { queue.addLocked(ticket) })
	defer queue.leave(ticket)

	waitCtx := ctx
	deadline, lateReason := leader.state.View().StartDeadline(waiting.Run)
	if deadline != 0 {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, time.UnixMilli(deadline).Sub(leader.options.WallClock()))
		defer cancel()
	}
	for len(waiting.Targets) > 0 {
		places := queue.awaitPlaces(waitCtx, ticket)
		if places == 0 {
			queue.swapResumePoint(waiting.Job, waiting.Machines[0])
			if late := p.keepTargetsAwaitingWrapper(waiting); late != nil && ctx.Err() == nil {
				p.endAsTooLate(late, lateReason)
			}
			break
		}
		part := sliceLaunch(waiting, 0, places)
		waiting = sliceLaunch(waiting, places, len(waiting.Targets))
		onTurn(part, waiting)
	}
	return waiting
}

// queueForStandbys queues a launch, which may be nil, for its machines' standby wrappers. A goroutine in wg sends it.
func (p *launchPublisher) queueForStandbys(ctx context.Context, wg *sync.WaitGroup, launch *model.Launch) {
	leader := p.controller.leader
	launch = p.moveTargets(launch, awaitsStandbyTurn,
		func(t *watchedTarget) bool { return t.wait != awaitsStandbyTurn })
	if launch == nil {
		return
	}

	var renewedAt time.Time
	onTurn := func(part, rest *model.Launch) {
		p.endWait(part, awaitsStandbyTurn)
		wg.Go(func() { p.sendPart(ctx, part) })
		if len(rest.Machines) > 0 && time.Since(renewedAt) >= standbyRenewalInterval {
			renewedAt = time.Now()
			_, wrapperPath := leader.standbyLauncherFor(leader.state.View().Settings(), p.job)
			wg.Go(func() { leader.options.Standbys.Renew(ctx, wrapperPath, rest.Machines) })
		}
	}
	p.standbyTickets.Add(1)
	wg.Go(func() {
		defer p.standbyTickets.Add(-1)
		p.endWait(p.takeTurns(ctx, leader.queue, launch, onTurn), awaitsStandbyTurn)
	})
}

// endAsTooLate ends the targets whose turn did not come within the job's start_within.
func (p *launchPublisher) endAsTooLate(part *model.Launch, reason string) {
	ends := make([]model.TargetEnd, len(part.Targets))
	for i, target := range part.Targets {
		ends[i] = model.TargetEnd{
			Target: target, From: model.Launched, State: model.NotStarted, Text: reason,
		}
	}
	p.controller.ends.add(ends)
	p.controller.leader.queue.recordLostStart(part.Job)
}

// sendPart sends the launch to machines that have just got their places. Those that don't respond go to Salt.
func (p *launchPublisher) sendPart(ctx context.Context, part *model.Launch) {
	leader := p.controller.leader
	places := len(part.Targets)
	// While they queued, machines may have been killed, or have got another wrapper.
	part, lostStandby := p.splitByStandby(ctx, p.keepTargetsAwaitingWrapper(part))
	p.holdForSalt(lostStandby)
	if part == nil {
		leader.queue.assignPlaces(places, p.launch.Run, nil)
		return
	}
	leader.queue.assignPlaces(places, part.Run, part.Targets)
	defer leader.queue.freePlaces(part.Run, part.Targets)

	delivered, undelivered := splitLaunch(part, p.handToStandbyWrappers(ctx, part))
	if undelivered != nil {
		leader.queue.freePlaces(part.Run, undelivered.Targets)
		p.holdForSalt(undelivered)
	}
	if delivered != nil && sleep.For(ctx, standbyRequestTimeout) {
		p.holdForSalt(p.keepTargetsAwaitingWrapper(delivered))
	}
}

func emptyPartOf(launch *model.Launch) *model.Launch {
	part := *launch
	part.Machines, part.Targets = nil, nil
	return &part
}

func sliceLaunch(launch *model.Launch, from, to int) *model.Launch {
	part := *launch
	part.Machines = launch.Machines[from:to]
	part.Targets = launch.Targets[from:to]
	return &part
}

// joinLaunches combines parts of one launch.
func joinLaunches(parts ...*model.Launch) *model.Launch {
	joined := emptyPartOf(parts[0])
	for _, part := range parts {
		joined.Machines = append(joined.Machines, part.Machines...)
		joined.Targets = append(joined.Targets, part.Targets...)
	}
	return joined
}
