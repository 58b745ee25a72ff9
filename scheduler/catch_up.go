package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
)

const (
	// catchUpInterval is the time between two rounds of pings to the machines that jobs with catch_up await.
	catchUpInterval = 30 * time.Second
	// maxCatchUpPings is the maximum number of awaited machines that are pinged at a time.
	maxCatchUpPings = 500
)

// catchUpReturnedMachines starts jobs on the machines that missed a scheduled run and are back, until ctx is done. It
// keeps no state, so a new leader continues without a special path.
func (l *leadership) catchUpReturnedMachines(ctx context.Context) {
	ticker := time.NewTicker(catchUpInterval)
	defer ticker.Stop()
	for {
		l.catchUpOnce(ctx)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// catchUpOnce pings each awaited machine once, however many jobs await it. It then proposes one catch-up run for each
// job whose machines answered.
func (l *leadership) catchUpOnce(ctx context.Context) {
	now := l.options.Wall().UnixMilli()
	awaited := make(map[string]bool)
	l.state.View().CatchUpCandidates(now, func(_ string, machines []string) {
		for _, machine := range machines {
			awaited[machine] = true
		}
	})
	up := l.pingAwaitedMachines(ctx, slices.Sorted(maps.Keys(awaited)))
	if len(up) == 0 {
		return
	}
	l.state.View().CatchUpCandidates(l.options.Wall().UnixMilli(), func(job string, machines []string) {
		machines = slices.DeleteFunc(machines, func(machine string) bool { return !up[machine] })
		if len(machines) == 0 {
			return
		}
		if err := l.state.CatchUp(ctx, job, machines); err != nil && ctx.Err() == nil {
			l.log.Warn("can't yet catch up on machines that are back", "job", job, "err", err)
		}
	})
}

// markUnreachableForCatchUp changes end from NotStarted to Unreachable, if the job catches up and the target's wrapper
// went silent before its grant. The machine was probably switched off during its splay delay, and must be awaited.
func markUnreachableForCatchUp(view View, target *watchedTarget, end *saltpeter.TargetEnd) {
	if end.State != saltpeter.NotStarted || !target.reported {
		return
	}
	run, _ := view.Run(target.ref.Run) // the target was found in view
	if job, ok := view.Definition(run.Digest); ok && job.CatchUp > 0 {
		end.State = saltpeter.Unreachable
		end.Text = "sp_wrapper on " + target.machine.name + " reported, but went silent before it started the command"
	}
}

// pingAwaitedMachines returns the machines that answer a ping.
func (l *leadership) pingAwaitedMachines(ctx context.Context, machines []string) map[string]bool {
	settings := l.state.View().Settings()
	launcher := l.launcherFor(settings)
	if launcher == nil {
		return nil
	}
	var up []string
	for part := range slices.Chunk(machines, maxCatchUpPings) {
		pingCtx, cancel := context.WithTimeout(ctx, settings.PingTimeout)
		answered, err := launcher.Ping(pingCtx, part)
		cancel()
		if err != nil { // the next round tries again
			l.log.Debug("ping awaited machines", "machines", len(part), "err", err)
			continue
		}
		up = append(up, answered...)
	}
	return toSet(up)
}
