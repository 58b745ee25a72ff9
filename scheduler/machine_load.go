package scheduler

import (
	"slices"
	"time"
)

const (
	// maxPendingLaunchesPerMachine limits how many launches one machine handles at a time. The Salt minion forks for
	// each launch and works for 0.2 s, so eight launches keep eight cores busy.
	//
	// A much higher limit wastes CPU time. With 4 to 16 launches in flight, each cost 165 to 230 ms. With 300 in
	// flight, each cost 280 to 310 ms.
	maxPendingLaunchesPerMachine = 8
	// maxThrottledBatchSize is the size limit for delaying a batch while all its machines are busy. Larger batches are
	// launched at once. One of their many machines will soon be free anyway, and checking them all would hold a lock
	// that every connecting wrapper needs.
	maxThrottledBatchSize = 16
)

// tryReserveMachineCapacity reports whether a batch may be launched now. If so, it counts the launch as pending on each
// of the batch's machines.
//
// A batch must wait while all its machines are at their limit of pending launches. Batches larger than
// maxThrottledBatchSize never wait.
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

// isAwaitingWrapper reports whether the target's wrapper is still expected to connect. The wait begins when
// tryReserveMachineCapacity admits the launch. It ends when the wrapper connects, the launch fails or the timeout
// passes. A busy machine gets extra time.
func (w *watchedTarget) isAwaitingWrapper(now, timeout time.Duration) bool {
	if w.admittedAt == never || w.reported || w.failReason != "" {
		return false
	}
	deadline := w.admittedAt + timeout
	if now < deadline {
		return true
	}
	// The machine is just busy if wrappers keep connecting for launches of about the same age. Wrappers for much later
	// launches suggest that this launch has failed, and a failed launch must not hold up others.
	m := w.machine
	recentlyConnected := m.lastConnect != never && now < m.lastConnect+timeout
	overtakenByLaterLaunch := m.connectedUpTo >= deadline
	return recentlyConnected && !overtakenByLaterLaunch
}

const (
	// busyAfterConnectPeriod is how long a machine counts as busy after one of its wrappers connects. A machine with a
	// backlog of launches stays busy, because it connects more than ten wrappers per second.
	busyAfterConnectPeriod = 2 * time.Second
	// launchReorderTolerance allows for machines that start launches out of order. Two launches may swap places if they
	// are at most this far apart.
	launchReorderTolerance = time.Second
	// maxBacklogAge is how far a machine may be behind on its launches and still count as working through a backlog.
	maxBacklogAge = time.Minute
)

// targetsOnBusyMachines returns the indexes of the batch's targets that are delayed by a backlog. Their machines have
// received this launch, but are still working through earlier launches.
func (t *silenceTracker) targetsOnBusyMachines(batch *watchedLaunchBatch, now time.Duration) map[uint32]bool {
	// The sign of a backlog is a wrapper that has just connected for a launch from the minute before this one. A
	// wrapper for a clearly newer launch means that the machine has missed this launch instead.
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := make(map[uint32]bool)
	for _, target := range batch.targets {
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
