package scheduler

import (
	"context"
	"log/slog"
	"sync"

	"github.com/syscollective/saltpeter"
)

// leaderTermState holds all of the scheduler's state for one term as leader. Nothing in it outlives the term, so a
// clock reading or heartbeat from an earlier term can't be mistaken for a current one.
type leaderTermState struct {
	options     *Options
	term        uint64
	state       ReplicatedState
	log         *slog.Logger
	clock       *activeTimeClock
	silence     *silenceTracker
	reboots     *rebootDetector
	controllers *runControllerPool
	loop        *tickClaimLoop

	localResolves chan struct{} // semaphore for queries to a launcher that resolves targets on this host
	prefetcher    *targetPrefetcher
	newStandbys   *inbox[string] // machines on which a standby wrapper has just connected

	wrapperlessLaunches sync.WaitGroup // tracks wrapperlessLaunch goroutines, which may outlive their run's controller
}

func newLeaderTermState(s *Scheduler, term uint64) *leaderTermState {
	l := &leaderTermState{
		options: &s.options,
		term:    term,
		state:   s.options.State(term),
		log:     s.options.Logger.With("component", "scheduler", "term", term),
		clock:   newActiveTimeClock(),
		silence: newSilenceTracker(),
	}
	l.controllers = newRunControllerPool(l)
	l.prefetcher = newTargetPrefetcher(l)
	l.newStandbys = newInbox[string]()
	l.localResolves = make(chan struct{}, maxLocalResolves)
	l.reboots = newRebootDetector(l)
	l.loop = newTickClaimLoop(l, newTickPlanner())
	return l
}

// runScheduler runs the scheduler until ctx is done or the claim loop fails. It waits for all goroutines before it
// returns.
func (l *leaderTermState) runScheduler(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { l.controllers.superviseControllers(ctx) })
	wg.Go(func() { l.monitorSilentTargets(ctx) })
	wg.Go(func() { l.reboots.run(ctx) })
	wg.Go(func() { l.runCatchUpLoop(ctx) })
	wg.Go(func() { l.prefetcher.run(ctx) })
	wg.Go(func() { l.sendLaunchesToNewStandbys(ctx) })
	err := l.loop.run(ctx)
	cancel()
	wg.Wait()
	l.wrapperlessLaunches.Wait()
	return err
}

// launcherFor returns the launcher that settings select, or nil if there is none.
func (l *leaderTermState) launcherFor(settings *saltpeter.Settings) Launcher {
	return l.options.Launcher(settings)
}
