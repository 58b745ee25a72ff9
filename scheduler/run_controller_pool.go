package scheduler

import (
	"context"
	"sync"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// runControllerPool manages one runController goroutine for each job run that the leader must advance. It finds the
// runs in the replicated state, so runs started by an earlier leader need no special handling.
type runControllerPool struct {
	leader  *leaderTermState
	pending *inbox[uint64] // numbers of changed runs that have no controller

	mu          sync.Mutex // guards controllers
	controllers map[uint64]*runController
}

// superviseControllers starts a controller for each run that needs one, until ctx is done. It then waits for the
// controllers to exit.
func (p *runControllerPool) superviseControllers(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	start := func(run *model.Run) bool {
		p.startOrWakeController(ctx, &wg, run.Num)
		return true // keep iterating
	}

	// Start with the runs that exist already: unfinished runs, and runs in which a lost machine has come back
	// (ReconnectedRuns).
	p.leader.state.View().UnfinishedRuns(start)
	p.leader.state.View().ReconnectedRuns(start)

	// From then on, look only at the runs that change.
	p.pending.consume(ctx, func(runs []uint64) {
		// Creating thousands of runs takes several log entries. Wait for all of them. A controller that started earlier
		// would only slow those entries down, because its own commands come after them in the log.
		p.leader.claimLoop.waitForInFlightClaims()
		view := p.leader.state.View()
		for _, num := range runs {
			if run, ok := view.Run(num); ok && needsRunController(run) {
				start(run)
			}
		}
	})
}

// needsRunController reports whether the leader must keep watching the given run. That is true of every unfinished run.
// It is also true of a finished run in which a lost machine has reconnected, because the machine may go silent again.
func needsRunController(run *model.Run) bool { return !run.State.Final() || run.ReconnectedTargets > 0 }

// startOrWakeController starts the goroutine that manages the given run. If that goroutine already exists, it is woken
// instead.
func (p *runControllerPool) startOrWakeController(ctx context.Context, wg *sync.WaitGroup, runNum uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.controllers[runNum] != nil {
		// The wake channel of the controller's outcome queue (ends) also signals that the run has changed.
		sleep.NotifyNonBlocking(p.controllers[runNum].ends.wake)
		return
	}
	controller := newRunController(p.leader, runNum)
	p.controllers[runNum] = controller
	wg.Go(func() {
		defer p.remove(controller)
		controller.advanceUntilDone(ctx)
	})
}

// remove unregisters a controller that has exited.
func (p *runControllerPool) remove(controller *runController) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.controllers, controller.num)

	// A pending wake-up means that the run changed while its controller was exiting, for example because a machine
	// reconnected. The run may then need a new controller.
	select {
	case <-controller.ends.wake:
		p.pending.add([]uint64{controller.num})
	default:
	}
}

// notifyRunsChanged wakes the controllers of the given runs. It queues any run that has no controller. The pool later
// decides whether to start a controller for that run.
func (p *runControllerPool) notifyRunsChanged(runs []uint64) {
	if len(runs) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, num := range runs {
		if controller := p.controllers[num]; controller != nil {
			sleep.NotifyNonBlocking(controller.ends.wake)
		} else {
			p.pending.add([]uint64{num})
		}
	}
}

// queueTargetOutcomes hands the final outcomes of targets to their run's controller, which proposes them to the Raft
// log. It does nothing if the run has no controller.
func (p *runControllerPool) queueTargetOutcomes(run uint64, outcomes []model.TargetEnd) {
	if controller := p.find(run); controller != nil {
		controller.ends.add(outcomes)
	}
}

// find returns nil if the run has no controller.
func (p *runControllerPool) find(run uint64) *runController {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.controllers[run]
}

func (p *runControllerPool) controllerCount() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.controllers)
}
