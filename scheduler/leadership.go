package scheduler

import (
	"context"
	"log/slog"
	"sync"

	"github.com/syscollective/saltpeter"
)

// leadership is all state of one leadership. Nothing in it outlives its term, so that no clock or heartbeat of an earlier
// term can be taken for one of this.
type leadership struct {
	options  *Options
	term     uint64
	state    ReplicatedState
	log      *slog.Logger
	clock    *runningClock
	silence  *silence
	restarts *restarts
	driver   *driver
	loop     *loop

	matching  chan struct{} // has a place for each question that a launcher answers on this host's own cores
	foresight *foresight
	late      *inbox[string] // machines on which a wrapper has begun to wait

	directRuns sync.WaitGroup // of what outlives the run that began it
}

func newLeadership(s *Scheduler, term uint64) *leadership {
	l := &leadership{
		options: &s.options, term: term, state: s.options.State(term),
		log: s.options.Logger.With("component", "scheduler", "term", term), clock: newRunningClock(), silence: newSilence(),
	}
	l.driver, l.foresight, l.late = newDriver(l), newForesight(l), newInbox[string]()
	l.matching = make(chan struct{}, matches)
	l.restarts = newRestarts(l)
	l.loop = newLoop(l, newPlanner())
	return l
}

// lead does the work until ctx or the loop ends.
func (l *leadership) lead(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { l.driver.driveRuns(ctx) })
	wg.Go(func() { l.watch(ctx) })
	wg.Go(func() { l.restarts.watch(ctx) })
	wg.Go(func() { l.foresight.prepare(ctx) })
	wg.Go(func() { l.handLate(ctx) })
	err := l.loop.claimUntilDone(ctx)
	cancel()
	wg.Wait()
	l.directRuns.Wait()
	return err
}

// launcherOf gives the launcher that settings name, nil if there is none.
func (l *leadership) launcherOf(set *saltpeter.Settings) Launcher { return l.options.Launcher(set) }
