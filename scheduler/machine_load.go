package scheduler

import (
	"context"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// When many jobs are due at once, a machine receives many launches (requests to start a wrapper), and handles them
// slowly. The leader avoids making that worse in two ways. It limits the launches that are pending on each machine. It
// also doesn't resend a launch to a machine that is still working through earlier ones.
//
// Points in time, such as now and admittedAt, are readings of the leader's activeTimeClock, or never.

const (
	// maxPendingLaunchesPerMachine limits how many launches one machine handles at a time. Each launch forks a Salt
	// process that uses a core for about 0.2 s, so this limit suits a machine with eight cores.
	//
	// A much higher limit wastes CPU time. A launch was measured at about 200 ms with 4 to 16 concurrent launches, but
	// about 300 ms with 300 of them.
	maxPendingLaunchesPerMachine = 8
	// maxThrottledBatchSize is the size of the largest batch of machines that can be throttled. A throttled batch waits
	// while all of its machines are busy.
	//
	// Larger batches never wait, because one of their machines will soon be free anyway. Checking so many machines
	// would also hold a lock for too long, and block wrappers from connecting.
	maxThrottledBatchSize = 16
)

// tryReserveMachineCapacity reserves capacity for one launch on each machine in the batch. It returns false if all of
// the machines are busy and the batch must wait. A reservation ends when the wrapper on that machine connects, or after
// the given timeout.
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

// isAwaitingWrapper reports whether the target's wrapper is still expected to connect. The timeout begins when the
// launch is allowed to go ahead. It is extended if the machine is busy.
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
	// connectedUpTo is the latest admittedAt among the targets whose wrapper has connected.
	overtakenByLaterLaunch := m.connectedUpTo >= deadline
	return recentlyConnected && !overtakenByLaterLaunch
}

const (
	// busyAfterConnectPeriod is how long a machine counts as busy after one of its wrappers connects. A machine with a
	// backlog starts more than ten wrappers per second, so it stays busy until the backlog is gone.
	busyAfterConnectPeriod = 2 * time.Second
	// launchReorderTolerance is how far out of order a machine may handle its launches. A pending launch counts as
	// missed if the machine has already handled a launch that is newer by more than this duration.
	launchReorderTolerance = time.Second
	// maxBacklogAge is how far a machine may fall behind on its launches and still be considered busy. Beyond that, a
	// backlog no longer explains why the machine is silent.
	maxBacklogAge = time.Minute
)

// targetsOnBusyMachines finds the machines that have received this batch's launch request, but are still busy with
// earlier requests. It returns them as a set of indexes into the run's targets.
func (t *silenceTracker) targetsOnBusyMachines(batch *watchedLaunchBatch, now time.Duration) map[uint32]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	busy := make(map[uint32]bool)
	for _, target := range batch.targets {
		// The sign of a backlog is a wrapper that has just connected for a slightly older launch.
		m := target.machine
		recentlyConnected := m.lastConnect != never && now < m.lastConnect+busyAfterConnectPeriod
		// lastLaunch is that wrapper's launch. If it is newer than this batch's, behindBy is negative.
		behindBy := batch.launch.Time().Sub(m.lastLaunch.Time())
		onEarlierLaunch := behindBy >= -launchReorderTolerance && behindBy < maxBacklogAge
		receivedLaunch := target.reachedAt != never
		if receivedLaunch && recentlyConnected && onEarlierLaunch {
			busy[target.ref.Target] = true
		}
	}
	return busy
}

// busyUntil returns until when a launch that was sent at sentAt counts as slow rather than lost, because its wrappers
// keep connecting. Repeats and pings would only slow Salt further. The tracker's lock must be held.
func (b *watchedLaunchBatch) busyUntil(sentAt time.Duration, settings *model.Settings) time.Duration {
	if b.lastConnect < sentAt {
		return 0
	}
	return min(b.lastConnect+busyAfterConnectPeriod, sentAt+settings.StartWindow/4)
}

// waitWhileSaltIsBusy waits until busyUntil, unless the job's start_within is running out.
func (p *launchPublisher) waitWhileSaltIsBusy(ctx context.Context, sentAt time.Duration, settings *model.Settings) {
	leader := p.controller.leader
	for {
		leader.silence.mu.Lock()
		wait := p.batch.busyUntil(sentAt, settings) - leader.clock.now()
		leader.silence.mu.Unlock()
		if wait <= 0 || !p.hasTimeToWait() || !sleep.For(ctx, wait) {
			return
		}
	}
}
