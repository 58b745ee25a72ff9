package scheduler

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A launch is a request to start a wrapper on each machine of a batch, and to publish a launch is to send it. Salt
// doesn't guarantee delivery, so the leader resends a launch to machines whose wrapper doesn't connect. Resending is
// safe, because only one wrapper per machine gets permission to start the command.

// launchPublisher asks a set of machines to start their wrappers for a run. It stops when it has reached every machine,
// when no machine still needs a wrapper, or when the start deadline has passed.
type launchPublisher struct {
	controller *runController
	launch     *model.Launch
	job        *model.Job
	batch      *watchedLaunchBatch
	settler    DisputeSettler     // nil if the job can have no disputes
	cancel     context.CancelFunc // nil until start is called
	running    sync.WaitGroup

	held           *inbox[*model.Launch] // the machines that await Salt
	standbyTickets atomic.Int32          // parts of the launch that queue for standby wrappers
	isTakenOver    bool                  // an earlier leader has committed the launch
}

func (p *launchPublisher) start(ctx context.Context) {
	ctx, p.cancel = context.WithCancel(ctx)
	p.running.Go(func() { p.deliverToMachines(ctx) })
}

// stop cancels publishing and waits for its goroutines. It is safe to call on a nil or unstarted publisher.
func (p *launchPublisher) stop() {
	if p == nil || p.cancel == nil {
		return
	}
	p.cancel()
	p.running.Wait()
}

// deliverToMachines sends the launch to all its machines. It uses standby (pre-started) wrappers where they exist, and
// the launcher for the other machines.
func (p *launchPublisher) deliverToMachines(ctx context.Context) {
	launch := p.launch
	if p.isTakenOver { // some commands may be running already
		launch = p.keepTargetsAwaitingWrapper(launch)
	}
	if p.settler != nil {
		p.running.Go(func() { p.watchForDeclines(ctx) })
	}
	p.queuePart(ctx, &p.running, launch)
	p.publishHeldMachines(ctx)
}

// queuePart queues a part of the launch, which may be nil, for its standby wrappers or else for the launcher.
func (p *launchPublisher) queuePart(ctx context.Context, wg *sync.WaitGroup, part *model.Launch) {
	withStandby, rest := p.splitByStandby(ctx, part)
	p.queueForStandbys(ctx, wg, withStandby)
	p.holdForSalt(rest)
}

// resendDelayFactors sets how long the leader waits for wrappers to connect before it sends a launch request again.
// Each delay is the silence_to_ping setting times the next factor. Despite their type, the factors are plain numbers.
var resendDelayFactors = [...]time.Duration{1, 2, 4}

// publishWithRetry asks the launcher to start a wrapper on some of the machines in p.launch. The part argument says
// which ones.
//
// It retries failed attempts until the start window ends. If a machine was reached but its wrapper doesn't connect, the
// request is resent a few times. onPublished is called after each attempt, and at the end.
func (p *launchPublisher) publishWithRetry(ctx context.Context, part *model.Launch, onPublished func()) {
	defer onPublished()
	p.waitForMachineCapacity(ctx)

	leader := p.controller.leader
	resends := 0 // how often the launch was sent again to machines that it had already reached
	for attempt := 1; ctx.Err() == nil; attempt++ {
		// Select the machines that still need the launch.
		settings := leader.state.View().Settings()
		windowStart := p.batch.startedAt + leader.silence.longestQueueTime(part)
		windowExpired := leader.clock.now() >= windowStart+settings.StartWindow
		pending := p.keepTargetsAwaitingWrapper(part)
		if pending == nil || windowExpired {
			return
		}
		// AllMatched lets the launcher send to the job's whole target expression, which includes the other machines.
		pending.AllMatched = pending.AllMatched && len(part.Targets) == len(p.launch.Targets) && !p.isTakenOver
		pending.IsFirstAttempt = attempt == 1
		if resends > 0 {
			pending = p.withoutBusyMachines(pending)
		}

		guaranteed, err := p.publishOnce(ctx, settings, pending)
		onPublished()
		if ctx.Err() != nil {
			return
		}
		reachedNewMachine := leader.silence.recordPublishAttempt(p.batch, part, leader.clock.now(), err)
		if reachedNewMachine {
			// That machine gets as many resends as the others did.
			resends = 0
		}

		_, isPartialFailure := errors.AsType[model.UnreachedError](err)
		reachedAny := err == nil || isPartialFailure
		p.recordPublishOutcome(reachedAny)
		mayResend := !guaranteed && resends != len(resendDelayFactors)
		switch {
		case reachedAny && mayResend:
			// Give the wrappers time to connect.
			sentAt := leader.clock.now()
			sleep.For(ctx, resendDelayFactors[resends]*settings.SilenceToPing)
			p.waitWhileSaltIsBusy(ctx, sentAt, settings)
			resends++
			// Ask again why wrappers have not started, because a busy machine reports its errors late.
			var targets []*watchedTarget
			leader.silence.eachTarget(pending, func(t *watchedTarget) { targets = append(targets, t) })
			leader.fetchLaunchErrors(ctx, func() []*watchedTarget { return targets })
		case err == nil:
			return // delivery is guaranteed, or no resends are left
		default:
			leader.log.Log(ctx, failureLogLevel(attempt), "failed to publish launch",
				"run", pending.RunID, "launch", pending.ID.String(), "err", err)
			// Try the standby wrappers again. More of them are eligible once Salt has failed (see splitByStandby).
			withStandby, _ := p.splitByStandby(ctx, pending)
			p.queueForStandbys(ctx, &p.running, withStandby)
			sleep.For(ctx, retryDelay(attempt, pending.Run)) // the run's number seeds the jitter
			if !reachedAny && p.takesTurns() {
				p.awaitRetryTurn(ctx, pending)
			}
		}
	}
}

