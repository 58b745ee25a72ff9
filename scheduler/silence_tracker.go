package scheduler

import (
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A target is one machine in one run. It is silent while its wrapper sends no sign of life, such as a heartbeat.
//
// The tracker keeps the targets in a heap, ordered by the time of their next check. A periodic sweep looks only at the
// targets whose check is due. A heartbeat just records the time of contact and doesn't touch the heap, so it is cheap.
// All times are activeTimeClock readings, which have the type time.Duration.

// silenceTracker detects when a wrapper or its machine stops responding during a run. It watches each target from the
// launch until the result. If the leader gives up on a wrapper that later reconnects, the tracker watches that target
// again.
type silenceTracker struct {
	mu       sync.Mutex // guards the fields below and everything that they point to
	targets  map[model.TargetRef]*watchedTarget
	byLaunch map[launchMachineKey]*watchedTarget
	machines map[string]*watchedMachine
	heap     heap[*watchedTarget] // ordered by nextCheck
}

// launchMachineKey identifies one machine in a run by launch ID and machine name. A wrapper sends these two values when
// it connects.
type launchMachineKey struct {
	launch  model.LaunchID
	machine string
}

func newSilenceTracker() *silenceTracker {
	return &silenceTracker{
		targets:  make(map[model.TargetRef]*watchedTarget),
		byLaunch: make(map[launchMachineKey]*watchedTarget),
		machines: make(map[string]*watchedMachine),
	}
}

func (t *silenceTracker) targetCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.targets)
}

func (t *silenceTracker) recordContact(ref model.TargetRef, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.targets[ref].recordContact(now) // does nothing if the target is nil (not watched)
}

func (t *silenceTracker) confirmRunning(refs []model.TargetRef) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ref := range refs {
		if target := t.targets[ref]; target != nil {
			target.isConfirmedRunning = true
		}
	}
}

func (t *silenceTracker) isConfirmedRunning(ref model.TargetRef) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	target := t.targets[ref]
	return target != nil && target.isConfirmedRunning
}

// lastContactOf returns the time of the last sign of a wrapper for the target, or never if it isn't watched.
func (t *silenceTracker) lastContactOf(ref model.TargetRef) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if target := t.targets[ref]; target != nil {
		return target.lastContact
	}
	return never
}

// recordWrapperConnected records that the named machine has started a wrapper for the given launch, and that the
// wrapper has connected.
func (t *silenceTracker) recordWrapperConnected(launch model.LaunchID, name string, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if target := t.byLaunch[launchMachineKey{launch, name}]; target != nil {
		target.recordContact(now)
		target.batch.lastConnect = now
		// Remember the newest of the machine's launches whose wrapper has connected, by the time it was admitted.
		target.machine.connectedUpTo = max(target.machine.connectedUpTo, target.admittedAt)
	}

	// The machine is alive even if this launch is not being watched.
	if m := t.machines[name]; m != nil {
		m.lastContact = max(m.lastContact, now)
		m.lastLaunch = launch
		m.lastConnect = now
	}
}

// markBatchWrapperless records that a batch's command runs without a wrapper.
func (t *silenceTracker) markBatchWrapperless(batch *watchedLaunchBatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	batch.wrapperless = true
}

// watchTargets starts tracking how long each of the given targets has been silent, and adds the targets to the batch.
// It skips targets that are already tracked.
//
// The targets slice holds indexes into the run's targets. The machines slice holds the corresponding machine names.
func (t *silenceTracker) watchTargets(
	batch *watchedLaunchBatch, run uint64, targets []uint32, machines []string, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, index := range targets {
		ref := model.TargetRef{Run: run, Target: index}
		if t.targets[ref] != nil {
			continue
		}
		m := t.getOrAddMachineLocked(machines[i])
		target := &watchedTarget{
			ref:         ref,
			machine:     m,
			batch:       batch,
			lastContact: now,
			admittedAt:  never,
			reachedAt:   never,
			nextCheck:   now,
			heapIndex:   notInHeap,
		}
		batch.targets = append(batch.targets, target)
		m.targets = append(m.targets, target)
		t.targets[ref] = target
		t.byLaunch[launchMachineKey{batch.launch, m.name}] = target
		t.heap.push(target)
	}
}

