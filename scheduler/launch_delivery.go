package scheduler

import (
	"cmp"
	"errors"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/plain"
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
	batch *watchedLaunchBatch, publishedPart *model.Launch, now time.Duration, err error,
) (reachedAny bool) {
	// An UnreachedError maps each machine that the attempt missed to the reason. Any other error applies to all
	// machines.
	unreached, isPartialFailure := errors.AsType[model.UnreachedError](err)
	allFailed := err != nil && !isPartialFailure

	record := func(target *watchedTarget) {
		if target.reachedAt != never || target.batch != batch {
			return // an earlier attempt reached the machine
		}
		if allFailed {
			target.publishFailure = truncatedErrorText(err)
			return
		}
		target.publishFailure = plain.Truncate(unreached[target.machine.name], maxLauncherErrorBytes)
		if target.publishFailure != "" {
			return // the attempt missed this machine
		}

		target.reachedAt = now
		reachedAny = true
		// The delay before a ping starts now, so the time of the target's next check must be computed again.
		t.scheduleImmediateCheckLocked(target, now)
	}

	if publishedPart != nil {
		t.eachTarget(publishedPart, record)
		return reachedAny
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, target := range batch.targets {
		record(target)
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
// returns a part of each publisher's launch.
func (t *silenceTracker) uncontactedTargetsByPublisher(machines []string) map[*launchPublisher]*model.Launch {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := make(map[*launchPublisher]*model.Launch)
	for _, target := range t.targetsOnMachinesLocked(machines) {
		publisher := target.batch.publisher
		expectsWrapper := !target.batch.wrapperless && !target.wrapperSeen && target.wait != awaitsStandbyTurn
		if publisher == nil || !expectsWrapper {
			continue
		}
		if found[publisher] == nil {
			found[publisher] = emptyPartOf(publisher.launch)
		}
		target.addTo(found[publisher])
	}
	return found
}

// eachTarget calls visit for each watched target of a launch, while it holds t.mu.
func (t *silenceTracker) eachTarget(launch *model.Launch, visit func(*watchedTarget)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, index := range launch.Targets {
		if target := t.targets[model.TargetRef{Run: launch.Run, Target: index}]; target != nil {
			visit(target)
		}
	}
}

// targetsNeedingNoWrapper returns the indexes of the launch's targets whose wrapper has contacted the cluster, or that
// await a ruling.
func (t *silenceTracker) targetsNeedingNoWrapper(launch *model.Launch) map[uint32]bool {
	found := make(map[uint32]bool)
	t.eachTarget(launch, func(target *watchedTarget) {
		if target.wrapperSeen || target.wait == awaitsRuling {
			found[target.ref.Target] = true
		}
	})
	return found
}

// moveTargets changes what the selected targets of a launch, which may be nil, wait for. It returns them, or nil. The
// tracker's lock is held during isSelected.
func (p *launchPublisher) moveTargets(
	launch *model.Launch, to launchWait, isSelected func(*watchedTarget) bool,
) *model.Launch {
	if launch == nil {
		return nil
	}
	leader := p.controller.leader
	now := leader.clock.now()
	moved := emptyPartOf(launch)
	leader.silence.eachTarget(launch, func(target *watchedTarget) {
		if target.wait != awaitsRuling && isSelected(target) {
			target.setWait(to, now)
			target.addTo(moved)
		}
	})
	if len(moved.Targets) == 0 {
		return nil
	}
	return moved
}

// endWait ends one kind of wait for the targets of a launch.
func (p *launchPublisher) endWait(launch *model.Launch, wait launchWait) {
	p.moveTargets(launch, notWaiting, func(t *watchedTarget) bool { return t.wait == wait })
}

func (t *silenceTracker) longestQueueTime(launch *model.Launch) (longest time.Duration) {
	t.eachTarget(launch, func(target *watchedTarget) { longest = max(longest, target.queueTime) })
	return longest
}

// recordFirstRequest returns when the target's wrapper first had to queue with a request to start.
func (t *silenceTracker) recordFirstRequest(ref model.TargetRef, now time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	target := t.targets[ref]
	if target == nil {
		return now
	}
	target.firstRequestAt = cmp.Or(target.firstRequestAt, now)
	return target.firstRequestAt
}
