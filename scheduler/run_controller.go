package scheduler

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// Each unfinished run has a controller on the leader. The controller finds the run's machines (its targets), and
// launches them in batches. A target normally goes through these states:
//
//	Waiting -> Launched -> Granted (has permission to start) -> Started -> a final state
//
// The controller chooses each step from the replicated state, so a new leader simply continues where the old one
// stopped.

const (
	// minStepErrorDelay is the shortest time that a run controller sleeps after a failed step.
	minStepErrorDelay = 250 * time.Millisecond
	// maxStepErrorDelay is the longest time that a run controller sleeps after a failed step.
	maxStepErrorDelay = 30 * time.Second
	// minDeadlineTimerDelay is the shortest wait for a run's start deadline. It prevents a busy loop once the deadline
	// has passed.
	minDeadlineTimerDelay = 250 * time.Millisecond
	// minSplayTimerDelay is the shortest wait for a machine's staggered start (splay). It prevents a busy loop when the
	// start is due by the leader's clock, but not yet by the timestamps in the Raft log.
	minSplayTimerDelay = 20 * time.Millisecond
	// maxIdleTime is how long a run controller waits before it looks at its run unasked. So a missed wake-up only
	// delays the run.
	maxIdleTime = 30 * time.Second
)

// runController drives one run of a job from its creation to its end. It has its own goroutine, which works in steps
// and chooses each step from the replicated state.
type runController struct {
	leader *leaderTermState
	num    uint64 // the run's number
	// firstSeen is the time on the activeTimeClock when this leader first saw the run.
	firstSeen time.Duration
	// ends queues target outcomes for the controller to propose. Its wake channel is also used to wake the controller
	// when the run changes.
	ends *inbox[model.TargetEnd]
	// hasHadSuspect is true once one of the run's machines has needed a ruling; see disputes.go.
	hasHadSuspect atomic.Bool

	errorDelay        time.Duration         // current backoff after a failed step
	resolveFailures   int                   // consecutive failures to resolve the targets
	watchingInherited bool                  // whether targets launched by earlier leaders are being watched
	batches           []*watchedLaunchBatch // batches that are watched for silence
	publisher         *launchPublisher      // sends the newest batch to its machines; stop is safe on nil
	lastWrapperless   model.LaunchID        // launch that adoptWrapperlessLaunch can skip
	locatedAt         time.Time             // when locateNextBatch last finished
	stopReboots       func()                // ends superviseReboots; nil if that doesn't run
}

func newRunController(l *leaderTermState, runNum uint64) *runController {
	return &runController{leader: l, num: runNum, firstSeen: l.clock.now(), ends: newInbox[model.TargetEnd]()}
}

// controllerStepResult specifies what a run controller does after a step.
type controllerStepResult int

const (
	// stepAgain makes a run controller take its next step immediately.
	stepAgain controllerStepResult = iota
	// stepIdle makes a run controller wait until its run changes or one of the run's timers fires.
	stepIdle
	// stepDone makes a run controller stop, because its run needs no more work.
	stepDone
)

// advanceUntilDone is the controller's main loop. It returns when the run needs no more work or ctx is done.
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
			case <-time.After(maxIdleTime):
			}
		}
	}
}

// performNextStep reads the run from the replicated state, and does the next thing that the run needs.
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
	tooLateToStart, lateReason := r.leader.isTooLateToStart(view, r.num)

	// A claimed run has no targets yet. It gets them unless it is queued behind an earlier run.
	if run.State == model.RunClaimed {
		isQueued := view.BlockingRun(r.num) != nil
		if !isQueued {
			return r.resolveTargets(ctx, run, job)
		}
		if tooLateToStart {
			err := r.leader.state.EndRun(ctx, r.num, model.RunLaunchFailed, lateReason)
			return stepAgain, r.checkTargetsWereSet(err) // also checks proposals that end the run
		}
		return stepIdle, nil
	}

	// Take over any targets that an earlier leader launched.
	if !r.watchingInherited {
		r.watchPreviousLeaderTargets(view) // sets r.watchingInherited, and adds to r.batches
		for _, batch := range r.batches {
			r.recordSplayDeadlines(batch, job)
		}
		if r.findSuspectsOfInheritedRun(ctx, run, job) {
			return stepAgain, nil
		}
	}

	if job.Reboot != nil && r.stopReboots == nil {
		r.startSupervisingReboots(ctx, job)
	}

	// End targets before launching more: first those with a queued outcome, then those that missed the deadline.
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	if tooLateToStart && run.Counts[model.Waiting] > 0 {
		ends := buildNotStartedOutcomes(view, r.num, lateReason, model.Waiting)
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}

	return r.advanceBatches(ctx, view, run, job)
}

func (l *leaderTermState) isTooLateToStart(view View, run uint64) (isLate bool, reason string) {
	deadline, reason := view.StartDeadline(run)
	return deadline != 0 && l.options.WallClock().UnixMilli() >= deadline, reason
}

