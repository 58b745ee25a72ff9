package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// launchPublisher delivers one launch (a request to start wrappers) to its machines. It stops when all machines were
// reached, when no target is waiting for a wrapper, or when the time allowed for starting has passed.
type launchPublisher struct {
	controller *runController
	launch     *saltpeter.Launch
	job        *saltpeter.Job
	batch      *watchedLaunchBatch
	cancel     context.CancelFunc // nil until start is called
	done       chan struct{}
}

func (p *launchPublisher) start(ctx context.Context) {
	ctx, p.cancel = context.WithCancel(ctx)
	p.done = make(chan struct{})
	go func() {
		defer close(p.done)
		p.deliverToMachines(ctx)
	}()
}

// stop cancels publishing and waits for the goroutine to exit. It is safe to call on a nil or unstarted publisher.
func (p *launchPublisher) stop() {
	if p == nil || p.cancel == nil {
		return
	}
	p.cancel()
	<-p.done
}

// waitForMachineCapacity blocks until one of the batch's machines can accept another launch. It gives up after half of
// the time allowed for starting (the start window).
//
// There is no wait if the launcher combines launches ([BatchLauncher]) or starts the wrappers itself within
// milliseconds ([Launcher.Certain]).
func (p *launchPublisher) waitForMachineCapacity(ctx context.Context) {
	leader := p.controller.leader
	start := leader.clock.now()
	for ctx.Err() == nil {
		settings := leader.state.View().Settings()
		now := leader.clock.now()
		launcher := leader.launcherFor(settings)
		if batcher, ok := launcher.(BatchLauncher); ok && batcher.Gathers() {
			return
		}
		if launcher == nil || launcher.Certain() || now >= p.batch.startedAt+settings.StartWindow/2 {
			return
		}
		if leader.silence.tryReserveMachineCapacity(p.batch, now, settings.SilenceToPing) {
			return
		}
		sleep.For(ctx, min(max((now-start)/8, 50*time.Millisecond), time.Second))
	}
}

// republishDelayFactors is the backoff for resending a launch when a wrapper does not connect. Each delay is a multiple
// of the silence_to_ping setting. The backoff is unused if the launcher guarantees delivery.
var republishDelayFactors = [...]time.Duration{1, 2, 4}

// publishWithRetry asks the launcher to start wrappers on the given subset of the launch's machines. It repeats the
// request for machines whose wrapper does not connect.
func (p *launchPublisher) publishWithRetry(ctx context.Context, part *saltpeter.Launch) {
	p.waitForMachineCapacity(ctx)
	leader := p.controller.leader
	repeated := 0
	for attempt := 1; ctx.Err() == nil; attempt++ {
		settings := leader.state.View().Settings()
		now := leader.clock.now()
		launch := p.keepTargetsAwaitingWrapper(part)
		if launch == nil || now >= p.batch.startedAt+settings.StartWindow {
			return
		}
		if repeated > 0 {
			launch = p.withoutBusyMachines(launch)
		}
		certain, err := p.publishOnce(ctx, settings, launch)
		if ctx.Err() != nil {
			return
		}
		if leader.silence.recordPublishAttempt(p.batch, part, leader.clock.now(), err) {
			// Machines that were reached only now get as many repeats as the others.
			repeated = 0
		}
		_, partial := errors.AsType[saltpeter.UnreachedError](err)
		reachedAny := err == nil || partial
		isLast := certain || repeated == len(republishDelayFactors)
		switch {
		case reachedAny && !isLast:
			sleep.For(ctx, republishDelayFactors[repeated]*settings.SilenceToPing)
			repeated++
			// Check for launch errors again, because a busy machine responds late.
			leader.fetchLaunchErrors(ctx, func() []*watchedTarget { return p.batch.targets })
		case err == nil:
			return
		default:
			leader.log.Log(ctx, failureLogLevel(attempt), "failed to publish launch",
				"run", launch.RunID, "launch", launch.ID.String(), "err", err)
			// Try the standby wrappers again. More of them may qualify if it is now known that the machines can't
			// confirm their own grains or pillar.
			p.sendToStandbyWrappers(ctx, launch)
			sleep.For(ctx, retryDelay(attempt, launch.Run))
		}
	}
}

// publishOnce makes one attempt to send a launch to its machines, and reports whether the launcher guarantees delivery.
// The attempt times out after a third of Settings.StartWindow, which leaves time for another.
func (p *launchPublisher) publishOnce(
	ctx context.Context, settings *saltpeter.Settings, launch *saltpeter.Launch,
) (certain bool, err error) {
	leader := p.controller.leader
	launcher := leader.launcherFor(settings)
	switch {
	case launcher == nil:
		return false, errNoLauncher
	case len(launch.Machines) == 0:
		return launcher.Certain(), nil
	}
	timeout := settings.StartWindow / 3
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = launcher.Publish(callCtx, launch, p.job, settings.StartWindow)
	if unstarted, ok := errors.AsType[*saltpeter.UnstartedError](err); ok {
		leader.silence.recordLaunchFailures(launch.ID, saltpeter.NotStarted, unstarted.Why, leader.clock.now())
		err = unstarted.Rest
	}
	if unknown, ok := errors.AsType[UnknownMachinesError](err); ok {
		leader.silence.recordLaunchFailures(launch.ID, saltpeter.Unreachable, unknown.Unknown(), leader.clock.now())
		err = nil
	}
	if errors.Is(err, context.DeadlineExceeded) && callCtx.Err() != nil {
		err = fmt.Errorf("no answer within %s", timeout.Round(time.Millisecond))
	}
	return launcher.Certain(), err
}

// keepTargetsAwaitingWrapper returns a copy of a launch with only the targets that are still waiting for their wrapper
// to make contact. The copy has the same launch ID. It is nil if there are no such targets.
func (p *launchPublisher) keepTargetsAwaitingWrapper(launch *saltpeter.Launch) *saltpeter.Launch {
	view := p.controller.leader.state.View()
	reported := p.controller.leader.silence.targetsWithWrapperContact(p.batch)
	remaining := filterLaunch(launch, func(target uint32) bool {
		t, ok := view.Target(saltpeter.TargetRef{Run: p.launch.Run, Target: target})
		return ok && !reported[target] && t.State == saltpeter.Launched
	})
	if len(remaining.Targets) == 0 {
		return nil
	}
	return remaining
}

// withoutBusyMachines returns a copy of a launch without the busy machines. A busy machine has received the launch, but
// is still working through earlier launches. Resending could start a second wrapper and slow the machine down further.
func (p *launchPublisher) withoutBusyMachines(launch *saltpeter.Launch) *saltpeter.Launch {
	busy := p.controller.leader.silence.targetsOnBusyMachines(p.batch, p.controller.leader.clock.now())
	remaining := filterLaunch(launch, func(target uint32) bool { return !busy[target] })
	// AllMatched lets the launcher send to the job's whole target expression, which would include the busy machines.
	remaining.AllMatched = remaining.AllMatched && len(remaining.Targets) == len(launch.Targets)
	return remaining
}

// filterLaunch returns a copy of launch that contains only the targets for which keep returns true.
func filterLaunch(launch *saltpeter.Launch, keep func(target uint32) bool) *saltpeter.Launch {
	part := *launch
	part.Machines, part.Targets = nil, nil
	for i, target := range launch.Targets {
		if keep(target) {
			part.Machines = append(part.Machines, launch.Machines[i])
			part.Targets = append(part.Targets, target)
		}
	}
	return &part
}
