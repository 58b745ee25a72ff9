package scheduler

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// This file sends a command that Salt runs without a wrapper. Salt calls that publishing. A machine executes the
// command on receipt, so it must reach each machine at most once, and only the current leader may send it. A retry
// therefore covers only the machines that were certainly not reached, and first proves that this node is still the
// leader. The set w.unpublished holds those unreached machines.

// maxLeadershipProofAge keeps a former leader from sending commands to machines. Before a node sends a command, it
// proves that it is the leader by committing a Raft proposal. The proof expires this long after the node made the
// proposal, because leadership may have changed since.
const maxLeadershipProofAge = 2 * time.Second

// executeWithRetry executes the command on the launch's machines. It tries a machine again only if the command
// definitely did not reach that machine. It gives up when the StartWindow timeout expires.
func (w *wrapperlessLaunch) executeWithRetry(ctx context.Context) {
	w.endRuledOutTargets(ctx)
	lastProposedAt := w.proposedAt // w.proposedAt remains the time of the first proposal
	for attempt := 1; ; attempt++ {
		isLast := w.leader.clock.now() >= w.startedAt+w.leader.state.View().Settings().StartWindow
		err := w.executeOnce(ctx, lastProposedAt, isLast)
		w.markKilledTargetsNotStarted(ctx)
		if unknown, ok := errors.AsType[targeting.UnknownMachinesError](err); ok {
			w.markTargetsUnmatched(ctx, unknown.Departed)
		}
		remaining := w.launchForUnreachedTargets()
		if ctx.Err() != nil || len(remaining.Targets) == 0 {
			return
		}

		if isLast {
			w.markTargetsNotStarted(ctx, remaining, model.Update{Text: "launch failed: " + truncatedErrorText(err)})
			return
		}

		w.leader.log.Log(ctx, failureLogLevel(attempt), "failed to publish launch",
			"run", w.launch.RunID, "launch", w.launch.ID.String(), "err", err)
		sleep.For(ctx, retryDelay(attempt, w.launch.Run))
		// Don't let these machines be assumed lost. They are silent only because the launch has not reached them.
		w.recordMachinesAlive(remaining.Machines)
		if launcher := w.leader.launcherFor(w.leader.state.View().Settings()); launcher != nil {
			launcher.RefreshRoutes(ctx, remaining.Machines)
			w.recordMachinesAlive(remaining.Machines)
		}
		if isLate, reason := w.leader.isTooLateToStart(w.leader.state.View(), w.launch.Run); isLate {
			w.markTargetsNotStarted(ctx, w.launchForUnreachedTargets(), model.Update{Text: reason})
			return
		}

		// Commit the launch to the Raft log again, to prove that this node is still the leader. ExecuteBatch sends
		// nothing to the machines, and is safe to repeat.
		lastProposedAt = time.Now()
		if _, err := w.leader.state.ExecuteBatch(ctx, w.launch.Run, w.batchIndexInRun()); err != nil {
			// Either the run is gone, or this node is no longer the leader. The next leader only polls for results.
			return
		}
		w.skipTargetsInMaintenance(ctx)
	}
}

// executeOnce makes one attempt to execute the command on the machines that have not received it yet. lastProposedAt
// is when this node last proposed the launch.
func (w *wrapperlessLaunch) executeOnce(ctx context.Context, lastProposedAt time.Time, isLast bool) error {
	launch := w.launchForUnreachedTargets()
	launch.SilenceCutoff = time.Now()
	if !isLast {
		launch.SilenceCutoff = launch.SilenceCutoff.Add(-w.leader.state.View().Settings().StartWindow)
	}
	if len(launch.Targets) == 0 {
		return nil
	}
	launcher, err := w.launcher()
	if err != nil {
		return err
	}

	// Record the delay first, because a result can arrive before Execute returns.
	firstProposedAt := w.proposedAt
	w.recordPublishDelay(launch.Machines, lastProposedAt.Sub(firstProposedAt))

	// Execute starts nothing after the deadline. It returns the machines that certainly did not get the command.
	deadline := lastProposedAt.Add(maxLeadershipProofAge)
	unreached, err := launcher.Execute(ctx, launch, w.job, deadline)

	// Tell the tracker of silent machines how the attempt went.
	var wholeBatch *model.Launch // nil stands for all machines of the batch
	w.leader.silence.recordPublishAttempt(w.batch, wholeBatch, w.leader.clock.now(), err)

	w.mu.Lock()
	defer w.mu.Unlock()
	reachedAny := len(unreached) < len(launch.Machines)
	if reachedAny {
		w.publishedAt = w.leader.clock.now()
	}
	// Update only the machines of this attempt. A killed machine was left out, and is still unreached.
	for _, machine := range launch.Machines {
		delete(w.unpublished, machine)
	}
	for _, machine := range unreached {
		w.unpublished[machine] = true
	}
	if err == nil && len(unreached) > 0 {
		err = errors.New("no master reaches the machine")
	}
	return err
}

