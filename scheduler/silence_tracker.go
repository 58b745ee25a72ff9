package scheduler

import (
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/syscollective/saltpeter"
)

// never is the activeTimeClock time of an event that has not happened.
const never = time.Duration(-1)

// watchedTarget holds the liveness information for one launched target (a machine in a job run). All times are
// activeTimeClock readings.
type watchedTarget struct {
	ref     saltpeter.TargetRef
	machine *watchedMachine
	batch   *watchedLaunchBatch
	// lastContact is the time of the wrapper's last sign of life, or the time when watching began.
	lastContact time.Duration
	// splayEnd is the time when the wrapper will request the grant, if the job has a splay.
	splayEnd time.Duration
	// reported is true once the wrapper has made contact.
	reported bool
	// failReason explains why the machine started no wrapper. It is empty if no such failure is known.
	failReason string
	// failState is the state in which to end the target if failReason is set.
	failState saltpeter.TargetState
	// admittedAt is the time when the launch was admitted to the machine, or never.
	admittedAt time.Duration
	// reachedAt is the time when a publish first reached the machine, or never.
	reachedAt time.Duration
	// publishFailure explains why the last publish did not reach the machine. It is empty once a publish has reached
	// it.
	publishFailure string
	// nextCheck is the time when a sweep evaluates the target next.
	nextCheck time.Duration
	heapIndex int
}

func (w *watchedTarget) less(other *watchedTarget) bool { return w.nextCheck < other.nextCheck }
func (w *watchedTarget) heapIndexPtr() *int             { return &w.heapIndex }

// watchedMachine holds the liveness information for one machine, across all runs. All times are activeTimeClock
// readings.
type watchedMachine struct {
	name        string
	lastContact time.Duration    // last sign of life of any kind, or never
	targets     []*watchedTarget // watched targets on this machine
	ping        lastPingState

	lastLaunch    saltpeter.LaunchID // launch of the wrapper that connected most recently
	lastConnect   time.Duration      // when a wrapper last connected, or never
	connectedUpTo time.Duration      // latest admittedAt of any target whose wrapper connected, or never
}

// lastPingState describes the most recent ping of a machine.
type lastPingState struct {
	running    bool
	startedAt  time.Duration // never if the machine has not been pinged
	endedAt    time.Duration
	conclusive bool // whether the ping worked, so that a missing response is meaningful
	answered   bool
}

// watchedLaunchBatch is a group of machines that were launched together and are being watched for silence.
type watchedLaunchBatch struct {
	launch      saltpeter.LaunchID
	startedAt   time.Duration // time of the first publish attempt, or when the launch was inherited
	wrapperless bool          // whether the command runs without a wrapper
	reconnected bool          // whether the batch represents a single target that reconnected after it was assumed lost
	targets     []*watchedTarget
	publisher   *launchPublisher // nil if this leader is not publishing the launch
}

// launchMachineKey identifies a target by its launch and machine, the two values that its wrapper sends when it
// connects.
type launchMachineKey struct {
	launch  saltpeter.LaunchID
	machine string
}

// silenceTracker detects targets whose wrapper or machine has gone silent. It watches each target from its launch until
// its outcome. If the leader gave up on a wrapper that later reconnects, the target is watched again.
//
// Each target has a deadline for its next check. A heartbeat only records the time of contact and leaves that deadline
// alone, so it costs just two map lookups. A sweep looks only at the targets whose deadline has passed.
type silenceTracker struct {
	mu       sync.Mutex // guards the fields below and everything that they point to
	targets  map[saltpeter.TargetRef]*watchedTarget
	byLaunch map[launchMachineKey]*watchedTarget
	machines map[string]*watchedMachine
	heap     heap[*watchedTarget]
}

func newSilenceTracker() *silenceTracker {
	return &silenceTracker{
		targets:  make(map[saltpeter.TargetRef]*watchedTarget),
		byLaunch: make(map[launchMachineKey]*watchedTarget),
		machines: make(map[string]*watchedMachine),
	}
}

func (t *silenceTracker) targetCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.targets)
}

func (t *silenceTracker) recordContact(ref saltpeter.TargetRef, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.targets[ref].recordContact(now)
}

