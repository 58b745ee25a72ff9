package scheduler

import (
	"time"

	"github.com/syscollective/saltpeter"
)

// unreportedByLaunch returns, for each launch, the machines that responded to a ping after the launch was published but
// whose wrapper has not reported. It examines only the targets that selectTargets returns, because it holds t.mu and so
// blocks every connecting wrapper. It calls selectTargets with t.mu held.
func (t *silenceTracker) unreportedByLaunch(selectTargets func() []*watchedTarget) map[saltpeter.LaunchID][]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	unreported := make(map[saltpeter.LaunchID][]string)
	for _, target := range selectTargets() {
		batch := target.batch
		ping := &target.machine.ping
		upSincePublish := ping.answered && target.reachedAt != never && target.reachedAt <= ping.startedAt
		if upSincePublish && !target.reported && target.failReason == "" && !batch.direct {
			unreported[batch.launch] = append(unreported[batch.launch], target.machine.name)
		}
	}
	return unreported
}

// recordRefusals records the reasons that machines gave for not starting a wrapper for launch.
func (t *silenceTracker) recordRefusals(
	launch saltpeter.LaunchID, refusals []saltpeter.DirectResult, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range refusals {
		outcome := saltpeter.NotStarted
		if refusals[i].Unmatched {
			outcome = saltpeter.Unmatched
		}
		t.failTargetLocked(launchMachine{launch, refusals[i].Machine}, outcome, refusals[i].Text, now)
	}
}

// recordFailures marks the launch's targets on the machines in reasons to be ended with outcome.
func (t *silenceTracker) recordFailures(
	launch saltpeter.LaunchID, outcome saltpeter.TargetState, reasons map[string]string, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, text := range reasons {
		t.failTargetLocked(launchMachine{launch, name}, outcome, text, now)
	}
}

// failTargetLocked marks a target without a wrapper to be ended with outcome, and schedules an immediate check. The
// caller must hold t.mu.
func (t *silenceTracker) failTargetLocked(
	key launchMachine, outcome saltpeter.TargetState, reason string, now time.Duration,
) {
	target := t.byLaunch[key]
	if target == nil {
		return
	}
	target.failReason = reason
	target.failState = outcome
	// A target that is not in the heap is being checked right now.
	if target.heapIndex >= 0 {
		target.nextCheck = now
		t.heap.push(target)
	}
}
