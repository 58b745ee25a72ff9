package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/sys/sets"
)

// A job with the catch_up setting makes up for runs that a machine missed because it was down. The replicated state
// records which machines missed a run. The leader pings those machines periodically, and starts a catch-up run on the
// ones that answer.

const (
	// catchUpInterval is how often the leader pings the machines that missed a run of a job with the catch_up setting.
	// When such a machine answers again, it runs the job late.
	catchUpInterval = 30 * time.Second
	// maxCatchUpPings is the maximum number of machines in one ping request. The leader sends these pings to learn
	// which unreachable machines are back up.
	maxCatchUpPings = 500
)

// runCatchUpLoop periodically starts catch-up runs until ctx is done. A catch-up run executes a job on machines that
// missed a scheduled run and are reachable again. The loop keeps no state of its own, so a new leader needs no
// handover.
func (l *leaderTermState) runCatchUpLoop(ctx context.Context) {
	ticker := time.NewTicker(catchUpInterval)
	defer ticker.Stop()
	for {
		l.catchUpMissedRuns(ctx)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// catchUpMissedRuns makes up for runs that machines missed while they were unreachable. It starts each affected job on
// the machines that now respond.
func (l *leaderTermState) catchUpMissedRuns(ctx context.Context) {
	// Ping each machine once, even if it missed several jobs.
	missedARun := make(map[string]bool)
	l.eachCatchUpCandidate(func(_ string, machines []string) {
		for _, machine := range machines {
			missedARun[machine] = true
		}
	})
	up := l.pingMachinesWithMissedRuns(ctx, slices.Sorted(maps.Keys(missedARun)))
	if len(up) == 0 {
		return
	}

	// The ping took time, so list the jobs again. Propose one run for each job.
	l.eachCatchUpCandidate(func(job string, machines []string) {
		machines = slices.DeleteFunc(machines, func(machine string) bool { return !up[machine] })
		if len(machines) == 0 {
			return
		}
		if err := l.state.CatchUp(ctx, job, machines); err != nil && ctx.Err() == nil {
			l.log.Warn("can't yet catch up on machines that are back", "job", job, "err", err)
		}
	})
}

// eachCatchUpCandidate yields each job that may catch up now, with the machines that missed its run. A day that the
// job's schedule excludes postpones catching up, as maintenance does.
func (l *leaderTermState) eachCatchUpCandidate(yield func(job string, machines []string)) {
	view := l.state.View()
	now := l.options.WallClock()
	view.CatchUpCandidates(now.UnixMilli(), func(job string, machines []string) {
		status, ok := view.Job(job)
		isDayOff := ok && cronexpr.CompileCached(&status.Job.Schedule).ExcludesDay(now)
		if !isDayOff {
			yield(job, machines)
		}
	})
}

// pingMachinesWithMissedRuns pings machines that missed a scheduled run, and returns the set of those that answer.
func (l *leaderTermState) pingMachinesWithMissedRuns(ctx context.Context, machines []string) map[string]bool {
	settings := l.state.View().Settings()
	launcher := l.launcherFor(settings)
	if launcher == nil {
		return nil
	}

	var up []string
	for part := range slices.Chunk(machines, maxCatchUpPings) {
		pingCtx, cancel := context.WithTimeout(ctx, settings.PingTimeout)
		answered, err := PingAndWait(pingCtx, launcher, part)
		cancel()
		if err != nil { // the next round tries again
			l.log.Debug("ping awaited machines", "machines", len(part), "err", err)
			continue
		}
		up = append(up, answered...)
	}
	return sets.Of(up)
}

// markUnreachableForCatchUp changes a target's outcome from NotStarted to Unreachable, so that the machine can run the
// job later. The change applies only if the job has the catch_up setting and the machine's wrapper had connected.
func markUnreachableForCatchUp(view View, target *watchedTarget, end *model.TargetEnd) {
	// Such a wrapper went silent before it got permission to start. Its machine was probably switched off during the
	// start delay (splay).
	connectedButNotStarted := end.State == model.NotStarted && target.wrapperSeen
	if !connectedButNotStarted {
		return
	}

	run, _ := view.Run(target.ref.Run) // the caller has already found the run in view
	job, ok := view.Definition(run.Digest)
	if ok && job.CatchUp > 0 {
		end.State = model.Unreachable
		end.Text = "sp_wrapper on " + target.machine.name + " reported, but went silent before it started the command"
	}
}
