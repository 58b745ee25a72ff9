package scheduler

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// runDriver takes one run from its creation to its end, and keeps watching it if a lost target reconnects. Its
// goroutine takes one step at a time, and derives each step from the replicated state.
type runDriver struct {
	leader *leadership
	num    uint64
	// firstSeen is the time on the running clock when this leader first saw the run.
	firstSeen time.Duration
	// ends holds the target outcomes to propose. Its wake channel also signals that the run has changed.
	ends *inbox[saltpeter.TargetEnd]

	errorDelay        time.Duration // current backoff after a failed step
	resolveFailures   int           // consecutive failures to resolve the targets
	watchingInherited bool          // whether targets launched by earlier leaders are being watched
	batches           []*watchedBatch
	publisher         *publisher         // publishes the newest batch
	lastDirectLaunch  saltpeter.LaunchID // newest launch that was checked for direct execution
}

func newRunDriver(l *leadership, num uint64) *runDriver {
	return &runDriver{leader: l, num: num, firstSeen: l.clock.now(), ends: newInbox[saltpeter.TargetEnd]()}
}

// stepResult specifies what a run driver does after a step.
type stepResult int

const (
	stepAgain stepResult = iota // take the next step immediately
	stepIdle                    // wait for the replicated state to change
	stepDone                    // stop, because the run needs no more work
)

// drive takes steps until the run needs no more work or ctx is done.
func (r *runDriver) drive(ctx context.Context) {
	defer r.cleanUp()
	for ctx.Err() == nil {
		next, err := r.step(ctx)
		switch {
		case err != nil:
			r.backOffAfterError(ctx, err)
		case next == stepDone:
			return
		case next == stepIdle:
			r.errorDelay = 0
			select {
			case <-ctx.Done():
			case <-r.ends.wake:
			case <-r.startDeadlineTimer():
			case <-r.splayTimer():
			}
		}
	}
}

// cleanUp stops the run's publisher and stops watching its targets.
func (r *runDriver) cleanUp() {
	r.publisher.stop()
	for _, batch := range r.batches {
		r.leader.silence.unwatchBatch(batch)
	}
}

// backOffAfterError logs a failed step and sleeps, longer after each consecutive failure. Such a failure means that
// something is wrong with this run, and the backoff keeps it from slowing down other runs.
func (r *runDriver) backOffAfterError(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, ok := r.leader.state.View().Run(r.num); !ok {
		// A backup without this run was restored in the meantime. The next step ends the driver.
		return
	}
	// CodeNoLeader affects all runs and means that the leadership is about to end, so it is not logged.
	if saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
		r.leader.log.Error("failed to advance run", "run", r.num, "err", err)
	}
	r.errorDelay = min(max(2*r.errorDelay, silenceSweepInterval), 30*time.Second)
	sleep.For(ctx, r.errorDelay)
}

// step performs the next action that the run's replicated state calls for.
func (r *runDriver) step(ctx context.Context) (stepResult, error) {
	view := r.leader.state.View()
	run, ok := view.Run(r.num)
	if !ok || !needsDriver(run) {
		return stepDone, nil
	}
	if run.State.Final() {
		return r.stepFinishedRun(ctx)
	}
	job, ok := view.Definition(run.Digest)
	if !ok {
		return stepIdle, fmt.Errorf("definition %s of run %s is not in the replicated state", run.Digest, run.ID)
	}
	deadline, reason := view.StartBy(r.num)
	late := deadline != 0 && r.leader.options.Wall().UnixMilli() >= deadline
	if run.State == saltpeter.RunClaimed {
		if view.Held(r.num) == nil {
			return r.resolveTargets(ctx, run, job)
		}
		if late {
			err := r.leader.state.EndRun(ctx, r.num, saltpeter.RunLaunchFailed, reason)
			return stepAgain, r.checkRunAdvanced(err)
		}
		return stepIdle, nil
	}
	if !r.watchingInherited {
		r.watchInheritedTargets(view)
		for _, batch := range r.batches {
			r.setSplayDeadlines(batch, job)
		}
	}
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	counts := &run.Counts
	if late && counts[saltpeter.Waiting] > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, notStartedEnds(view, r.num, reason, saltpeter.Waiting))
	}
	switch {
	case counts[saltpeter.Launched] > 0:
		return r.ensurePublished(ctx, run, job)
	case run.Splay != nil:
		r.publisher.stop()
		splayDue := run.Splay.NextMillis != 0 && run.Splay.NextMillis <= r.leader.options.Wall().UnixMilli()
		if splayDue || view.FindsPlace(r.num) {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil
	case counts[saltpeter.Granted]+counts[saltpeter.Started] > 0:
		r.publisher.stop() // every wrapper of the batch has connected
		r.adoptInheritedDirectRun(ctx, run, job)
		if len(view.UsesOf(r.num)) > 0 && view.FindsPlace(r.num) {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil
	case counts[saltpeter.Waiting] > 0 && len(view.UsesOf(r.num)) > 0 && !view.FindsPlace(r.num):
		return stepIdle, nil
	case counts[saltpeter.Waiting] > 0 && r.leader.directLauncherFor(job) != nil:
		return r.launchWithoutWrappers(ctx, run, job)
	case counts[saltpeter.Waiting] > 0:
		return r.launchNextBatch(ctx, run, job)
	default:
		return stepIdle, nil
	}
}

// startDeadlineTimer returns a channel that fires when the run's start_within deadline passes. It returns nil if there
// is no deadline, or if nothing is waiting to start.
func (r *runDriver) startDeadlineTimer() <-chan time.Time {
	view := r.leader.state.View()
	deadline, _ := view.StartBy(r.num)
	run, ok := view.Run(r.num)
	if deadline == 0 || !ok {
		return nil
	}
	if run.State != saltpeter.RunClaimed && run.Counts[saltpeter.Waiting] == 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(deadline).Sub(r.leader.options.Wall()), silenceSweepInterval))
}

// splayTimer returns a channel that fires when the splay delay of the run's next machine ends. It returns nil if there
// is no such machine, or if a launched target is still waiting for its grant.
func (r *runDriver) splayTimer() <-chan time.Time {
	run, ok := r.leader.state.View().Run(r.num)
	if !ok || run.Splay == nil || run.Splay.NextMillis == 0 || run.Counts[saltpeter.Launched] > 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(run.Splay.NextMillis).Sub(r.leader.options.Wall()), minSplayTimerDelay))
}

// minSplayTimerDelay is the shortest wait for the next machine's staggered start. It prevents a busy loop if the
// leader's clock is ahead of the times in its log entries.
const minSplayTimerDelay = 20 * time.Millisecond

// notStartedEnds returns a NotStarted outcome for each of the run's targets that is in one of the given states.
func notStartedEnds(
	view View, run uint64, reason string, states ...saltpeter.TargetState,
) (ends []saltpeter.TargetEnd) {
	view.TargetsOf(run, 0, func(t saltpeter.Target) bool {
		if slices.Contains(states, t.State) {
			ends = append(ends, saltpeter.TargetEnd{
				Target: t.Ref.Target, From: t.State, State: saltpeter.NotStarted, Text: reason,
			})
		}
		return true
	})
	return ends
}

// stepFinishedRun handles a finished run in which lost targets have reconnected. It only proposes outcomes for the
// targets that went silent again.
func (r *runDriver) stepFinishedRun(ctx context.Context) (stepResult, error) {
	r.publisher.stop()
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	return stepIdle, nil
}
