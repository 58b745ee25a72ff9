package scheduler

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

// runController drives one job run from its creation to its end. Its goroutine works in steps, and decides each step
// from the replicated state. A finished run also needs a controller if a machine that was considered lost has
// reconnected, because that machine may go silent again.
type runController struct {
	leader *leaderTermState
	num    uint64
	// firstSeen is the time on the activeTimeClock when this leader first saw the run.
	firstSeen time.Duration
	// ends holds the target outcomes to propose. Its wake channel also signals that the run has changed.
	ends *inbox[saltpeter.TargetEnd]

	errorDelay        time.Duration // current backoff after a failed step
	resolveFailures   int           // consecutive failures to resolve the targets
	watchingInherited bool          // whether targets launched by earlier leaders are being watched
	batches           []*watchedLaunchBatch
	publisher         *launchPublisher   // publishes the newest batch
	lastWrapperless   saltpeter.LaunchID // newest launch that was checked for direct execution
}

func newRunController(l *leaderTermState, runNum uint64) *runController {
	return &runController{leader: l, num: runNum, firstSeen: l.clock.now(), ends: newInbox[saltpeter.TargetEnd]()}
}

// controllerStepResult specifies what a run controller does after a step.
type controllerStepResult int

const (
	stepAgain controllerStepResult = iota // take the next step immediately
	stepIdle                              // wait for the replicated state to change
	stepDone                              // stop, because the run needs no more work
)

// advanceUntilDone takes steps until the run needs no more work or ctx is done.
func (r *runController) advanceUntilDone(ctx context.Context) {
	defer r.cleanUp()
	for ctx.Err() == nil {
		next, err := r.performNextStep(ctx)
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
			case <-r.timerForStartDeadline():
			case <-r.nextSplayDelayTimer():
			}
		}
	}
}

// cleanUp stops the run's publisher and stops watching its targets.
func (r *runController) cleanUp() {
	r.publisher.stop()
	for _, batch := range r.batches {
		r.leader.silence.unwatchBatch(batch)
	}
}

// backOffAfterError logs a failed step and sleeps. The sleep grows with each consecutive failure, so that one broken
// run does not slow down the others.
func (r *runController) backOffAfterError(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, ok := r.leader.state.View().Run(r.num); !ok {
		// A backup without this run was restored in the meantime. The next step ends the controller.
		return
	}
	// CodeNoLeader affects all runs and means that the leadership is about to end, so it is not logged.
	if saltpeter.CodeOf(err) != saltpeter.CodeNoLeader {
		r.leader.log.Error("failed to advance run", "run", r.num, "err", err)
	}
	r.errorDelay = min(max(2*r.errorDelay, silenceSweepInterval), 30*time.Second)
	sleep.For(ctx, r.errorDelay)
}

// performNextStep performs the next action that the run's replicated state calls for.
func (r *runController) performNextStep(ctx context.Context) (controllerStepResult, error) {
	view := r.leader.state.View()
	run, ok := view.Run(r.num)
	if !ok || !needsRunController(run) {
		return stepDone, nil
	}
	if run.State.Final() {
		return r.endSilentTargetsOfFinishedRun(ctx)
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
			return stepAgain, r.checkTargetsWereSet(err)
		}
		return stepIdle, nil
	}
	if !r.watchingInherited {
		r.watchPreviousLeaderTargets(view)
		for _, batch := range r.batches {
			r.recordSplayDeadlines(batch, job)
		}
	}
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	counts := &run.Counts
	if late && counts[saltpeter.Waiting] > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num,
			buildNotStartedOutcomes(view, r.num, reason, saltpeter.Waiting))
	}
	switch {
	case counts[saltpeter.Launched] > 0:
		return r.ensureNewestBatchPublished(ctx, run, job)
	case run.Splay != nil:
		r.publisher.stop()
		splayDue := run.Splay.NextMillis != 0 && run.Splay.NextMillis <= r.leader.options.Wall().UnixMilli()
		if splayDue || view.FindsPlace(r.num) {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil
	case counts[saltpeter.Granted]+counts[saltpeter.Started] > 0:
		r.publisher.stop() // every wrapper of the batch has connected
		r.adoptWrapperlessLaunch(ctx, run, job)
		if len(view.UsesOf(r.num)) > 0 && view.FindsPlace(r.num) {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil
	case counts[saltpeter.Waiting] > 0 && len(view.UsesOf(r.num)) > 0 && !view.FindsPlace(r.num):
		return stepIdle, nil
	case counts[saltpeter.Waiting] > 0 && r.leader.wrapperlessLauncherFor(job) != nil:
		return r.launchWithoutWrappers(ctx, run, job)
	case counts[saltpeter.Waiting] > 0:
		return r.launchNextBatch(ctx, run, job)
	default:
		return stepIdle, nil
	}
}

// timerForStartDeadline returns a channel that fires when the run's start_within deadline passes. It returns nil if
// there is no deadline, or if nothing is waiting to start.
func (r *runController) timerForStartDeadline() <-chan time.Time {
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

// nextSplayDelayTimer returns a channel that fires when the run's next machine is due. It is for jobs that stagger
// their starts (splay).
//
// The channel is nil if no machine is left. It is also nil while an earlier machine is waiting for permission to start.
func (r *runController) nextSplayDelayTimer() <-chan time.Time {
	run, ok := r.leader.state.View().Run(r.num)
	if !ok || run.Splay == nil || run.Splay.NextMillis == 0 || run.Counts[saltpeter.Launched] > 0 {
		return nil
	}
	return time.After(max(time.UnixMilli(run.Splay.NextMillis).Sub(r.leader.options.Wall()), minSplayTimerDelay))
}

// minSplayTimerDelay is the shortest wait for the next machine's staggered start. A start can be due by the leader's
// clock, but not yet by the timestamps in the Raft log. The minimum prevents a busy loop in that case.
const minSplayTimerDelay = 20 * time.Millisecond

// buildNotStartedOutcomes returns a NotStarted outcome for each of the run's targets that is in one of the given
// states.
func buildNotStartedOutcomes(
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

// endSilentTargetsOfFinishedRun proposes the queued target outcomes of a run that has already finished. These outcomes
// arise when a lost machine reconnects and then goes silent again.
func (r *runController) endSilentTargetsOfFinishedRun(ctx context.Context) (controllerStepResult, error) {
	r.publisher.stop()
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	return stepIdle, nil
}
