package scheduler

import (
	"context"
	"errors"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sets"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
)

// A command that Salt runs without a wrapper sends no heartbeats. The leader asks the machines instead whether the
// command is still running, so that they are not assumed lost.

// maxRunningCheckInterval is the longest time between two checks of whether a command without a wrapper is still
// running.
const maxRunningCheckInterval = 15 * time.Second

// pollRunningMachines periodically asks the machines whether the command is still running. Each "yes" counts as a
// heartbeat. The first "yes" from a machine also marks the command as started there.
func (w *wrapperlessLaunch) pollRunningMachines(ctx context.Context) {
	for ctx.Err() == nil {
		// Ask several times before a silent target would be assumed lost.
		interval := min(w.leader.state.View().Settings().LostAfter/4, maxRunningCheckInterval)
		sleep.For(ctx, interval)
		unfinished := w.unfinishedTargets()
		if len(unfinished) == 0 || ctx.Err() != nil {
			continue
		}

		machines := make([]string, len(unfinished))
		for i := range unfinished {
			machines[i] = unfinished[i].Machine
		}
		running, err := w.queryMachinesStillRunning(ctx, interval, machines)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			w.recordMachinesAlive(running)
			w.leader.silence.confirmRunning(w.targetsOn(running))
			w.commitTargetReports(ctx, w.reportsForNewlyStarted(unfinished, running))
		case errors.Is(err, errLauncherNeedsWrapper):
			// This launcher can never make the query. If that counted as a heartbeat, the run would never end.
		default:
			// The machines are not to blame for a failed query, so it counts as a heartbeat for all of them.
			w.recordMachinesAlive(machines)
		}
	}
}

func (w *wrapperlessLaunch) queryMachinesStillRunning(
	ctx context.Context, timeout time.Duration, machines []string,
) ([]string, error) {
	launcher, err := w.launcher()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return launcher.FindRunning(ctx, w.launch, machines)
}

// recordMachinesAlive records a sign of life for the launch's targets on the given machines.
func (w *wrapperlessLaunch) recordMachinesAlive(machines []string) {
	now := w.leader.clock.now()
	for _, ref := range w.targetsOn(machines) {
		w.leader.silence.recordContact(ref, now)
	}
}

// targetsOn returns the launch's targets on the given machines.
func (w *wrapperlessLaunch) targetsOn(machines []string) (refs []model.TargetRef) {
	isWanted := sets.Of(machines)
	for i, machine := range w.launch.Machines { // Targets[i] is the index of Machines[i] in the run
		if isWanted[machine] {
			refs = append(refs, model.TargetRef{Run: w.launch.Run, Target: w.launch.Targets[i]})
		}
	}
	return refs
}

// reportsForNewlyStarted returns an UpdateStarted report for each target whose command is running, unless the cluster
// already knows that the command has started.
func (w *wrapperlessLaunch) reportsForNewlyStarted(
	unfinished []model.Target, running []string,
) (reports []model.Report) {
	isRunning := sets.Of(running)
	for _, t := range unfinished {
		if isRunning[t.Machine] && t.State == model.Granted {
			reports = append(reports, w.newReport(t.Ref.Target, w.newStartedUpdate(t.Machine)))
		}
	}
	return reports
}