// recordWrapperConnected records that the named machine has started a wrapper for the given launch, and that the
// wrapper has connected.
func (t *silenceTracker) recordWrapperConnected(launch saltpeter.LaunchID, name string, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	target := t.byLaunch[launchMachineKey{launch, name}]
	target.recordContact(now)
	if target != nil {
		target.machine.connectedUpTo = max(target.machine.connectedUpTo, target.admittedAt)
	}
	if m := t.machines[name]; m != nil {
		m.lastContact = max(m.lastContact, now)
		m.lastLaunch = launch
		m.lastConnect = now
	}
}

// recordContact records a sign of life for the target and its machine. A nil receiver stands for a target that is not
// watched, and is ignored.
func (w *watchedTarget) recordContact(now time.Duration) {
	if w == nil {
		return
	}
	w.lastContact = max(w.lastContact, now)
	w.reported = true
	w.machine.lastContact = max(w.machine.lastContact, now)
}

// setPublisher records p as the publisher that is sending the batch's launch to its machines.
func (t *silenceTracker) setPublisher(batch *watchedLaunchBatch, p *launchPublisher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	batch.publisher = p
}

// markBatchWrapperless records that a batch's command runs without a wrapper.
func (t *silenceTracker) markBatchWrapperless(batch *watchedLaunchBatch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	batch.wrapperless = true
}

// uncontactedTargetsByPublisher returns the indexes of the targets that are still waiting for a wrapper to connect. It
// looks only at the given machines. The result is grouped by the publisher of each target's launch.
func (t *silenceTracker) uncontactedTargetsByPublisher(machines []string) map[*launchPublisher][]uint32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := make(map[*launchPublisher][]uint32)
	for _, target := range t.targetsOnMachinesLocked(machines) {
		if p := target.batch.publisher; p != nil && !target.reported && !target.batch.wrapperless {
			found[p] = append(found[p], target.ref.Target)
		}
	}
	return found
}

// watchTargets starts watching the given targets of a batch, and measures their silence from now. It ignores targets
// that are already watched.
func (t *silenceTracker) watchTargets(
	batch *watchedLaunchBatch, run uint64, targets []uint32, machines []string, now time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, index := range targets {
		ref := saltpeter.TargetRef{Run: run, Target: index}
		if t.targets[ref] != nil {
			continue
		}
		m := t.machines[machines[i]]
		if m == nil {
			m = &watchedMachine{
				name:          machines[i],
				lastContact:   never,
				lastConnect:   never,
				connectedUpTo: never,
				ping:          lastPingState{startedAt: never},
			}
			t.machines[m.name] = m
		}
		target := &watchedTarget{
			ref:         ref,
			machine:     m,
			batch:       batch,
			lastContact: now,
			admittedAt:  never,
			reachedAt:   never,
			nextCheck:   now,
			heapIndex:   -1,
		}
		batch.targets = append(batch.targets, target)
		m.targets = append(m.targets, target)
		t.targets[ref] = target
		t.byLaunch[launchMachineKey{batch.launch, m.name}] = target
		t.heap.push(target)
	}
}

// setSplayDelays postpones silence detection for each target until its staggered start delay (splay) has
// passed. The remainingDelay callback returns how much of a machine's delay is left.
func (t *silenceTracker) setSplayDelays(
	batch *watchedLaunchBatch, now time.Duration, remainingDelay func(machine string) time.Duration,
) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, target := range batch.targets {
		target.splayEnd = now + remainingDelay(target.machine.name)
	}
}

