package scheduler

import (
	"context"
	"errors"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// errNoLauncher is used in place of a launcher's error when no launcher is configured.
var errNoLauncher = errors.New("no launcher is set up: see launcher in saltpeter_config")

// driverPool runs a goroutine, called a driver, for each run that the leader must advance. It finds runs in the
// replicated state, so it treats runs inherited from an earlier leader like any other.
type driverPool struct {
	leader  *leadership
	pending *inbox[uint64] // numbers of changed runs that have no driver

	mu      sync.Mutex // guards drivers
	drivers map[uint64]*runDriver
}

func newDriverPool(l *leadership) *driverPool {
	return &driverPool{leader: l, pending: newInbox[uint64](), drivers: make(map[uint64]*runDriver)}
}

// driveRuns starts a driver for each run that needs one, until ctx is done. It then waits for the drivers to exit.
func (p *driverPool) driveRuns(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	start := func(run *saltpeter.Run) bool {
		p.startOrWakeDriver(ctx, &wg, run.Num)
		return true
	}
	p.leader.state.View().Unfinished(start)
	p.leader.state.View().Backs(start)
	p.pending.consume(ctx, func(runs []uint64) {
		view := p.leader.state.View()
		for _, num := range runs {
			if run, ok := view.Run(num); ok && needsDriver(run) {
				start(run)
			}
		}
	})
}

// needsDriver reports whether the leader must keep advancing or watching a run. That is the case if the run is
// unfinished, or if one of its targets reconnected and may go silent again.
func needsDriver(run *saltpeter.Run) bool { return !run.State.Final() || run.Backs > 0 }

// startOrWakeDriver starts the goroutine that advances a run, or wakes that goroutine if it exists.
func (p *driverPool) startOrWakeDriver(ctx context.Context, wg *sync.WaitGroup, num uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.drivers[num] != nil {
		sleep.Wake(p.drivers[num].ends.wake)
		return
	}
	driver := newRunDriver(p.leader, num)
	p.drivers[num] = driver
	wg.Go(func() {
		defer p.remove(driver)
		driver.drive(ctx)
	})
}

// remove unregisters a driver that has exited. If its run changed while the driver was exiting, the run is checked
// again, because a target may have reconnected.
func (p *driverPool) remove(driver *runDriver) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.drivers, driver.num)
	select {
	case <-driver.ends.wake:
		p.pending.add([]uint64{driver.num})
	default:
	}
}

// notifyChanged wakes the drivers of the given runs, and queues the runs that have no driver.
func (p *driverPool) notifyChanged(runs []uint64) {
	if len(runs) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, num := range runs {
		if driver := p.drivers[num]; driver != nil {
			sleep.Wake(driver.ends.wake)
		} else {
			p.pending.add([]uint64{num})
		}
	}
}

// proposeEnds passes target outcomes to the run's driver, which proposes them. It does nothing if the run has no
// driver.
func (p *driverPool) proposeEnds(run uint64, ends []saltpeter.TargetEnd) {
	p.mu.Lock()
	driver := p.drivers[run]
	p.mu.Unlock()
	if driver != nil {
		driver.ends.add(ends)
	}
}

func (p *driverPool) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.drivers)
}
