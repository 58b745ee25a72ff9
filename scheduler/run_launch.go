package scheduler

import (
	"context"
	"fmt"
	"time"

	"github.com/syscollective/saltpeter"
)

// watchInheritedTargets starts watching the targets that were already in progress when this leader took over the run.
func (r *runDriver) watchInheritedTargets(view View) {
	r.watchingInherited = true
	launches := make(map[saltpeter.LaunchID]*saltpeter.Launch)
	view.TargetsOf(r.num, 0, func(t saltpeter.Target) bool {
		if t.State != saltpeter.Waiting && !t.State.Final() {
			launch := launches[t.Launch]
			if launch == nil {
				launch = new(saltpeter.Launch)
				launches[t.Launch] = launch
			}
			launch.Targets = append(launch.Targets, t.Ref.Target)
			launch.Machines = append(launch.Machines, t.Machine)
		}
		return true
	})
	now := r.leader.clock.now()
	for id, launch := range launches {
		batch := &watchedBatch{launch: id, startedAt: now}
		r.batches = append(r.batches, batch)
		r.leader.silence.watch(batch, r.num, launch.Targets, launch.Machines, now)
	}
}

// setSplayDeadlines tells the silence tracker when each machine of a batch ends its staggered start delay (splay). It
// does nothing if the job has no splay, or if the run launches each machine only after its delay.
func (r *runDriver) setSplayDeadlines(batch *watchedBatch, job *saltpeter.Job) {
	run, ok := r.leader.state.View().Run(r.num)
	if job.Splay == 0 || !ok || run.Splay != nil {
		return
	}
	for _, launched := range run.Batches {
		if launched.Launch == batch.launch {
			elapsed := r.leader.options.Wall().Sub(time.UnixMilli(launched.Millis))
			remainingDelay := func(machine string) time.Duration { return job.SplayDelay(machine) - elapsed }
			r.leader.silence.setSplayDelays(batch, r.leader.clock.now(), remainingDelay)
		}
	}
}

// launchNextBatch commits the launch of the run's next batch and starts publishing it.
func (r *runDriver) launchNextBatch(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (stepResult, error) {
	r.publisher.stop()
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

// nextStepAfterEmptyLaunch decides how to continue after a launch that had no machines left. The run advances
// immediately if the launch changed its target counts, and otherwise waits for a change.
func (r *runDriver) nextStepAfterEmptyLaunch(runBeforeLaunch *saltpeter.Run) stepResult {
	if current, ok := r.leader.state.View().Run(r.num); ok && current.Counts == runBeforeLaunch.Counts {
		return stepIdle
	}
	return stepAgain
}

// ensurePublished starts publishing the run's newest batch, unless this driver has already done so.
func (r *runDriver) ensurePublished(ctx context.Context, run *saltpeter.Run, job *saltpeter.Job) (stepResult, error) {
	newest := len(run.Batches) - 1
	if newest < 0 || (r.publisher != nil && r.publisher.launch.ID == run.Batches[newest].Launch) {
		return stepIdle, nil
	}
	launch, err := r.leader.state.LaunchBatch(ctx, r.num, newest)
	if err != nil {
		return stepAgain, fmt.Errorf("launch batch %d again: %w", newest, err)
	}
	if launch != nil {
		r.startPublishing(ctx, launch, job)
	}
	return stepIdle, nil
}

// startPublishing watches the targets of a launch and publishes it in the background. It stops the previous publisher.
func (r *runDriver) startPublishing(ctx context.Context, launch *saltpeter.Launch, job *saltpeter.Job) {
	batch := r.getOrAddWatchedBatch(launch.ID)
	r.leader.silence.watch(batch, r.num, launch.Targets, launch.Machines, batch.startedAt)
	r.setSplayDeadlines(batch, job)
	r.publisher.stop()
	r.publisher = &publisher{driver: r, launch: launch, job: job, batch: batch}
	r.leader.silence.setPublisher(batch, r.publisher)
	r.publisher.start(ctx)
}

// getOrAddWatchedBatch returns the record that tracks a launch's targets for silence, and creates it if necessary.
func (r *runDriver) getOrAddWatchedBatch(id saltpeter.LaunchID) *watchedBatch {
	for _, batch := range r.batches {
		if batch.launch == id {
			return batch
		}
	}
	batch := &watchedBatch{launch: id, startedAt: r.leader.clock.now()}
	r.batches = append(r.batches, batch)
	return batch
}
