package scheduler

import (
	"context"
	"sync"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// The sweep is the leader's periodic check for silent targets: machines in a run whose wrapper sends no sign of life.
// The silenceTracker decides what to do about each of them. This file carries out those decisions, by pinging machines
// and by passing outcomes to the runs' controllers.
//
// Times come from l.clock. It gives the time since this node became leader, as a Duration, and stands still while the
// process is suspended.

// maxPingClockLag is how long this process may be suspended while it pings a machine. After a longer suspension, a
// missing response doesn't prove that the machine is down.
const maxPingClockLag = 2 * time.Second

// monitorSilentTargets periodically looks for machines that have stopped reporting on a run. For each one, it either
// pings the machine or records that the machine's part of the run has ended. It runs until ctx is done, and advances
// l.clock on every pass.
func (l *leaderTermState) monitorSilentTargets(ctx context.Context) {
	var pings sync.WaitGroup
	defer pings.Wait()
	ticker := time.NewTicker(silenceSweepInterval)
	defer ticker.Stop()

	var scannedRuns map[uint64]*model.Run
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}

		view := l.state.View()
		now := l.clock.advance()
		scannedRuns = l.watchReconnectedTargets(view, scannedRuns, now)
		result := l.silence.checkDueTargets(view, now)
		for runNum, outcomes := range result.ends {
			l.controllers.queueTargetOutcomes(runNum, outcomes)
		}
		if len(result.toPing) > 0 {
			pings.Go(func() { l.pingMachines(ctx, result.toPing) })
		}
	}
}

// watchReconnectedTargets resumes monitoring any wrapper that was assumed lost but has reconnected. Such a wrapper
// could go silent again and block the job's next run forever.
//
// It returns the runs that those wrappers belong to. Pass the result to the next call as scannedRuns, to avoid
// rescanning unchanged runs.
func (l *leaderTermState) watchReconnectedTargets(
	view View, scannedRuns map[uint64]*model.Run, now time.Duration,
) map[uint64]*model.Run {
	var current map[uint64]*model.Run

	// Backs yields the runs that have a reconnected wrapper.
	view.ReconnectedRuns(func(run *model.Run) bool {
		if current == nil {
			current = make(map[uint64]*model.Run)
		}
		current[run.Num] = run
		if scannedRuns[run.Num] == run {
			return true // the same pointer means that the run has not changed
		}
		const firstTarget = 0
		view.TargetsOf(run.Num, firstTarget, func(t model.Target) bool {
			if t.Reconnected { // the wrapper has reconnected
				l.silence.watchReconnectedTarget(&t, now)
			}
			return true
		})
		return true
	})
	return current
}

// pingMachines pings the machines and records which of them responded.
func (l *leaderTermState) pingMachines(ctx context.Context, machines []string) {
	settings := l.state.View().Settings()
	launcher := l.launcherFor(settings)
	tracker := &pingResponseTracker{leader: l, pending: sets.Of(machines), responders: make(chan string, len(machines))}

	// A machine may respond although its wrapper never started. While the ping runs, fetch the launch errors of such
	// machines. The goroutine ends when tracker.responders is closed.
	var wg sync.WaitGroup
	wg.Go(func() { tracker.fetchLaunchErrorsOfResponders(ctx) })
	defer func() {
		close(tracker.responders)
		wg.Wait()
	}()

	// Ping the machines. The tracker reports each response to l.silence.
	clockStart := l.clock.now()
	realStart := time.Now()
	var err error
	if launcher == nil {
		err = errNoLauncher
	} else {
		pingCtx, cancel := context.WithTimeout(ctx, settings.PingTimeout)
		defer cancel()
		err = launcher.PingMachines(pingCtx, machines, tracker.recordResponse)
	}
	clockEnd := l.clock.now()
	if err != nil && ctx.Err() == nil {
		l.log.Warn("ping failed", "machines", len(machines), "err", err)
	}

	// Record the machines that didn't respond. They are not to blame if the ping failed, or if this process was
	// suspended.
	unresponsive := tracker.unresponsiveMachines(machines)
	suspendedFor := time.Since(realStart) - (clockEnd - clockStart)
	result := pingUnanswered
	if err != nil || suspendedFor > maxPingClockLag {
		result = pingInconclusive
	}
	l.silence.recordPing(unresponsive, result, clockEnd)
}
