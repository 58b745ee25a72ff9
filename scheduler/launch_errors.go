package scheduler

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
)

// Sometimes a machine is up, but the wrapper that should run the command never connects. The wrapper may not be
// installed, for example. The launcher often knows the reason. The leader asks for it and ends the target (the
// machine's part of the run) at once, instead of waiting for the time limit.

// fetchLaunchErrors asks the launcher why wrappers have failed to start on reachable machines, and records the reasons.
// The selectTargets callback returns the targets to check. The callback runs while l.silence is locked.
func (l *leaderTermState) fetchLaunchErrors(ctx context.Context, selectTargets func() []*watchedTarget) {
	l.fetchRefusals(ctx, l.silence.onlineMachinesWithoutWrapper(selectTargets))
}

func (l *leaderTermState) fetchRefusals(ctx context.Context, machinesByLaunch map[model.LaunchID][]string) {
	settings := l.state.View().Settings()
	launcher := l.launcherFor(settings)
	if launcher == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, settings.SilenceToPing)
	defer cancel()
	var wg sync.WaitGroup
	for launch, machines := range machinesByLaunch {
		wg.Go(func() {
			refusals := launcher.LaunchFailures(ctx, launch, machines) // one for each machine that started no wrapper
			l.silence.recordLaunchRefusals(launch, refusals, l.clock.now())
		})
	}
	wg.Wait()
}

// onlineMachinesWithoutWrapper returns the machines that are up but have not connected a wrapper, grouped by launch. A
// machine counts as up if it answered a ping, or made contact for another run, after receiving the launch.
//
// selectTargets chooses the targets to examine, and runs with t.mu held. Keep the selection small, because every
// connecting wrapper needs that lock.
func (t *silenceTracker) onlineMachinesWithoutWrapper(
	selectTargets func() []*watchedTarget,
) map[model.LaunchID][]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	machinesByLaunch := make(map[model.LaunchID][]string)
	for _, target := range selectTargets() {
		batch := target.batch
		ping := &target.machine.ping
		receivedLaunch := target.reachedAt != never
		pingedAfterLaunch := receivedLaunch && target.reachedAt <= ping.startedAt
		hasOtherContact := receivedLaunch && target.machine.lastContact > target.reachedAt // which postpones the ping
		isUp := hasOtherContact || (pingedAfterLaunch && ping.answered)
		expectsWrapper := !batch.wrapperless && !target.wrapperSeen && target.failReason == "" &&
			target.wait != awaitsRuling
		if isUp && expectsWrapper {
			machinesByLaunch[batch.launch] = append(machinesByLaunch[batch.launch], target.machine.name)
		}
	}
	return machinesByLaunch
}

// recordLaunchRefusals records why some machines refused to start a wrapper for the given launch.
func (t *silenceTracker) recordLaunchRefusals(
	launch model.LaunchID, refusals []model.WrapperlessResult, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var declined []*watchedTarget
	for i := range refusals {
		key := launchMachineKey{launch, refusals[i].Machine}
		switch target := t.byLaunch[key]; {
		case !refusals[i].Unmatched:
			t.failTargetLocked(key, model.NotStarted, refusals[i].Text, now)
		case target == nil || target.batch.publisher == nil || target.batch.publisher.settler == nil:
			t.failTargetLocked(key, model.Unmatched, refusals[i].Text, now)
		case !target.wrapperSeen:
			declined = append(declined, target)
		}
	}
	if len(declined) > 0 {
		declined[0].batch.publisher.holdForRulingLocked(declined, targeting.Declined)
	}
}

// recordLaunchFailures records that a launch failed on some machines, and why. It does not end the affected targets
// itself. The tracker's next check ends them with the given outcome.
func (t *silenceTracker) recordLaunchFailures(
	launch model.LaunchID, outcome model.TargetState, reasonByMachine map[string]string, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, text := range reasonByMachine {
		t.failTargetLocked(launchMachineKey{launch, name}, outcome, text, now)
	}
}

// failTargetLocked marks a target as failed because its wrapper did not start. The target does not end here. Instead,
// the method schedules an immediate check, which ends the target with the given outcome and reason. The caller must
// hold t.mu.
func (t *silenceTracker) failTargetLocked(
	key launchMachineKey, outcome model.TargetState, reason string, now time.Duration,
) {
	target := t.byLaunch[key]
	if target == nil {
		return
	}
	target.failReason = reason
	target.failState = outcome
	t.scheduleImmediateCheckLocked(target, now)
}
