package scheduler

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/syscollective/saltpeter/internal/model"
)

// leaderTermState holds all of the scheduler's state for one term as leader. Nothing in it outlives the term, so a
// clock reading or heartbeat from an earlier term can't be mistaken for a current one.
type leaderTermState struct {
	options     *Options
	term        uint64
	state       ReplicatedState
	log         *slog.Logger
	clock       *activeTimeClock   // time as the leader, without the time in which the process was suspended
	silence     *silenceTracker    // detects wrappers and machines that go silent during a run
	reboots     *rebootDetector    // detects machines that reboot during a run
	controllers *runControllerPool // has one goroutine for each run that the leader must advance
	claimLoop   *tickClaimLoop     // creates a run whenever a job is due
	queue       *launchQueue       // limits the wrappers that await their grant
	newRuns     *launchQueue       // limits the runs whose machines are being committed
	saltQueue   *launchQueue       // limits the wrappers that Salt starts

	handshakesQueuedAt atomic.Int64 // a reading of clock, or 0
	saltFailingSince   sync.Map     // a reading of clock for each job whose large launches reach no machine

	// localResolves is a semaphore that enforces maxLocalResolves.
	localResolves chan struct{}
	prefetcher    *targetPrefetcher
	// newStandbys queues the machines whose standby wrappers may have become usable.
	newStandbys *inbox[string]
	suspects    *inbox[suspectGroup] // the targets that have begun to await a ruling

	// wrapperlessLaunches waits for the goroutines that follow commands without a wrapper. These goroutines may outlive
	// their run's controller.
	wrapperlessLaunches sync.WaitGroup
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
	l.controllers = &runControllerPool{leader: l, pending: newInbox[uint64](), controllers: map[uint64]*runController{}}
	l.queue = newLaunchQueue(l.clock)
	l.newRuns = newLaunchQueue(l.clock)
	l.saltQueue = newLaunchQueue(l.clock)
	l.saltQueue.minSize = minSaltWindowSize
	l.saltQueue.isCongested = l.areNewWrappersWaiting
	l.saltQueue.isOverloaded = l.isSaltQueueOverloaded
	l.prefetcher = newTargetPrefetcher(l)
	l.newStandbys = newInbox[string]()
	l.suspects = newInbox[suspectGroup]()
	l.localResolves = make(chan struct{}, maxLocalResolves)
	l.reboots = newRebootDetector(l)
	l.claimLoop = newTickClaimLoop(l, newTickPlanner())
	return l
}

// runScheduler runs all parts of the scheduler until ctx is done, or until claimLoop fails. It waits for all of
// their goroutines before it returns.
func (l *leaderTermState) runScheduler(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var wg sync.WaitGroup
	wg.Go(func() { l.controllers.superviseControllers(ctx) })
	wg.Go(func() { l.monitorSilentTargets(ctx) })
	wg.Go(func() { l.queue.resizeWhileBusy(ctx) })
	wg.Go(func() { l.newRuns.resizeWhileBusy(ctx) })
	wg.Go(func() { l.saltQueue.resizeWhileBusy(ctx) })
	wg.Go(func() { l.prefetcher.answerConfirmationRequests(ctx) })
	wg.Go(func() { l.reboots.run(ctx) })
	wg.Go(func() { l.runCatchUpLoop(ctx) })
	wg.Go(func() { l.prefetcher.run(ctx) })
	wg.Go(func() { l.sendLaunchesToNewStandbys(ctx) })
	wg.Go(func() { l.settleSuspects(ctx) })

	err := l.claimLoop.run(ctx)
	cancel()
	wg.Wait()
	l.wrapperlessLaunches.Wait()
	return err
}

// launcherFor returns the launcher that settings select, or nil if there is none.
func (l *leaderTermState) launcherFor(settings *model.Settings) Launcher {
	return l.options.Launcher(settings)
}
