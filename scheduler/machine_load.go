package scheduler

import (
	"slices"
	"time"
)

const (
	// busyAfterConnectPeriod is how long a machine counts as busy with launches after one of its wrappers connects. A
	// busy machine starts more than ten wrappers per second.
	busyAfterConnectPeriod = 2 * time.Second
	// launchReorderTolerance is the largest time between two launches that a machine may still start out of order.
	launchReorderTolerance = time.Second
)

// targetsOnBusyMachines returns the indexes of a batch's targets whose machines have received the launch, but are still
// starting wrappers for slightly older or equally old launches. A machine that is already starting newer launches has
// missed this one, and does not count as busy.
func (t *silenceTracker) targetsOnBusyMachines(batch *watchedBatch, now time.Duration) map[uint32]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := make(map[uint32]bool)
	for _, target := range batch.targets {
		m := target.machine
		recentlyConnected := m.lastConnect != never && now < m.lastConnect+busyAfterConnectPeriod
		lag := batch.launch.Time().Sub(m.lastLaunch.Time())
		catchingUp := lag >= -launchReorderTolerance && lag < time.Minute
		if target.reachedAt != never && recentlyConnected && catchingUp {
			busy[target.ref.Target] = true
		}
	}
	return busy
}

const (
	// maxPendingLaunchesPerMachine is the number of launches that are sent to one machine at a time. The minion forks
	// for each launch and works for 0.2 s, so this many keep eight cores busy. Many more slow each other down: a launch
	// cost the host 280 to 310 ms of CPU time with 300 in flight, but only 165 to 230 ms with 4 to 16.
	maxPendingLaunchesPerMachine = 8
	// maxThrottledBatchSize is the largest batch that is held back until one of its machines can accept another launch.
	// In a larger batch, some machine is soon ready anyway, and searching for that machine would block every connecting
	// wrapper.
	maxThrottledBatchSize = 16
)

// tryAdmitBatch reports whether a batch may be published now without overloading its machines, and if so marks its
// targets as admitted. A small batch is admitted only if at least one of its machines can accept another launch.
func (t *silenceTracker) tryAdmitBatch(batch *watchedBatch, now, timeout time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hasCapacity := func(target *watchedTarget) bool { return target.machine.canAcceptLaunch(now, timeout) }
	mayWait := len(batch.targets) > 0 && len(batch.targets) <= maxThrottledBatchSize
	if mayWait && !slices.ContainsFunc(batch.targets, hasCapacity) {
		return false
	}
	for _, target := range batch.targets {
		target.admittedAt = now
	}
	return true
}

// canAcceptLaunch reports whether fewer than maxPendingLaunchesPerMachine wrappers are still expected to connect from
// the machine.
func (m *watchedMachine) canAcceptLaunch(now, timeout time.Duration) bool {
	pending := 0
	for _, target := range m.targets {
		if target.isAwaitingWrapper(now, timeout) {
			pending++
			if pending == maxPendingLaunchesPerMachine {
				return false
			}
		}
	}
	return true
}

// isAwaitingWrapper reports whether the launch was admitted to the target's machine and the wrapper is still expected
// to connect.
//
// The timeout is extended while other wrappers that were admitted at about the same time keep connecting, because the
// machine is then just busy. If wrappers that were admitted much later connect, this launch has probably failed and
// must not hold up the others.
func (w *watchedTarget) isAwaitingWrapper(now, timeout time.Duration) bool {
	if w.admittedAt == never || w.reported || w.failReason != "" {
		return false
	}
	deadline := w.admittedAt + timeout
	if now < deadline {
		return true
	}
	m := w.machine
	recentlyConnected := m.lastConnect != never && now < m.lastConnect+timeout
	return recentlyConnected && m.connectedUpTo < deadline
}