// getOrAddMachineLocked returns the named machine, and starts watching it if necessary. The caller must hold t.mu.
func (t *silenceTracker) getOrAddMachineLocked(name string) *watchedMachine {
	m := t.machines[name]
	if m == nil {
		m = &watchedMachine{
			name:          name,
			lastContact:   never,
			lastConnect:   never,
			connectedUpTo: never,
			ping:          lastPingState{startedAt: never},
		}
		t.machines[name] = m
	}
	return m
}

// setSplayDelays gives each target in the batch extra time to start, to allow for its machine's start delay (splay).
// The remainingDelay callback returns how much of that delay is left.
func (t *silenceTracker) setSplayDelays(
	batch *watchedLaunchBatch, now time.Duration, remainingDelay func(machine string) time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, target := range batch.targets {
		target.splayEnd = now + remainingDelay(target.machine.name)
	}
}

// watchReconnectedTarget resumes watching a target that the leader had given up on, after its wrapper has reconnected.
// The tracker discards its old record of the target, and measures silence from now.
func (t *silenceTracker) watchReconnectedTarget(target *model.Target, now time.Duration) {
	t.mu.Lock()
	old := t.targets[target.Ref]
	alreadyWatched := old != nil && old.batch.reconnected
	if old != nil && !alreadyWatched {
		t.removeLocked(old)
	}
	t.mu.Unlock()
	if !alreadyWatched {
		batch := &watchedLaunchBatch{launch: target.Launch, startedAt: now, reconnected: true}
		t.watchTargets(batch, target.Ref.Run, []uint32{target.Ref.Target}, []string{target.Machine}, now)
	}
}

// silentTargets returns the targets whose wrapper has been silent for so long that the machine may have rebooted. The
// maxSilence callback gives the threshold for each run. The threshold is always at least minSilenceToSuspectReboot.
func (t *silenceTracker) silentTargets(
	now time.Duration, maxSilence func(run uint64) time.Duration,
) (refs []model.TargetRef) {
	t.mu.Lock()
	defer t.mu.Unlock()
	limits := make(map[uint64]time.Duration) // caches maxSilence
	for ref, target := range t.targets {
		hasWrapper := !target.batch.wrapperless && target.wait == notWaiting
		if now < target.lastContact+minSilenceToSuspectReboot || !hasWrapper {
			continue
		}
		if _, known := limits[ref.Run]; !known {
			limits[ref.Run] = maxSilence(ref.Run)
		}
		if now >= target.lastContact+limits[ref.Run] {
			refs = append(refs, ref)
		}
	}
	return refs
}

// unwatchBatch stops watching all targets of batch.
func (t *silenceTracker) unwatchBatch(batch *watchedLaunchBatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, target := range batch.targets {
		t.removeLocked(target)
	}
	batch.targets = nil
}

// removeLocked stops watching target. The caller must hold t.mu.
func (t *silenceTracker) removeLocked(target *watchedTarget) {
	if t.targets[target.ref] != target {
		return // already removed
	}
	delete(t.targets, target.ref)
	key := launchMachineKey{target.batch.launch, target.machine.name}
	if t.byLaunch[key] == target {
		delete(t.byLaunch, key)
	}
	t.heap.remove(target)

	m := target.machine
	i := slices.Index(m.targets, target)
	m.targets = slices.Delete(m.targets, i, i+1)
	t.pruneMachineLocked(m)
}

// pruneMachineLocked removes m if it has no watched targets and no ping in progress. The caller must hold t.mu.
func (t *silenceTracker) pruneMachineLocked(m *watchedMachine) {
	if len(m.targets) == 0 && !m.ping.running {
		delete(t.machines, m.name)
	}
}

// silenceSweepResult is the result of one check for silent targets: the outcomes to propose and the machines to ping.
type silenceSweepResult struct {
	ends   map[uint64][]model.TargetEnd // keyed by run number
	toPing []string
}

// targetCheck pairs a target that is due for a check with the target's record in the replicated state.
type targetCheck struct {
	target    *watchedTarget
	stored    *model.Target // nil if the target is not in the replicated state
	lostAfter time.Duration // how long the target may be silent before it is assumed lost
}