// batchIndexInRun returns the index of the batch that w launches. It returns 0 if the run or the batch is not found.
func (w *wrapperlessLaunch) batchIndexInRun() int {
	run, ok := w.leader.state.View().Run(w.launch.Run)
	if !ok {
		return 0
	}
	for i := range run.Batches {
		if run.Batches[i].Launch == w.launch.ID {
			return i
		}
	}
	return 0
}

// launchForUnreachedTargets returns a copy of the launch with only the targets that should still receive the command.
func (w *wrapperlessLaunch) launchForUnreachedTargets() *model.Launch {
	return w.narrowLaunchToUnreached(func(t model.Target) bool { return !t.Killing })
}

// narrowLaunchToUnreached returns a copy of the launch with only the unfinished targets that have not received the
// command. It also omits any target for which the keep function returns false.
func (w *wrapperlessLaunch) narrowLaunchToUnreached(keep func(model.Target) bool) *model.Launch {
	unfinished := w.unfinishedTargets()
	w.mu.Lock()
	defer w.mu.Unlock()
	excluded := func(t model.Target) bool { return !w.unpublished[t.Machine] || !keep(t) }
	return w.narrowLaunchTo(slices.DeleteFunc(unfinished, excluded))
}

// markTargetsNotStarted records a "not started" outcome for all of the remaining targets. The given update supplies the
// cause and text. The caller must be sure that none of these targets received the command.
func (w *wrapperlessLaunch) markTargetsNotStarted(
	ctx context.Context, remaining *model.Launch, update model.Update,
) {
	update.Kind = model.UpdateDeclined
	var reports []model.Report
	for _, targetIndex := range remaining.Targets {
		reports = append(reports, w.newReport(targetIndex, update))
	}
	w.commitTargetReports(ctx, reports)
}

// markKilledTargetsNotStarted records a "not started" outcome for each target that was killed before the command
// reached its machine.
func (w *wrapperlessLaunch) markKilledTargetsNotStarted(ctx context.Context) {
	killed := w.narrowLaunchToUnreached(func(t model.Target) bool { return t.Killing })
	update := model.Update{Cause: model.EndKill, Text: "killed before it was started"}
	w.markTargetsNotStarted(ctx, killed, update)
}

// markTargetsUnmatched ends the targets of the machines that have left the job, and never received the command.
func (w *wrapperlessLaunch) markTargetsUnmatched(ctx context.Context, reasonByMachine map[string]string) {
	departed := w.narrowLaunchToUnreached(func(t model.Target) bool { return reasonByMachine[t.Machine] != "" })
	if len(departed.Machines) > 0 {
		update := model.Update{Cause: model.EndUnmatched, Text: reasonByMachine[departed.Machines[0]]}
		w.markTargetsNotStarted(ctx, departed, update)
	}
}

// skipTargetsInMaintenance keeps the command from being sent to machines that have entered maintenance, and records
// them as "not started". Machines that already have the command are unaffected.
//
// Call it only right after committing a Raft entry, so that the maintenance windows are up to date.
func (w *wrapperlessLaunch) skipTargetsInMaintenance(ctx context.Context) {
	view := w.leader.state.View()
	now := w.leader.options.WallClock().UnixMilli()
	remaining := w.launchForUnreachedTargets()
	var reports []model.Report
	w.mu.Lock()
	for i, machine := range remaining.Machines {
		if maintenanceReason := view.MachineMaintenance(machine, now); maintenanceReason != "" {
			targetIndex := remaining.Targets[i] // Targets has one entry for each of Machines
			declined := model.Update{Kind: model.UpdateDeclined, Text: maintenanceReason}
			reports = append(reports, w.newReport(targetIndex, declined))
			delete(w.unpublished, machine) // never send the command, even if the report fails
		}
	}
	w.mu.Unlock()

	w.commitTargetReports(ctx, reports)
}

// recordPublishDelay records that the command was sent late to the given machines because of retries. The delay is
// measured from the first attempt.
func (w *wrapperlessLaunch) recordPublishDelay(machines []string, delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, machine := range machines {
		w.publishDelays[machine] = delay
	}
}

// newStartedUpdate returns a "command started" update for the given machine.
func (w *wrapperlessLaunch) newStartedUpdate(machine string) model.Update {
	w.mu.Lock()
	defer w.mu.Unlock()
	// If sending the command needed retries, move the start time later by that delay. This keeps a Salt outage out of
	// the command's duration. After a change of leader, the delay is unknown and counts as 0.
	delayMillis := uint64(max(w.publishDelays[machine].Milliseconds(), 0))
	return model.Update{Kind: model.UpdateStarted, AtMillis: delayMillis}
}

// lastPublishedAt returns when the command was last delivered to a machine, as an activeTimeClock reading.
func (w *wrapperlessLaunch) lastPublishedAt() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.publishedAt
}
