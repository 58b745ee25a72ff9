package scheduler

import (
	"context"
	"errors"
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// errNoLauncher stands for a launcher's error where there is none.
var errNoLauncher = errors.New("no launcher is set up: see launcher in saltpeter_config")

// driver has one goroutine for each run that needs work. Whether a run was claimed by this leader or found at takeover makes no
// difference to it: both come from the replicated state.
type driver struct {
	l     *leadership
	fresh *inbox[uint64] // runs that changed and have no driver

	mu   sync.Mutex // guards runs
	runs map[uint64]*runDriver
}

func newDriver(l *leadership) *driver {
	return &driver{l: l, fresh: newInbox[uint64](), runs: make(map[uint64]*runDriver)}
}

// driveRuns starts a goroutine for each run that appears, until ctx ends, and waits for them.
func (d *driver) driveRuns(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	start := func(r *saltpeter.Run) bool {
		d.start(ctx, &wg, r.Num)
		return true
	}
	d.l.state.View().Unfinished(start)
	d.l.state.View().Backs(start)
	d.fresh.each(ctx, func(runs []uint64) {
		v := d.l.state.View()
		for _, num := range runs {
			if r, ok := v.Run(num); ok && toDrive(r) {
				start(r)
			}
		}
	})
}

// toDrive reports whether anything may have to be proposed for a run: it is not finished, or one of its machines came back
// after it was, and may fall silent again.
func toDrive(r *saltpeter.Run) bool { return !r.State.Final() || r.Backs > 0 }

func (d *driver) start(ctx context.Context, wg *sync.WaitGroup, num uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.runs[num] != nil {
		sleep.Wake(d.runs[num].ends.wake)
		return
	}
	r := newRunDriver(d.l, num)
	d.runs[num] = r
	wg.Go(func() {
		defer d.forget(r)
		r.drive(ctx)
	})
}

// forget takes out a run that needs no more work. If it changed while it ended, it is looked at again: one of its
// machines may have come back.
func (d *driver) forget(r *runDriver) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.runs, r.num)
	select {
	case <-r.ends.wake:
		d.fresh.add([]uint64{r.num})
	default:
	}
}

// changed wakes the runs that have a driver and notes the others.
func (d *driver) changed(runs []uint64) {
	if len(runs) == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, num := range runs {
		if r := d.runs[num]; r != nil {
			sleep.Wake(r.ends.wake)
		} else {
			d.fresh.add([]uint64{num})
		}
	}
}

// end has a run's goroutine propose outcomes.
func (d *driver) end(run uint64, ends []saltpeter.TargetEnd) {
	d.mu.Lock()
	r := d.runs[run]
	d.mu.Unlock()
	if r != nil {
		r.ends.add(ends)
	}
}

func (d *driver) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.runs)
}