// checkDueTargets checks the targets that are due for a check. The result lists the targets that must be ended and the
// machines that must be pinged.
//
// It also schedules each target's next check, or stops watching the target if it has finished.
func (t *silenceTracker) checkDueTargets(view View, now time.Duration) (result silenceSweepResult) {
	due := t.popTargetsDueForCheck(now)
	if len(due) == 0 {
		return result
	}

	// Read the replicated state before taking the lock.
	settings := view.Settings()
	checks := make([]targetCheck, len(due))
	for i, target := range due {
		checks[i].target = target
		run, runExists := view.Run(target.ref.Run)
		stored, targetExists := view.Target(target.ref)
		if runExists && targetExists {
			checks[i].stored = &stored
			checks[i].lostAfter = max(run.LostAfter(), settings.LostAfter)
		}
	}

	// Decide about each target.
	result.ends = make(map[uint64][]model.TargetEnd)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, check := range checks {
		target, stored := check.target, check.stored
		if t.targets[target.ref] != target {
			// The target was removed while the lock was not held.
			continue
		}
		// A finished target is still watched if its wrapper has reconnected (Back), because its command is running.
		needsWatching := stored != nil && (!stored.State.Final() || stored.Reconnected)
		if !needsWatching {
			t.removeLocked(target)
			continue
		}

		decision := decideSilentTargetAction(target, stored.State, settings, check.lostAfter, now)
		if p := stored.Reboot; p != nil && decision.end != nil {
			decision.end.Step = p.Step // then only the step's wrapper is lost, if it has one
			if p.State == model.Waiting {
				decision.end = nil
			}
		}
		if decision.end != nil {
			markUnreachableForCatchUp(view, target, decision.end) // may modify decision.end
			result.ends[target.ref.Run] = append(result.ends[target.ref.Run], *decision.end)
		}
		if decision.ping {
			target.machine.ping = lastPingState{running: true, startedAt: now}
			result.toPing = append(result.toPing, target.machine.name)
		}
		target.nextCheck = decision.nextCheck
		t.heap.push(target)
	}
	return result
}

// popTargetsDueForCheck returns the targets whose check is due, and removes them from t.heap. The caller must push back
// those that need another check.
func (t *silenceTracker) popTargetsDueForCheck(now time.Duration) []*watchedTarget {
	t.mu.Lock()
	defer t.mu.Unlock()
	var due []*watchedTarget
	for {
		target, ok := t.heap.peek()
		if !ok || target.nextCheck > now {
			return due
		}
		t.heap.remove(target)
		due = append(due, target)
	}
}

// scheduleImmediateCheckLocked makes the target due for a check now. The caller must hold t.mu.
func (t *silenceTracker) scheduleImmediateCheckLocked(target *watchedTarget, now time.Duration) {
	if target.heapIndex == notInHeap {
		return // the target is being checked right now, or is no longer watched
	}
	target.nextCheck = now
	t.heap.push(target) // the target is already in the heap, so this only moves it
}

// pingResult is the result of pinging one machine.
type pingResult int

const (
	// pingAnswered means that the machine responded to the ping.
	pingAnswered pingResult = iota
	// pingUnanswered means that the ping was sent, but the machine did not respond in time.
	pingUnanswered
	// pingInconclusive means that the ping itself went wrong, so the machine may be up or down.
	pingInconclusive
)

// recordPing records that a ping has ended with the same result on all the given machines.
func (t *silenceTracker) recordPing(machines []string, result pingResult, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range machines {
		m := t.machines[name]
		if m == nil {
			continue
		}
		m.ping.running = false
		m.ping.endedAt = now
		m.ping.conclusive = result != pingInconclusive
		m.ping.answered = result == pingAnswered
		if result == pingUnanswered {
			m.unansweredPingAt = m.ping.startedAt
		}
		if m.ping.answered {
			m.lastContact = max(m.lastContact, now)
		}
		t.pruneMachineLocked(m)
	}
}

// targetsOnMachinesLocked returns the watched targets on the named machines. The caller must hold t.mu.
func (t *silenceTracker) targetsOnMachinesLocked(names []string) (targets []*watchedTarget) {
	for _, name := range names {
		if m := t.machines[name]; m != nil {
			targets = append(targets, m.targets...)
		}
	}
	return targets
}