// watchReconnectedTarget restarts silence detection for a target whose wrapper reconnected after the leader had given
// up on it. Earlier information about the target is discarded, and silence is measured from the given time.
func (t *silenceTracker) watchReconnectedTarget(target *saltpeter.Target, now time.Duration) {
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

// silentTargets returns the targets that have been silent for so long that their machine may have rebooted. The
// threshold for each run is the result of maxSilence, but at least minSilenceToSuspectReboot. Targets that run without
// a wrapper are omitted.
func (t *silenceTracker) silentTargets(
	now time.Duration, maxSilence func(run uint64) time.Duration,
) (refs []saltpeter.TargetRef) {
	t.mu.Lock()
	defer t.mu.Unlock()
	limits := make(map[uint64]time.Duration)
	for ref, target := range t.targets {
		if now < target.lastContact+minSilenceToSuspectReboot || target.batch.wrapperless {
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

// targetsWithWrapperContact returns the indexes of the batch's targets whose wrapper has contacted the cluster.
func (t *silenceTracker) targetsWithWrapperContact(batch *watchedLaunchBatch) map[uint32]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	reported := make(map[uint32]bool)
	for _, target := range batch.targets {
		if target.reported {
			reported[target.ref.Target] = true
		}
	}
	return reported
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
		return
	}
	delete(t.targets, target.ref)
	if key := (launchMachineKey{target.batch.launch, target.machine.name}); t.byLaunch[key] == target {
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

// recordPublishAttempt records the result of an attempt to send a batch to its machines, and reports whether any
// machine was reached for the first time. Machines that were reached earlier are left unchanged. publishedPart lists
// the machines that were tried, or is nil for the whole batch.
func (t *silenceTracker) recordPublishAttempt(
	batch *watchedLaunchBatch, publishedPart *saltpeter.Launch, now time.Duration, err error,
) (reachedAny bool) {
	unreached, partial := errors.AsType[saltpeter.UnreachedError](err)
	var inPart map[uint32]bool // nil means all targets
	if publishedPart != nil && len(publishedPart.Targets) < len(batch.targets) {
		inPart = make(map[uint32]bool, len(publishedPart.Targets))
		for _, index := range publishedPart.Targets {
			inPart[index] = true
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, target := range batch.targets {
		if target.reachedAt != never || (inPart != nil && !inPart[target.ref.Target]) {
			continue
		}
		if err != nil && !partial {
			target.publishFailure = truncatedErrorText(err)
			continue
		}
		target.publishFailure = truncate(unreached[target.machine.name], maxLauncherErrorBytes)
		if target.publishFailure != "" {
			continue
		}
		target.reachedAt = now
		reachedAny = true
		// Check the target again now, because the delay before a ping starts when the launch reaches the machine.
		if target.heapIndex >= 0 {
			target.nextCheck = now
			t.heap.push(target)
		}
	}
	return reachedAny
}

// popTargetsDueForCheck removes and returns the targets in the heap whose next check is due.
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

// silenceSweepResult is the result of one check for silent targets: the outcomes to propose and the machines to ping.
type silenceSweepResult struct {
	ends   map[uint64][]saltpeter.TargetEnd // keyed by run number
	toPing []string
}

// checkDueTargets evaluates every target whose next check is due, using the settings and target states in view.
func (t *silenceTracker) checkDueTargets(view View, now time.Duration) (result silenceSweepResult) {
	due := t.popTargetsDueForCheck(now)
	if len(due) == 0 {
		return result
	}
	settings := view.Settings()
	stored := make([]*saltpeter.Target, len(due)) // nil for targets that are not in the replicated state
	lostAfter := make([]time.Duration, len(due))  // how long each target may be silent before it is assumed lost
	for i, target := range due {
		run, runExists := view.Run(target.ref.Run)
		if current, ok := view.Target(target.ref); ok && runExists {
			stored[i] = &current
			lostAfter[i] = max(run.LostAfter(), settings.LostAfter)
		}
	}
	result.ends = make(map[uint64][]saltpeter.TargetEnd)
	t.mu.Lock()
	defer t.mu.Unlock()
	for i, target := range due {
		if t.targets[target.ref] != target {
			// The target was removed while the lock was not held.
			continue
		}
		if stored[i] == nil || (stored[i].State.Final() && !stored[i].Back) {
			t.removeLocked(target)
			continue
		}
		decision := decideSilentTargetAction(target, stored[i].State, settings, lostAfter[i], now)
		if decision.end != nil {
			markUnreachableForCatchUp(view, target, decision.end)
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

// recordPing records the result of pinging machines. If conclusive is false, a missing response does not mean that the
// machine is down.
func (t *silenceTracker) recordPing(machines []string, answered map[string]bool, conclusive bool, now time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range machines {
		m := t.machines[name]
		if m == nil {
			continue
		}
		m.ping.running = false
		m.ping.endedAt = now
		m.ping.conclusive = conclusive
		m.ping.answered = answered[name]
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
