package scheduler

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// Sometimes a machine is up, but the wrapper that should run the command never connects. The wrapper may not be
// installed, for example. The launcher often knows the reason. The leader asks for it and ends the target (the
// machine's part of the run) at once, instead of waiting for the time limit.

// fetchLaunchErrors asks the launcher why machines that are up have not started a wrapper, and records the reasons. It
// looks only at the targets that selectTargets returns. That callback runs with the silence tracker's lock held.
func (l *leaderTermState) fetchLaunchErrors(ctx context.Context, selectTargets func() []*watchedTarget) {
	settings := l.state.View().Settings()
	source, ok := l.launcherFor(settings).(LaunchErrorSource)
	if !ok {
		return
	}

	machinesByLaunch := l.silence.onlineMachinesWithoutWrapper(selectTargets)
	ctx, cancel := context.WithTimeout(ctx, settings.SilenceToPing)
	defer cancel()
	var wg sync.WaitGroup
	for launch, machines := range machinesByLaunch {
		wg.Go(func() {
			refusals := source.Refused(ctx, launch, machines)
			l.silence.recordLaunchRefusals(launch, refusals, l.clock.now())
		})
	}
	wg.Wait()
}

// onlineMachinesWithoutWrapper returns the machines that are up but have not connected a wrapper, grouped by launch. A
// machine counts as up if it answered a ping after receiving the launch.
//
// selectTargets chooses the targets to examine, and runs with t.mu held. Keep the selection small, because every
// connecting wrapper needs that lock.
func (t *silenceTracker) onlineMachinesWithoutWrapper(
	selectTargets func() []*watchedTarget,
) map[saltpeter.LaunchID][]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	machinesByLaunch := make(map[saltpeter.LaunchID][]string)
	for _, target := range selectTargets() {
		batch := target.batch
		ping := &target.machine.ping
		pingedAfterLaunch := target.reachedAt != never && target.reachedAt <= ping.startedAt
		isUp := pingedAfterLaunch && ping.answered
		expectsWrapper := !batch.wrapperless && !target.wrapperSeen && target.failReason == ""
		if isUp && expectsWrapper {
			machinesByLaunch[batch.launch] = append(machinesByLaunch[batch.launch], target.machine.name)
		}
	}
	return machinesByLaunch
}

// recordLaunchRefusals records the reasons that machines gave for not starting the wrapper of a launch.
func (t *silenceTracker) recordLaunchRefusals(
	launch saltpeter.LaunchID, refusals []saltpeter.WrapperlessResult, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range refusals {
		outcome := saltpeter.NotStarted
		if refusals[i].Unmatched {
			// The machine's own Salt grains or pillar don't match the job.
			outcome = saltpeter.Unmatched
		}
		t.failTargetLocked(launchMachineKey{launch, refusals[i].Machine}, outcome, refusals[i].Text, now)
	}
}

// recordLaunchFailures records why a launch failed on each machine in reasonByMachine. The next check for silent
// targets then ends those machines' targets with the given outcome.
func (t *silenceTracker) recordLaunchFailures(
	launch saltpeter.LaunchID, outcome saltpeter.TargetState, reasonByMachine map[string]string, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, text := range reasonByMachine {
		t.failTargetLocked(launchMachineKey{launch, name}, outcome, text, now)
	}
}

// failTargetLocked records why a target got no wrapper, and schedules an immediate check that ends the target with the
// given outcome. The caller must hold t.mu.
func (t *silenceTracker) failTargetLocked(
	key launchMachineKey, outcome saltpeter.TargetState, reason string, now time.Duration,
) {
	target := t.byLaunch[key]
	if target == nil {
		return
	}
	target.failReason = reason
	target.failState = outcome
	t.checkSoonLocked(target, now)
}