// advanceBatches moves a run through its batches of machines. It makes sure that the current batch gets started, and
// launches the next batch when its turn comes.
func (r *runController) advanceBatches(
	ctx context.Context, view View, run *model.Run, job *model.Job,
) (controllerStepResult, error) {
	// A job can use limited resources. Each of its machines then needs a free slot in order to start. isWaitOver
	// is false unless a machine is waiting for a slot, and can get one now or no longer needs one.
	usesResources := func() bool { return len(view.ResourcesOfRun(r.num)) > 0 }
	isWaitOver := func() bool {
		return view.HasFreeSlot(r.num) || view.NextLaunchEndsTargets(r.num, r.leader.options.WallClock().UnixMilli())
	}

	counts := &run.Counts
	switch {
	case counts[model.Launched] > 0:
		// Some machines of the current batch have no permission to start yet.
		return r.ensureNewestBatchPublished(ctx, run, job)

	case run.Splay != nil:
		// The run staggers its starts. Each machine is launched when its own delay has passed.
		r.publisher.stop()
		splayDue := run.Splay.NextMillis != 0 && run.Splay.NextMillis <= r.leader.options.WallClock().UnixMilli()
		if splayDue || isWaitOver() {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil

	case counts[model.Granted]+counts[model.Started] > 0:
		// The current batch is running. More machines can start only if they were waiting for a slot.
		r.publisher.stop() // every wrapper of the batch has connected
		r.adoptWrapperlessLaunch(ctx, run, job)
		if usesResources() && isWaitOver() {
			return r.launchNextBatch(ctx, run, job)
		}
		return stepIdle, nil

	case counts[model.Waiting] > 0:
		// Nothing is running, and machines are waiting for their turn.
		if usesResources() && !isWaitOver() {
			return stepIdle, nil
		}
		if r.leader.wrapperlessLauncherFor(job) != nil {
			return r.launchWithoutWrappers(ctx, run, job)
		}
		return r.launchNextBatch(ctx, run, job)

	default:
		return stepIdle, nil
	}
}

// endSilentTargetsOfFinishedRun commits the queued outcomes of machines that went silent after the run finished. This
// can happen when a lost machine reconnects and then stops responding again.
func (r *runController) endSilentTargetsOfFinishedRun(ctx context.Context) (controllerStepResult, error) {
	r.publisher.stop()
	if ends := r.ends.drain(); len(ends) > 0 {
		return stepAgain, r.leader.state.EndTargets(ctx, r.num, ends)
	}
	return stepIdle, nil
}

// backOffAfterError logs a failed step and sleeps. The sleep grows with each consecutive failure, so that one broken
// run does not slow down the others.
func (r *runController) backOffAfterError(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if _, ok := r.readRun(); !ok {
		// A backup without this run was restored in the meantime. The next step ends the controller.
		return
	}
	// CodeNoLeader affects all runs and means that the leadership is about to end, so it is not logged.
	if model.CodeOf(err) != model.CodeNoLeader {
		r.leader.log.Error("failed to advance run", "run", r.num, "err", err)
	}

	r.errorDelay = clamp(2*r.errorDelay, minStepErrorDelay, maxStepErrorDelay)
	sleep.For(ctx, r.errorDelay)
}

// cleanUp stops sending the run's launch, and stops watching the run's targets for silence.
func (r *runController) cleanUp() {
	r.publisher.stop()
	if r.stopReboots != nil {
		r.stopReboots()
	}
	for _, batch := range r.batches {
		r.leader.silence.unwatchBatch(batch)
	}
}

// timerForStartDeadline returns a channel that fires when the run's deadline for starting machines (start_within)
// passes. It returns nil if there is no deadline, or if nothing is waiting to start.
func (r *runController) timerForStartDeadline() <-chan time.Time {
	view := r.leader.state.View()
	deadline, _ := view.StartDeadline(r.num)
	run, ok := view.Run(r.num)
	if deadline == 0 || !ok {
		return nil
	}
	waitingToStart := run.State == model.RunClaimed || run.Counts[model.Waiting] != 0
	if !waitingToStart {
		return nil
	}
	remaining := time.UnixMilli(deadline).Sub(r.leader.options.WallClock())
	return time.After(max(remaining, minDeadlineTimerDelay))
}

// nextSplayDelayTimer returns a channel that fires when it is time to launch the run's next machine. This applies only
// to jobs that stagger their machines with the "splay" setting. It returns nil if there is nothing to wait for.
func (r *runController) nextSplayDelayTimer() <-chan time.Time {
	run, ok := r.readRun()
	if !ok || run.Splay == nil {
		return nil
	}
	if run.Splay.NextMillis == 0 {
		return nil // no machine is left
	}
	if run.Counts[model.Launched] > 0 {
		return nil // an earlier machine is still waiting for permission to start
	}
	remaining := time.UnixMilli(run.Splay.NextMillis).Sub(r.leader.options.WallClock())
	return time.After(max(remaining, minSplayTimerDelay))
}

// buildNotStartedOutcomes returns a NotStarted outcome for each of the run's targets that is in one of the given
// states.
func buildNotStartedOutcomes(
	view View, run uint64, reason string, states ...model.TargetState,
) (ends []model.TargetEnd) {
	const firstTarget = 0
	view.TargetsOf(run, firstTarget, func(t model.Target) bool {
		if slices.Contains(states, t.State) {
			ends = append(ends, model.TargetEnd{
				Target: t.Ref.Target, From: t.State, State: model.NotStarted, Text: reason,
			})
		}
		return true
	})
	return ends
}

// readRun returns the run as it is now, or false if it was deleted.
func (r *runController) readRun() (*model.Run, bool) { return r.leader.state.View().Run(r.num) }
