package scheduler

import (
	"slices"
	"time"
)

const (
	// busyPeriod is how long after a wrapper connects its machine is considered to be working through its launches. A
	// busy machine starts more than ten wrappers per second.
	busyPeriod = 2 * time.Second
	// maxLaunchReorder is the largest time between two launches that a machine may still start out of order.
	maxLaunchReorder = time.Second
)

// busyTargets returns the indexes of the targets in batch whose machines have received the launch, but are still
// starting launches of the same age or slightly older. A machine that is already starting newer launches has missed
// this launch, and does not count as busy.
func (t *silenceTracker) busyTargets(batch *watchedBatch, now time.Duration) map[uint32]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := make(map[uint32]bool)
	for _, target := range batch.targets {
		m := target.machine
		recentlyConnected := m.lastConnect != never && now < m.lastConnect+busyPeriod
		lag := batch.launch.Time().Sub(m.lastLaunch.Time())
		catchingUp := lag >= -maxLaunchReorder && lag < time.Minute
		if target.reachedAt != never && recentlyConnected && catchingUp {
			busy[target.ref.Target] = true
		}
	}
	return busy
}

const (
	// maxPendingLaunches is the number of launches that are sent to one machine at a time. The minion forks for each
	// launch and works for 0.2 s, so this many keep eight cores busy. Many more slow each other down. With 300 at once,
	// each cost the host 280 to 310 ms of CPU time, compared with 165 to 230 ms with 4 to 16 in flight.
	maxPendingLaunches = 8
	// maxQueuedBatchSize is the largest batch that waits for a machine to have capacity. In a larger batch, some
	// machine soon has capacity anyway, and searching for it would block every connecting wrapper.
	maxQueuedBatchSize = 16
)

// admit reports whether batch may be published now, and if so marks its targets as admitted. A small batch is admitted
// only if at least one of its machines has capacity for another launch.
func (t *silenceTracker) admit(batch *watchedBatch, now, timeout time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	hasCapacity := func(target *watchedTarget) bool { return target.machine.hasCapacity(now, timeout) }
	mayWait := len(batch.targets) > 0 && len(batch.targets) <= maxQueuedBatchSize
	if mayWait && !slices.ContainsFunc(batch.targets, hasCapacity) {
		return false
	}
	for _, target := range batch.targets {
		target.admittedAt = now
	}
	return true
}

// hasCapacity reports whether the machine has fewer than maxPendingLaunches pending launches.
func (m *watchedMachine) hasCapacity(now, timeout time.Duration) bool {
	pending := 0
	for _, target := range m.targets {
		if target.isPending(now, timeout) {
			pending++
			if pending == maxPendingLaunches {
				return false
			}
		}
	}
	return true
}

// isPending reports whether the target was admitted and its wrapper is still expected to connect.
//
// The wrapper may take longer than timeout while other wrappers that were admitted at about the same time keep
// connecting, because the machine is then just busy. If wrappers that were admitted much later connect, this launch has
// probably failed and must not hold up the others.
func (w *watchedTarget) isPending(now, timeout time.Duration) bool {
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
