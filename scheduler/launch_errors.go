package scheduler

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// fetchLaunchErrors asks the launcher why machines that are up have not started a wrapper, and records the reasons. It
// considers the targets returned by the selectTargets callback, and makes one query per launch.
func (l *leaderTermState) fetchLaunchErrors(ctx context.Context, selectTargets func() []*watchedTarget) {
	settings := l.state.View().Settings()
	source, ok := l.launcherFor(settings).(LaunchErrorSource)
	if !ok {
		return
	}
	unreported := l.silence.onlineMachinesWithoutWrapper(selectTargets)
	ctx, cancel := context.WithTimeout(ctx, settings.SilenceToPing)
	defer cancel()
	var wg sync.WaitGroup
	for launch, machines := range unreported {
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
	unreported := make(map[saltpeter.LaunchID][]string)
	for _, target := range selectTargets() {
		batch := target.batch
		ping := &target.machine.ping
		pingedAfterLaunch := target.reachedAt != never && target.reachedAt <= ping.startedAt
		isUp := pingedAfterLaunch && ping.answered
		expectsWrapper := !batch.wrapperless && !target.reported && target.failReason == ""
		if isUp && expectsWrapper {
			unreported[batch.launch] = append(unreported[batch.launch], target.machine.name)
		}
	}
	return unreported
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
			outcome = saltpeter.Unmatched
		}
		t.failTargetLocked(launchMachineKey{launch, refusals[i].Machine}, outcome, refusals[i].Text, now)
	}
}

// recordLaunchFailures records why a launch failed on each machine in reasonByMachine. The tracker ends those machines'
// targets with the given outcome when it next checks them.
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
