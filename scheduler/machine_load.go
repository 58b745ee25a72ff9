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

// targetsOnBusyMachines returns the indexes of the batch's targets whose machine has received the launch, but is still
// busy with earlier launches.
//
// A machine counts as busy if one of its wrappers has just connected, for a launch that is about as old as this one or
// up to a minute older. If wrappers for newer launches are connecting, the machine is not busy; it has missed this
// launch.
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

// tryReserveMachineCapacity reports whether a batch can be launched now without overloading its machines. If so, the
// launch counts toward each machine's limit on pending launches.
//
// It returns false only if every machine of the batch is at that limit, and the batch has at most maxThrottledBatchSize
// machines.
func (t *silenceTracker) tryReserveMachineCapacity(batch *watchedBatch, now, timeout time.Duration) bool {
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

// canAcceptLaunch reports whether the machine has fewer than maxPendingLaunchesPerMachine pending launches. A launch is
// pending while its wrapper is still expected to connect.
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

// isAwaitingWrapper reports whether the target's wrapper is still expected to connect. That is the case from when
// tryReserveMachineCapacity admits the launch until the wrapper connects, the launch fails or the timeout passes.
//
// The timeout is extended while the machine keeps connecting wrappers for launches of about the same age, because it is
// then just busy. Wrappers for much later launches don't extend it. They suggest that this launch has failed, and it
// must not hold up other launches.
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
