package scheduler

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A run starts its machines in one or more batches. For each batch, the run's controller first commits a launch (a
// request to start wrappers) to the Raft log. It then publishes the launch, which means sending it to the machines.
// From then on, the silence tracker watches the machines for signs of life.

// launchNextBatch launches the run on its next batch of machines. It commits the launch, and then begins sending it to
// those machines.
func (r *runController) launchNextBatch(
	ctx context.Context, run *model.Run, job *model.Job,
) (controllerStepResult, error) {
	r.publisher.stop() // does nothing if r.publisher is nil
	launch, err := r.leader.state.LaunchBatch(ctx, r.num, len(run.Batches))
	if err != nil {
		return stepAgain, fmt.Errorf("launch batch %d: %w", len(run.Batches), err)
	}
	if launch == nil {
		return r.nextStepAfterEmptyLaunch(run), nil
	}
	r.startPublishing(ctx, launch, job)
	return stepAgain, nil
}

// nextStepAfterEmptyLaunch decides what the controller does after it tried to launch a batch and found no machines. If
// the run has changed since runBeforeLaunch, the controller continues at once. Otherwise it waits for a change.
func (r *runController) nextStepAfterEmptyLaunch(runBeforeLaunch *model.Run) controllerStepResult {
	current, ok := r.readRun()
	unchanged := ok && current.Counts == runBeforeLaunch.Counts // Counts is the number of targets in each state
	if unchanged {
		return stepIdle
	}
	return stepAgain
}

// ensureNewestBatchPublished starts sending the run's newest batch to its machines, unless this controller has already
// done so.
func (r *runController) ensureNewestBatchPublished(
	ctx context.Context, run *model.Run, job *model.Job,
) (controllerStepResult, error) {
	newest := len(run.Batches) - 1
	if newest < 0 {
		return stepIdle, nil
	}
	alreadyPublished := r.publisher != nil && r.publisher.launch.ID == run.Batches[newest].Launch
	if alreadyPublished {
		return stepIdle, nil
	}

	// The batch is already committed, so LaunchBatch returns its original launch.
	launch, err := r.leader.state.LaunchBatch(ctx, r.num, newest)
	if err != nil {
		return stepAgain, fmt.Errorf("launch batch %d again: %w", newest, err)
	}
	if launch != nil {
		r.startPublishing(ctx, launch, job)
	}
	return stepIdle, nil
}

// startPublishing asks the given launch's machines to start their wrappers. It sends the request in the background, and
// monitors the machines in case they don't respond. If the run's previous launch is still being sent, startPublishing
// cancels the sending.
func (r *runController) startPublishing(ctx context.Context, launch *model.Launch, job *model.Job) {
	batch := r.getOrAddWatchedBatch(launch.ID)
	isTakenOver := len(batch.targets) > 0
	r.leader.silence.watchTargets(batch, r.num, launch.Targets, launch.Machines, batch.startedAt)
	r.recordSplayDeadlines(batch, job)

	r.publisher.stop()
	r.publisher = &launchPublisher{
		controller: r, launch: launch, job: job, batch: batch, settler: r.leader.disputeSettlerFor(job),
		held: newInbox[*model.Launch](), isTakenOver: isTakenOver,
	}
	r.publisher.holdSuspects()
	r.leader.silence.setPublisher(batch, r.publisher)
	r.publisher.start(ctx)
}

// watchPreviousLeaderTargets takes over the run's unfinished targets from an earlier leader. It starts watching the
// targets that were already launched, to detect machines that stop responding.
func (r *runController) watchPreviousLeaderTargets(view View) {
	r.watchingInherited = true

	// Group the targets by launch. In each Launch, Machines[i] is the machine of Targets[i].
	launches := make(map[model.LaunchID]*model.Launch)
	const fromFirstTarget = 0
	view.TargetsOf(r.num, fromFirstTarget, func(t model.Target) bool {
		if t.State == model.Waiting || t.State.Final() {
			return true
		}
		launch := launches[t.Launch]
		if launch == nil {
			launch = new(model.Launch)
			launches[t.Launch] = launch
		}
		launch.Targets = append(launch.Targets, t.Ref.Target)
		launch.Machines = append(launch.Machines, t.Machine)
		return true
	})

	// Heartbeats are not replicated, so silence counts from now.
	now := r.leader.clock.now()
	for id, launch := range launches {
		batch := &watchedLaunchBatch{launch: id, startedAt: now}
		r.batches = append(r.batches, batch)
		r.leader.silence.watchTargets(batch, r.num, launch.Targets, launch.Machines, now)
	}
}

// recordSplayDeadlines tells the silence tracker when each wrapper's start delay ends. The delays come from the job's
// splay setting, which staggers starts.
func (r *runController) recordSplayDeadlines(batch *watchedLaunchBatch, job *model.Job) {
	run, ok := r.readRun()
	if job.Splay == 0 || !ok {
		return
	}
	if run.Splay != nil {
		// In this run, the leader waits out each delay before it launches the machine. The wrappers don't wait.
		return
	}

	for _, launched := range run.Batches {
		if launched.Launch == batch.launch {
			elapsed := r.leader.options.WallClock().Sub(time.UnixMilli(launched.Millis))
			remainingDelay := func(machine string) time.Duration { return job.SplayDelay(machine) - elapsed }
			r.leader.silence.setSplayDelays(batch, r.leader.clock.now(), remainingDelay)
		}
	}
}

// getOrAddWatchedBatch returns the watchedLaunchBatch for the given launch ID, creating it if necessary.
func (r *runController) getOrAddWatchedBatch(id model.LaunchID) *watchedLaunchBatch {
	for _, batch := range r.batches {
		if batch.launch == id {
			return batch
		}
	}
	batch := &watchedLaunchBatch{launch: id, startedAt: r.leader.clock.now()}
	r.batches = append(r.batches, batch)
	return batch
}
