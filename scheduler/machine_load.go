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

// targetsOnBusyMachines returns the indexes of the batch's targets whose machine has received the launch but is still
// working through a backlog. A machine has a backlog if it is starting wrappers for launches that are no newer than
// this one, and only slightly older. A machine that is starting newer launches has missed this one instead.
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

// tryReserveMachineCapacity reports whether a batch can be launched now without overloading its machines. If so, it
// counts the launch against each machine's limit of pending launches. It refuses only a small batch whose machines are
// all at that limit.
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

// isAwaitingWrapper reports whether the target's launch has been released to its machine, and the wrapper is still
// expected to connect.
//
// The timeout is extended while wrappers from launches of about the same age keep connecting, because the machine is
// then just busy. Wrappers from much later launches don't extend it: this launch has then probably failed, and must not
// hold up the others.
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
