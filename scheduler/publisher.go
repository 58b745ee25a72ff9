package scheduler

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// publisher delivers one launch to its machines. It stops when the launch has reached all machines, the start window
// has ended, or no target is waiting for a wrapper.
type publisher struct {
	driver *runDriver
	launch *saltpeter.Launch
	job    *saltpeter.Job
	batch  *watchedBatch
	cancel context.CancelFunc // nil until start is called
	done   chan struct{}
}

func (p *publisher) start(ctx context.Context) {
	ctx, p.cancel = context.WithCancel(ctx)
	p.done = make(chan struct{})
	go func() {
		defer close(p.done)
		p.deliver(ctx)
	}()
}

// stop cancels publishing and waits for the goroutine to exit. It is safe to call on a nil or unstarted publisher.
func (p *publisher) stop() {
	if p == nil || p.cancel == nil {
		return
	}
	p.cancel()
	<-p.done
}

// waitForMachineCapacity blocks until one of the batch's machines can accept another launch, but for at most half of
// the start window. It returns at once for a launcher that combines launches (see [BatchLauncher]). It also does for a
// launcher that starts the wrappers itself within milliseconds (see [Launcher.Certain]).
func (p *publisher) waitForMachineCapacity(ctx context.Context) {
	leader := p.driver.leader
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
		if leader.silence.tryAdmitBatch(p.batch, now, settings.SilenceToPing) {
			return
		}
		sleep.For(ctx, min(max((now-start)/8, 50*time.Millisecond), time.Second))
	}
}

// republishDelayFactors lists the delays before a launch is sent again to machines whose wrapper has made no contact.
// They are multiples of silence_to_ping, and apply only if the launcher can't guarantee delivery.
var republishDelayFactors = [...]time.Duration{1, 2, 4}

// publishWithRetry publishes the given part of the launch through the launcher, and publishes it again to machines
// whose wrapper makes no contact.
func (p *publisher) publishWithRetry(ctx context.Context, part *saltpeter.Launch) {
	p.waitForMachineCapacity(ctx)
	leader := p.driver.leader
	repeated := 0
	for attempt := 1; ctx.Err() == nil; attempt++ {
		settings := leader.state.View().Settings()
		now := leader.clock.now()
		launch := p.narrowToUnreportedTargets(part)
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
		if leader.silence.recordPublish(p.batch, part, leader.clock.now(), err) {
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
			p.dispatchToStandby(ctx, launch)
			sleep.For(ctx, retryDelay(attempt, launch.Run))
		}
	}
}

// publishOnce makes one attempt to publish launch, and reports whether the launcher is certain of delivery. The timeout
// is a third of the start window, so that a hanging attempt leaves time for another.
func (p *publisher) publishOnce(
	ctx context.Context, settings *saltpeter.Settings, launch *saltpeter.Launch,
) (certain bool, err error) {
	leader := p.driver.leader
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

// narrowToUnreportedTargets returns a copy of a launch with only the targets that are still waiting for their wrapper
// to make contact. The copy has the same launch ID. It is nil if there are no such targets.
func (p *publisher) narrowToUnreportedTargets(launch *saltpeter.Launch) *saltpeter.Launch {
	view := p.driver.leader.state.View()
	reported := p.driver.leader.silence.reportedTargets(p.batch)
	remaining := filterLaunch(launch, func(target uint32) bool {
		t, ok := view.Target(saltpeter.TargetRef{Run: p.launch.Run, Target: target})
		return ok && !reported[target] && t.State == saltpeter.Launched
	})
	if len(remaining.Targets) == 0 {
		return nil
	}
	return remaining
}

// withoutBusyMachines returns a copy of a launch without the machines that have received it but are still working
// through earlier launches. A repeat could start a second wrapper on those machines and delay them further. If any
// machine is removed, AllMatched is cleared, because publishing to the job's target expression would reach that machine
// too.
func (p *publisher) withoutBusyMachines(launch *saltpeter.Launch) *saltpeter.Launch {
	busy := p.driver.leader.silence.targetsOnBusyMachines(p.batch, p.driver.leader.clock.now())
	remaining := filterLaunch(launch, func(target uint32) bool { return !busy[target] })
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
