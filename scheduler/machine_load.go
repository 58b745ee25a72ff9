package scheduler

import (
	"slices"
	"time"
)

// When many jobs are due at once, a machine receives many launches (requests to start a wrapper), and handles them
// slowly. The leader avoids making that worse in two ways. It limits the launches that are pending on each machine. It
// also doesn't resend a launch to a machine that is still working through earlier ones.

const (
	// maxPendingLaunchesPerMachine limits how many launches one machine handles at a time. Salt forks a process for
	// each launch, which works for 0.2 s, so eight launches keep eight cores busy.
	//
	// A much higher limit wastes CPU time. In measurements, a launch took 165 to 230 ms with 4 to 16 in flight, and 280
	// to 310 ms with 300 in flight.
	maxPendingLaunchesPerMachine = 8
	// maxThrottledBatchSize is the largest batch that has to wait when all its machines are busy. Larger batches never
	// wait, because one of their many machines will soon be free anyway. Checking them all would also hold a lock that
	// every connecting wrapper needs.
	maxThrottledBatchSize = 16
)

// tryReserveMachineCapacity reports whether a batch may be launched now, or must wait because all its machines are
// busy. If it may be launched, the launch counts as pending on each machine until its wrapper connects or timeout
// passes.
func (t *silenceTracker) tryReserveMachineCapacity(batch *watchedLaunchBatch, now, timeout time.Duration) bool {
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

// isAwaitingWrapper reports whether the target's wrapper is still expected to connect. The wrapper has until timeout
// after tryReserveMachineCapacity let the launch go ahead, or longer if its machine is busy.
func (w *watchedTarget) isAwaitingWrapper(now, timeout time.Duration) bool {
	if w.admittedAt == never || w.wrapperSeen || w.failReason != "" {
		return false
	}
	deadline := w.admittedAt + timeout
	if now < deadline {
		return true
	}

	// The timeout has passed. Keep waiting if the machine is only slow, which shows in other wrappers still connecting.
	// But if a wrapper of a much later launch has connected, this launch has probably failed, and must not hold up
	// others.
	m := w.machine
	recentlyConnected := m.lastConnect != never && now < m.lastConnect+timeout
	overtakenByLaterLaunch := m.connectedUpTo >= deadline
	return recentlyConnected && !overtakenByLaterLaunch
}

const (
	// busyAfterConnectPeriod is how long a machine counts as busy after one of its wrappers connects. A machine with a
	// backlog of launches starts more than ten wrappers per second, so it never stops counting as busy.
	busyAfterConnectPeriod = 2 * time.Second
	// launchReorderTolerance is how far out of order a machine may handle its launches. If the machine handles a launch
	// that is newer by more than this, it must have missed the older launch.
	launchReorderTolerance = time.Second
	// maxBacklogAge is how far a machine may be behind on its launches and still count as working through a backlog.
	maxBacklogAge = time.Minute
)

// targetsOnBusyMachines returns the indexes of the batch's targets whose machines have a backlog. Such a machine has
// received the batch's launch, but is still working through earlier launches.
func (t *silenceTracker) targetsOnBusyMachines(batch *watchedLaunchBatch, now time.Duration) map[uint32]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := make(map[uint32]bool)
	for _, target := range batch.targets {
		// The sign of a backlog is a wrapper that has just connected for a slightly older launch.
		m := target.machine
		recentlyConnected := m.lastConnect != never && now < m.lastConnect+busyAfterConnectPeriod
		behindBy := batch.launch.Time().Sub(m.lastLaunch.Time())
		onEarlierLaunch := behindBy >= -launchReorderTolerance && behindBy < maxBacklogAge
		receivedLaunch := target.reachedAt != never
		if receivedLaunch && recentlyConnected && onEarlierLaunch {
			busy[target.ref.Target] = true
		}
	}
	return busy
}