// waitForMachineCapacity blocks until at least one machine in the batch has the capacity to start another wrapper. The
// batch must start within Settings.StartWindow, so the method gives up when half of that time has passed.
func (p *launchPublisher) waitForMachineCapacity(ctx context.Context) {
	const minPollDelay, maxPollDelay = 50 * time.Millisecond, time.Second
	leader := p.controller.leader
	start := leader.clock.now()
	for ctx.Err() == nil {
		settings := leader.state.View().Settings()
		now := leader.clock.now()
		if !needsThrottling(leader.launcherFor(settings)) {
			return
		}
		if now >= p.batch.startedAt+settings.StartWindow/2 {
			return
		}
		if leader.silence.tryReserveMachineCapacity(p.batch, now, settings.SilenceToPing) {
			return
		}

		// The longer the wait, the less often to check.
		waited := now - start
		sleep.For(ctx, clamp(waited/8, minPollDelay, maxPollDelay))
	}
}

// needsThrottling reports whether too many simultaneous launches through this launcher could overload a machine.
func needsThrottling(launcher Launcher) bool {
	if launcher == nil {
		return false
	}
	if launcher.CombinesLaunches() {
		return false // the launcher combines simultaneous launches
	}
	// A launcher that guarantees delivery starts the wrappers itself, within milliseconds.
	guaranteed := launcher.IsPublishReliable()
	return !guaranteed
}

// publishOnce makes one attempt to send a launch to its machines. It also reports whether the launcher guarantees
// delivery.
func (p *launchPublisher) publishOnce(
	ctx context.Context, settings *model.Settings, launch *model.Launch,
) (guaranteed bool, err error) {
	leader := p.controller.leader
	launcher := leader.launcherFor(settings)
	switch {
	case launcher == nil:
		return false, errNoLauncher
	case len(launch.Machines) == 0:
		return launcher.IsPublishReliable(), nil
	}

	timeout := publishTimeout(settings)
	callCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err = launcher.Publish(callCtx, launch, p.job, settings.StartWindow)

	// Some failures are permanent for certain machines. Record those, and return only errors that are worth a retry.
	if unstarted, ok := errors.AsType[*model.UnstartedError](err); ok {
		leader.silence.recordLaunchFailures(launch.ID, model.NotStarted, unstarted.Reasons, leader.clock.now())
		err = unstarted.TemporaryErr // the temporary error of the other machines, or nil
	}
	if unknown, ok := errors.AsType[targeting.UnknownMachinesError](err); ok {
		leader.silence.recordLaunchFailures(launch.ID, model.Unreachable, unknown.Unreachable, leader.clock.now())
		leader.silence.recordLaunchFailures(launch.ID, model.Unmatched, unknown.Departed, leader.clock.now())
		err = nil // the launch was sent to all other machines
	}
	if errors.Is(err, context.DeadlineExceeded) && callCtx.Err() != nil {
		err = fmt.Errorf("no answer within %s", timeout.Round(time.Millisecond))
	}
	return launcher.IsPublishReliable(), err
}

// publishTimeout returns the timeout for one attempt to send a launch. It is a third of the time allowed for starting,
// which leaves time for another attempt.
func publishTimeout(settings *model.Settings) time.Duration { return settings.StartWindow / 3 }

// keepTargetsAwaitingWrapper returns a copy of a launch with only the targets whose wrapper has yet to make contact. It
// returns nil if there are no such targets. The copy keeps the launch's ID.
func (p *launchPublisher) keepTargetsAwaitingWrapper(launch *model.Launch) *model.Launch {
	view := p.controller.leader.state.View()
	needsNone := p.controller.leader.silence.targetsNeedingNoWrapper(launch)
	remaining := filterLaunch(launch, func(target uint32) bool {
		t, ok := view.Target(model.TargetRef{Run: p.launch.Run, Target: target})
		return ok && !needsNone[target] && t.State == model.Launched
	})
	if len(remaining.Targets) == 0 {
		return nil
	}
	return remaining
}

// withoutBusyMachines returns a copy of the launch without the busy machines. A machine is busy if it has received this
// launch but is still processing earlier launches. Resending to such a machine could start a second wrapper there, and
// add to its load.
func (p *launchPublisher) withoutBusyMachines(launch *model.Launch) *model.Launch {
	busy := p.controller.leader.silence.targetsOnBusyMachines(p.batch, p.controller.leader.clock.now())
	remaining := filterLaunch(launch, func(target uint32) bool { return !busy[target] })
	// AllMatched lets the launcher send to the job's whole target expression, which would include the busy machines.
	remaining.AllMatched = remaining.AllMatched && len(remaining.Targets) == len(launch.Targets)
	return remaining
}

// filterLaunch returns a copy of the launch with only the targets for which keep returns true. The keep callback
// receives each target's index in the run. The parallel lists Targets and Machines are filtered together.
func filterLaunch(launch *model.Launch, keep func(target uint32) bool) *model.Launch {
	part := emptyPartOf(launch)
	for i, target := range launch.Targets {
		if keep(target) {
			part.Machines = append(part.Machines, launch.Machines[i])
			part.Targets = append(part.Targets, target)
		}
	}
	return part
}
