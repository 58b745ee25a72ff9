package scheduler

import (
	"errors"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/plain"
	"github.com/syscollective/saltpeter/internal/sets"
)

// A launch is a request to start a wrapper on each machine of a batch, and a publisher is the goroutine that sends it.
// The silenceTracker records how far the launch got on each machine: whether it was delivered, and whether the wrapper
// has made contact. That decides where to resend the launch, and when to ping a machine.

// recordPublishAttempt records the result of one attempt to send a job's command to a batch of machines. It reports
// whether the attempt reached any machine for the first time.
//
// If the attempt covered only part of the batch, publishedPart lists those machines. A nil publishedPart means the
// whole batch.
func (t *silenceTracker) recordPublishAttempt(
	batch *watchedLaunchBatch, publishedPart *saltpeter.Launch, now time.Duration, err error,
) (reachedAny bool) {
	// An UnreachedError maps each machine that the attempt missed to the reason. Any other error applies to all
	// machines.
	unreached, isPartialFailure := errors.AsType[saltpeter.UnreachedError](err)
	allFailed := err != nil && !isPartialFailure

	triedAll := publishedPart == nil || len(publishedPart.Targets) >= len(batch.targets)
	var tried map[uint32]bool
	if !triedAll {
		tried = sets.Of(publishedPart.Targets)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	for _, target := range batch.targets {
		if target.reachedAt != never {
			continue // an earlier attempt reached the machine
		}
		if !triedAll && !tried[target.ref.Target] {
			continue
		}
		if allFailed {
			target.publishFailure = truncatedErrorText(err)
			continue
		}
		target.publishFailure = plain.Truncate(unreached[target.machine.name], maxLauncherErrorBytes)
		if target.publishFailure != "" {
			continue // the attempt missed this machine
		}

		target.reachedAt = now
		reachedAny = true
		// The delay before a ping starts now, so the time of the target's next check must be computed again.
		t.scheduleImmediateCheckLocked(target, now)
	}
	return reachedAny
}

// setPublisher records that p is responsible for sending the launch request to the machines in the given batch.
func (t *silenceTracker) setPublisher(batch *watchedLaunchBatch, p *launchPublisher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	batch.publisher = p
}

// uncontactedTargetsByPublisher finds the targets on the given machines whose wrappers have not connected yet. It
// returns the targets' indexes, grouped by their launchPublisher.
func (t *silenceTracker) uncontactedTargetsByPublisher(machines []string) map[*launchPublisher][]uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := make(map[*launchPublisher][]uint32)
	for _, target := range t.targetsOnMachinesLocked(machines) {
		publisher := target.batch.publisher
		expectsWrapper := !target.batch.wrapperless && !target.wrapperSeen
		if publisher != nil && expectsWrapper {
			found[publisher] = append(found[publisher], target.ref.Target)
		}
	}
	return found
}

// targetsWithWrapperContact returns the indexes of the batch's targets whose wrapper has contacted the cluster.
func (t *silenceTracker) targetsWithWrapperContact(batch *watchedLaunchBatch) map[uint32]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	contacted := make(map[uint32]bool)
	for _, target := range batch.targets {
		if target.wrapperSeen {
			contacted[target.ref.Target] = true
		}
	}
	return contacted
}
